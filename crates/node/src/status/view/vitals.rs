//! The load and uptime of members.

use std::collections::BTreeMap;

use headcount_state::{MemberId, Status};
use serde::{Deserialize, Serialize};

use crate::published::contact::Contact;
use crate::published::reading::Reading;

/// What a member reports about its process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct VitalsView {
    /// The load in percent. Null if unknown.
    pub load: Option<u8>,
    /// How long the process has run, in seconds. Null if unknown.
    pub uptime_s: Option<u64>,
}

impl VitalsView {
    /// The vitals of the node called `own`, and of the alive members that have reported theirs to it.
    pub(super) fn all(own: &str, reading: &Reading<'_>) -> BTreeMap<String, VitalsView> {
        let now = reading.now();
        let of = |(id, contact): &(MemberId, Contact)| {
            let member = reading.members.shared(*id).filter(|it| it.status() == Status::Alive)?;
            let uptime = contact.uptime? + now.since(contact.heard);
            Some((member.name().to_string(), contact.load, uptime))
        };
        let vitals = reading.report.vitals;
        let all = reading.samples.contacts.iter().filter_map(of);
        let all = all.chain([(own.to_owned(), vitals.load, vitals.uptime)]);
        BTreeMap::from_iter(all.map(|(name, load, uptime)| {
            (name, VitalsView { load, uptime_s: Some(uptime.as_secs()) })
        }))
    }
}
