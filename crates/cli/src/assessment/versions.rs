//! Compares the version vectors of views.

use std::collections::BTreeMap;

use headcount::view::MemberVersion;
use headcount_state::{
    AttributesVersion, Instance, Life, MemberId, VectorOrder, Version, VersionVector,
};

use super::status::parse_status;

/// A version vector, by the names of the members.
pub(crate) type Versions = BTreeMap<String, MemberVersion>;

/// Compares two vectors over the members in `names`. A vector that lacks a member is behind. `None`
/// if a version cannot be read.
pub(crate) fn compare(one: &Versions, other: &Versions, names: &[&str]) -> Option<VectorOrder> {
    Some(vector(one, names)?.compare(&vector(other, names)?))
}

pub(crate) fn is_live(version: &MemberVersion) -> bool {
    parse_status(&version.status).is_some_and(|status| status.is_live())
}

fn vector(versions: &Versions, names: &[&str]) -> Option<VersionVector> {
    let known = names.iter().filter_map(|name| versions.get_key_value(*name));
    known.map(|(name, version)| Some((MemberId::of(name), parse(version)?))).collect()
}

fn parse(version: &MemberVersion) -> Option<(Version, AttributesVersion)> {
    let life = |generation, instance: &str| {
        let instance = Instance::from_u64(u64::from_str_radix(instance, 16).ok()?)?;
        Some(Life { generation, instance })
    };
    let MemberVersion { generation, instance, incarnation, status, attributes, .. } = version;
    let claim = Version::new(life(*generation, instance)?, *incarnation, parse_status(status)?);
    let life = life(attributes.generation, &attributes.instance)?;
    Some((
        claim,
        AttributesVersion { life, counter: attributes.counter, digest: attributes.digest },
    ))
}
