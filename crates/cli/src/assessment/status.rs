//! The status of a member as a type. Views carry it as text.

use headcount::Status;

/// `None` for a status that this release does not know, which another release may send. Each rule
/// decides what such a member counts as.
pub(super) fn parse_status(text: &str) -> Option<Status> {
    Status::ALL.into_iter().find(|status| status.as_str() == text)
}
