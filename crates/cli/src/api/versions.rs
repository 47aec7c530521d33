//! The version vector of a view.

use std::collections::BTreeMap;
use std::fmt;

use headcount::Member;
use headcount::view::{RemoteDocument, show_id};
use headcount_state::{
    AttributesVersion, Instance, Life, MemberId, Status, Time, Version, VersionVector,
};
use serde::{Deserialize, Serialize};

/// What a member sees, with its version vector. Clients know it as [`RemoteDocument`], which cannot grow itself.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VersionedView {
    #[serde(flatten)]
    pub(crate) view: RemoteDocument,
    /// By the name of the member. Older agents send none.
    #[serde(default)]
    pub(crate) versions: BTreeMap<String, MemberVersion>,
}

/// The versions of the claim about a member, and of its attributes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MemberVersion {
    generation: u64,
    /// The process, as 16 hexadecimal digits.
    instance: String,
    incarnation: u32,
    status: String,
    attributes: AttributesFields,
}

/// An [`AttributesVersion`] in JSON.
#[derive(Debug, Serialize, Deserialize)]
struct AttributesFields {
    generation: u64,
    instance: String,
    counter: u32,
    digest: u32,
}

impl VersionedView {
    /// `records` are the members of `view`.
    pub(crate) fn new(view: RemoteDocument, records: &[Member]) -> VersionedView {
        let entry = |member: &Member| Some((member.name().to_string(), MemberVersion::of(member)?));
        VersionedView { view, versions: records.iter().filter_map(entry).collect() }
    }

    /// The version vector, restricted to the members in `names`. `None` if a version cannot be read.
    pub(crate) fn vector(&self, names: &[&str]) -> Option<VersionVector> {
        let known = names.iter().filter_map(|name| self.versions.get_key_value(*name));
        known.map(|(name, version)| Some((MemberId::of(name), version.parse()?))).collect()
    }
}

impl MemberVersion {
    fn of(member: &Member) -> Option<MemberVersion> {
        let attributes = member.update(Time::MAX).attributes?.version;
        Some(MemberVersion {
            generation: member.life().generation,
            instance: show_id(member.life().instance.as_u64()),
            incarnation: member.incarnation(),
            status: member.status().as_str().to_owned(),
            attributes: AttributesFields {
                generation: attributes.life.generation,
                instance: show_id(attributes.life.instance.as_u64()),
                counter: attributes.counter,
                digest: attributes.digest,
            },
        })
    }

    fn parse(&self) -> Option<(Version, AttributesVersion)> {
        let life = |generation, instance: &str| {
            let instance = Instance::from_u64(u64::from_str_radix(instance, 16).ok()?)?;
            Some(Life { generation, instance })
        };
        let status = Status::ALL.into_iter().find(|status| status.as_str() == self.status)?;
        let claim = Version::new(life(self.generation, &self.instance)?, self.incarnation, status);
        let AttributesFields { generation, ref instance, counter, digest } = self.attributes;
        Some((claim, AttributesVersion { life: life(generation, instance)?, counter, digest }))
    }
}

impl fmt::Display for MemberVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MemberVersion { generation, incarnation, status, attributes, .. } = self;
        write!(
            f,
            "generation {generation}, incarnation {incarnation}, {status}, attributes {}",
            attributes.counter
        )
    }
}
