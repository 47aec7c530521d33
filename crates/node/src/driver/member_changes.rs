//! What an update of a member has changed, in words for the log.

use std::collections::BTreeSet;
use std::fmt;

use headcount_swim::Member;

/// A line that waits keeps at most this many changes, the latest ones.
const PHRASES_MAX: usize = 16;

/// The changes between two states of a member, as far as users see them.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberChanges {
    /// The names of the attributes that have changed.
    pub(super) attributes: BTreeSet<&'static str>,
    /// Each change as a predicate, such as `is draining`.
    pub(super) phrases: Vec<String>,
}

impl MemberChanges {
    pub(super) fn between(before: &Member, after: &Member) -> MemberChanges {
        let mut changes = MemberChanges::default();
        // Suspicions have their own events.
        if before.status() != after.status() && !(before.is_live() && after.is_live()) {
            changes.add("status", format!("lists itself as {}", after.status()));
        }
        if before.serving() != after.serving() {
            changes.add("serving", format!("is {}", after.serving().as_str().replace('_', " ")));
        }
        if before.address() != after.address() {
            changes
                .add("address", format!("moved from {} to {}", before.address(), after.address()));
        }
        if before.zone() != after.zone() {
            changes.add("zone", format!("moved to the zone {:?}", after.zone()));
        }
        for (key, value) in after.tags() {
            if before.tags().get(key) != Some(value) {
                changes.add("tags", format!("set the tag {key}={value}"));
            }
        }
        for key in before.tags().keys().filter(|key| !after.tags().contains_key(*key)) {
            changes.add("tags", format!("removed the tag {key}"));
        }
        if before.keys() != after.keys() {
            changes.add("keys", format!("now accepts the encryption keys {}", after.keys()));
        }
        changes
    }

    /// Appends later changes of the same member, so that a line that waits does not end with an
    /// outdated state.
    pub(super) fn extend(&mut self, later: &MemberChanges) {
        self.phrases.retain(|phrase| !later.phrases.contains(phrase));
        self.phrases.extend_from_slice(&later.phrases);
        self.phrases.drain(..self.phrases.len().saturating_sub(PHRASES_MAX));
    }

    fn add(&mut self, attribute: &'static str, phrase: String) {
        self.attributes.insert(attribute);
        self.phrases.push(phrase);
    }
}

impl fmt::Display for MemberChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.phrases.join(", "))
    }
}
