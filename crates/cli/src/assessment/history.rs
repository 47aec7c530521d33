//! What the claims in the history of a member mean.

use headcount::Status;
use headcount::view::ClaimView;

use super::status::parse_status;

/// What happened to a member between two claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transition {
    /// The history begins with the member alive.
    WasUp,
    Suspected,
    Refuted,
    DeclaredDown,
    Restarted,
    Returned,
    Left,
}

impl Transition {
    /// `before` is the previous claim.
    pub(crate) fn of(claim: &ClaimView, before: Option<&ClaimView>) -> Transition {
        match (parse_status(&claim.status), before) {
            (Some(Status::Suspect), _) => Transition::Suspected,
            (Some(Status::Failed), _) => Transition::DeclaredDown,
            (Some(Status::Alive), None) => Transition::WasUp,
            (Some(Status::Alive), Some(before)) => match parse_status(&before.status) {
                Some(Status::Suspect) if before.generation == claim.generation => {
                    Transition::Refuted
                }
                Some(Status::Alive) => Transition::Restarted,
                _ => Transition::Returned,
            },
            _ => Transition::Left,
        }
    }
}
