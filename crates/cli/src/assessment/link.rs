//! What two members say about the link between them.

use headcount::view::{MemberView, RemoteDocument, View};

use super::state::State;

/// A fault between two members that both answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LinkFault {
    /// Neither reaches the other, and one has declared the other failed. So there is no path around
    /// the link either.
    Partition {
        one: String,
        other: String,
    },
    BothWays {
        one: String,
        other: String,
    },
    OneWay {
        from: String,
        to: String,
    },
}

impl LinkFault {
    /// `view` has the gossiped reports of cut links, which an answer to an agent lacks.
    pub(crate) fn between(
        one: &RemoteDocument,
        other: &RemoteDocument,
        view: &View,
    ) -> Option<LinkFault> {
        let is_down = |from: &RemoteDocument, to: &RemoteDocument| {
            find(&from.members, &to.node).is_some_and(|member| State::of(member) == State::Down)
        };

        let is_lost = |from: &RemoteDocument, to: &RemoteDocument| {
            let reported = find(&view.members, &to.node).is_some_and(|member| {
                member.unreachable_from.contains(&from.node)
                    || (from.node == view.node && member.unreachable)
            });
            reported
                || is_down(from, to)
                || find(&from.members, &to.node).is_some_and(|it| it.unreachable)
        };

        let lost = (is_lost(one, other), is_lost(other, one));
        let lists_failure = is_down(one, other) || is_down(other, one);

        let one = one.node.clone();
        let other = other.node.clone();
        match lost {
            (true, true) if lists_failure => Some(LinkFault::Partition { one, other }),
            (true, true) => Some(LinkFault::BothWays { one, other }),
            (true, false) => Some(LinkFault::OneWay { from: one, to: other }),
            (false, true) => Some(LinkFault::OneWay { from: other, to: one }),
            (false, false) => None,
        }
    }
}

fn find<'a>(members: &'a [MemberView], name: &str) -> Option<&'a MemberView> {
    members.iter().find(|member| member.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{member, view};

    #[test]
    fn a_partition_needs_both_directions_lost_and_one_verdict() {
        let document = |node: &str, peer, state| {
            let status = if state == "down" { "failed" } else { "alive" };
            let members = vec![MemberView { unreachable: state == "cut", ..member(peer, status) }];
            let (view_id, contacts) = Default::default();
            RemoteDocument {
                node: node.to_owned(),
                joined: true,
                view_id,
                members,
                contacts,
                ..Default::default()
            }
        };
        let partition = "a and b both run, on different sides of a network partition";
        for (at_a, at_b, expected) in [
            ("up", "up", None),
            ("up", "cut", Some("b does not reach a")),
            ("up", "down", Some("b does not reach a")),
            ("cut", "up", Some("a does not reach b")),
            ("cut", "cut", Some("a and b do not reach each other")),
            ("cut", "down", Some(partition)),
            ("down", "up", Some("a does not reach b")),
            ("down", "cut", Some(partition)),
            ("down", "down", Some(partition)),
        ] {
            let fault = LinkFault::between(
                &document("a", "b", at_a),
                &document("b", "a", at_b),
                &view(Vec::new()),
            );
            assert_eq!(fault.map(|fault| fault.to_string()).as_deref(), expected, "{at_a} {at_b}");
        }
    }
}
