//! What `headcount lead` remembers across restarts of its host.

use headcount_lead::Token;

/// Whether commands may change the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// Not before its group has a first leader: it may be the primary that is to be taken over.
    New,
    Active,
    /// Not during the pause. The leader has its term and its token.
    Paused(Option<(u64, Token)>),
}

impl Duty {
    pub fn is_paused(self) -> bool {
        matches!(self, Duty::Paused(_))
    }
}
