//! The version vector of a view.

use std::collections::BTreeMap;
use std::fmt;

use headcount::Member;
use headcount::view::{RemoteDocument, show_id};
use headcount_state::{
    AttributesVersion, Instance, Life, MemberId, Status, Time, VectorOrder, Version, VersionVector,
};
use serde::{Deserialize, Serialize};

/// A member's view with its version vector. It extends [`RemoteDocument`], a public type that
/// cannot gain fields.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VersionedView {
    #[serde(flatten)]
    pub(crate) view: RemoteDocument,
    pub(crate) versions: Versions,
}

/// A version vector, by the names of the members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Versions(pub(crate) BTreeMap<String, MemberVersion>);

/// The versions of the claim about a member, and of its attributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberVersion {
    generation: u64,
    /// The process, as 16 hexadecimal digits.
    instance: String,
    incarnation: u32,
    status: String,
    attributes: AttributesFields,
}

/// An [`AttributesVersion`] in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct AttributesFields {
    generation: u64,
    instance: String,
    counter: u32,
    digest: u32,
}

impl VersionedView {
    /// `records` are the members of `view`.
    pub(crate) fn new(view: RemoteDocument, records: &[Member]) -> VersionedView {
        VersionedView { view, versions: Versions::of(records) }
    }
}

impl Versions {
    pub(crate) fn of(records: &[Member]) -> Versions {
        let entry = |member: &Member| Some((member.name().to_string(), MemberVersion::of(member)?));
        Versions(records.iter().filter_map(entry).collect())
    }

    /// Compares two vectors over the members in `names`. A vector that lacks a member is behind.
    /// `None` if a version cannot be read.
    pub(crate) fn compare(&self, other: &Versions, names: &[&str]) -> Option<VectorOrder> {
        Some(self.vector(names)?.compare(&other.vector(names)?))
    }

    fn vector(&self, names: &[&str]) -> Option<VersionVector> {
        let known = names.iter().filter_map(|name| self.0.get_key_value(*name));
        known.map(|(name, version)| Some((MemberId::of(name), version.parse()?))).collect()
    }
}

impl MemberVersion {
    /// The titles of [`MemberVersion::cells`].
    pub(crate) const TITLES: [&str; 4] = ["generation", "incarnation", "status", "attributes"];

    pub(crate) fn cells(&self) -> [String; 4] {
        let MemberVersion { generation, incarnation, status, attributes, .. } = self;
        [
            generation.to_string(),
            incarnation.to_string(),
            status.clone(),
            attributes.counter.to_string(),
        ]
    }

    pub(crate) fn is_live(&self) -> bool {
        [Status::Alive, Status::Suspect].iter().any(|status| status.as_str() == self.status)
    }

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
