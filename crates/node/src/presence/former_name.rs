//! The member whose state file this node has taken over.
//!
//! If that member has crashed, this node is its successor, as after the replacement of a container. But
//! the file may also come from a machine image, whose original must count as missing when it fails.
//!
//! So the node forgets the former name only if that member is missing within three detection times
//! of the node's first contact, has not restarted since it wrote the file, and is no named voter.
//! Replaced containers are then not missing after all members crash, although the health level is
//! low for about 25 s. A clone also forgets an original that is already down.

use headcount_state::{Name, Time};
use headcount_swim::{Electorate, Engine};

/// A predecessor's failure is known within this many detection times of the first contact.
const DETECTION_TIMES: u32 = 3;

#[derive(Debug)]
pub(crate) struct FormerName {
    name: Name,
    /// The latest generation that has written the file.
    generation: u64,
    first_contact: Option<Time>,
}

impl FormerName {
    pub(crate) fn new(name: Name, generation: u64) -> FormerName {
        FormerName { name, generation, first_contact: None }
    }

    pub(super) fn contact_began(&mut self, now: Time) {
        self.first_contact.get_or_insert(now);
    }

    /// Whether the member has run beside this node, has not failed in time, or is a named voter, whose
    /// vote no other name has.
    pub(super) fn is_not_replaced(&self, now: Time, engine: &Engine) -> bool {
        let config = engine.config();
        let time = config.detection_time * DETECTION_TIMES;
        self.first_contact.is_some_and(|contact| now > contact + time)
            || matches!(&config.electorate, Electorate::Voters(names) if names.contains(&self.name))
            || engine.contacts().any(|(id, _)| id == self.name.id())
    }

    /// Whether the process that has written the file, or an earlier one, is missing.
    pub(super) fn has_failed(&self, engine: &Engine) -> bool {
        let missing = engine.missing_member(self.name.id());
        missing.is_some_and(|(member, _)| member.life().generation <= self.generation)
    }

    pub(super) fn into_name(self) -> Name {
        self.name
    }
}
