//! The note of `doctor` on members that are configured with different voters.
//!
//! It also covers different expected sizes, and skips members that have neither setting. Like the
//! note on different releases, it has no log line and no metric.

use std::collections::BTreeMap;

use headcount::internal::text::escape_controls;
use headcount::view::VotersView;

use crate::commands::releases::Answers;
use crate::show::names::ranges;

/// Lists of members in the note are at most this wide.
const NAMES_WIDTH: usize = 40;

/// The note, if the voters differ. Members that have sent none are skipped.
pub(super) fn difference(answers: &Answers) -> Option<String> {
    let mut members: BTreeMap<&VotersView, Vec<&str>> = BTreeMap::new();
    for (name, answer) in answers {
        if let Some(voters) = answer.as_ref().and_then(|answer| answer.voters.as_ref()) {
            members.entry(voters).or_default().push(name);
        }
    }
    if members.len() < 2 {
        return None;
    }

    let parts = members.iter().map(|(voters, names)| {
        format!("{} on {}", describe(voters), ranges(names.iter().copied(), NAMES_WIDTH))
    });
    Some(format!(
        "the members have different voters, so both sides of a partition can have a quorum: {}. This is \
         expected during a change of the voters, unless they elect leaders (--arbiter); otherwise give all \
         members the same voters, as the manual's page on routine operations says",
        Vec::from_iter(parts).join("; ")
    ))
}

/// A list is never shortened, because that could hide the difference.
fn describe(voters: &VotersView) -> String {
    match voters.expected_size {
        Some(size) => format!("an expected size of {size}"),
        None => format!("[{}]", escape_controls(&voters.names.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::api::restarts::ReleaseView;

    fn note(voters: [Value; 3]) -> Option<String> {
        let answer = |voters| Some(ReleaseView::new(None, serde_json::from_value(voters).unwrap()));
        let names = ["a", "b", "c"].map(String::from);
        difference(&names.into_iter().zip(voters.map(answer)).collect())
    }

    #[test]
    fn members_that_tell_no_voters_are_skipped() {
        assert_eq!(note([json!({ "names": ["a"] }), Value::Null, json!({ "names": [] })]), None);
    }

    #[test]
    fn expected_sizes_are_compared_too() {
        let size = |size: usize| json!({ "expected_size": size });
        assert_eq!(note([size(3), size(3), size(3)]), None);
        let note = note([size(3), size(5), json!({ "names": ["c\n"] })]).unwrap();
        let parts = r"an expected size of 3 on a; an expected size of 5 on b; [c\n] on c.";
        assert!(note.contains(parts), "{note}");
    }
}
