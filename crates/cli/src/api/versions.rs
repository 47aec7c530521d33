//! The version vector of a view.

use std::collections::BTreeMap;
use std::fmt;

use headcount::Member;
use headcount::view::{RemoteDocument, show_id};
use headcount_state::{Instance, Life, Status, Time, Version};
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
    attributes: AttributesVersion,
}

/// Compared field by field, as [`headcount_state::AttributesVersion`] is.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct AttributesVersion {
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
}

impl MemberVersion {
    fn of(member: &Member) -> Option<MemberVersion> {
        let attributes = member.update(Time::MAX).attributes?.version;
        Some(MemberVersion {
            generation: member.life().generation,
            instance: show_id(member.life().instance.as_u64()),
            incarnation: member.incarnation(),
            status: member.status().as_str().to_owned(),
            attributes: AttributesVersion {
                generation: attributes.life.generation,
                instance: show_id(attributes.life.instance.as_u64()),
                counter: attributes.counter,
                digest: attributes.digest,
            },
        })
    }

    /// Whether the claim or the attributes are newer than those of `other`. `None` if a version cannot be read.
    pub(crate) fn has_news_for(&self, other: &MemberVersion) -> Option<bool> {
        Some(self.claim()? > other.claim()? || self.attributes > other.attributes)
    }

    fn claim(&self) -> Option<Version> {
        let status = Status::ALL.into_iter().find(|status| status.as_str() == self.status)?;
        let instance = Instance::from_u64(u64::from_str_radix(&self.instance, 16).ok()?)?;
        Some(Version::new(Life { generation: self.generation, instance }, self.incarnation, status))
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
