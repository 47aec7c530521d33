//! The members that documents and metrics list.

use std::sync::Arc;

use headcount_swim::{Member, Members};

/// The members that have a record, and the missing members whose records have expired.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) recorded: Members,
    /// All missing members, the latest first. Some still have a record.
    pub(crate) missing: Arc<Vec<Member>>,
}

impl Listing {
    /// Each member once: first those with a record.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> {
        let is_expired = |member: &&Member| self.recorded.get(member.name().as_str()).is_none();
        self.recorded.iter().chain(self.missing.iter().filter(is_expired))
    }
}
