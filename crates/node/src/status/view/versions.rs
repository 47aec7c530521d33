//! The entries of a view's version vector.

use std::collections::BTreeMap;

use headcount_state::Time;
use headcount_swim::Member;
use serde::{Deserialize, Serialize};

use super::show_id;

/// The versions of a member's status, and of its attributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MemberVersion {
    /// Increases when the member restarts, or rejoins after a failure.
    pub generation: u64,
    /// The member's process, as 16 hexadecimal digits.
    pub instance: String,
    /// How many suspicions the member has refuted in this generation.
    pub incarnation: u32,
    /// `alive`, `suspect`, `failed` or `left`.
    pub status: String,
    /// The version of the member's address, tags, zone and serving state.
    pub attributes: AttributesVersionView,
}

/// The version of a member's attributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AttributesVersionView {
    /// The generation in which the member has set them.
    pub generation: u64,
    /// The process that has set them, as 16 hexadecimal digits.
    pub instance: String,
    /// Increases with each change.
    pub counter: u32,
    /// A hash of the attributes.
    pub digest: u32,
}

pub(crate) fn vector(records: &[Member]) -> BTreeMap<String, MemberVersion> {
    let entry = |member: &Member| Some((member.name().to_string(), version(member)?));
    records.iter().filter_map(entry).collect()
}

fn version(member: &Member) -> Option<MemberVersion> {
    let attributes = member.update(Time::MAX).attributes?.version;
    Some(MemberVersion {
        generation: member.life().generation,
        instance: show_id(member.life().instance.as_u64()),
        incarnation: member.incarnation(),
        status: member.status().as_str().to_owned(),
        attributes: AttributesVersionView {
            generation: attributes.life.generation,
            instance: show_id(attributes.life.instance.as_u64()),
            counter: attributes.counter,
            digest: attributes.digest,
        },
    })
}
