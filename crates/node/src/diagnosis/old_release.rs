//! The problem of live members whose release is too far from that of this node.
//!
//! Such a member may be unable to join this node, but its record can arrive in a datagram. It stays
//! in the member list, because hiding a running member would give a key two owners.

use std::collections::BTreeSet;

use headcount_state::Name;
use headcount_swim::{Member, Members};

use crate::base::{release, text};
use crate::diagnosis::{Problem, ProblemKind};

/// The problem names at most this many members.
const NAMED_MAX: usize = 10;

pub(crate) fn concerns(member: &Member) -> bool {
    member.is_live() && !member.has_supported_release()
}

/// Takes time in proportion to the number of members.
pub(crate) fn among(members: &Members) -> Option<Problem> {
    of(members.iter().filter(|member| concerns(member)).map(Member::name))
}

/// The problem of the members that it [`concerns`], if there are any.
pub(crate) fn of<'a>(names: impl Iterator<Item = &'a Name>) -> Option<Problem> {
    let names = BTreeSet::from_iter(names.map(Name::as_str));
    if names.is_empty() {
        return None;
    }

    let named = Vec::from_iter(names.iter().copied().take(NAMED_MAX));
    // A name may have the form of an encryption key, and must not be redacted in the problem.
    named.iter().copied().for_each(text::spare);
    let mut list = named.join(", ");
    if names.len() > named.len() {
        list += &format!(" and {} more", names.len() - named.len());
    }
    let message = format!(
        "this node does not support the release of {list}, so bans, parameters and shared maps may \
         differ"
    );
    Some(ProblemKind::OldRelease.public(message, release::REMEDY.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_ten_members_are_named() {
        let names = Vec::from_iter((10..40).map(|it| Name::new(&format!("m{it}")).unwrap()));
        let message = of(names.iter().rev()).unwrap().message;
        assert!(message.contains("of m10, m11,") && message.contains("m19 and 20 more,"));
    }
}
