//! The load and uptime of members. [`View`](super::View) cannot gain fields, so documents have them
//! next to it.

use std::collections::BTreeMap;

use headcount_state::Status;
use headcount_swim::Member;
use serde::{Deserialize, Serialize};

use crate::handle::Node;

/// What a member reports about its process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VitalsView {
    /// The load in percent. Null if unknown.
    pub load: Option<u8>,
    /// How long the process has run, in seconds. Null if unknown.
    pub uptime_s: Option<u64>,
}

impl VitalsView {
    /// The vitals of `node` itself and of the alive members that have reported theirs to it, by
    /// name.
    pub fn all(node: &Node) -> BTreeMap<String, VitalsView> {
        let members = node.members();
        let contacts = node.contacts();
        let of = |member: &Member| {
            let contact = contacts.get(member.id()).filter(|_| member.status() == Status::Alive)?;
            let uptime = contact.uptime? + node.elapsed(contact.heard);
            Some((member.name().to_string(), contact.load, uptime))
        };
        let own = node.shared().read().report.vitals;
        let all =
            members.live().filter_map(of).chain([(node.name().to_owned(), own.load, own.uptime)]);
        BTreeMap::from_iter(all.map(|(name, load, uptime)| {
            (name, VitalsView { load, uptime_s: Some(uptime.as_secs()) })
        }))
    }
}
