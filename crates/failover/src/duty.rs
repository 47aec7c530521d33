//! What `headcount lead` remembers across restarts of its host.

use headcount_lead::Token;

/// Whether hooks may change the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// The group has had no leader yet. The service is left alone, because it may be the existing
    /// primary.
    New,
    /// Hooks promote and demote the service.
    Active,
    /// The group is paused, so the service is left alone. On the leader, this holds its term and
    /// token.
    Paused(Option<(u64, Token)>),
}

impl Duty {
    pub fn is_paused(self) -> bool {
        matches!(self, Duty::Paused(_))
    }
}
