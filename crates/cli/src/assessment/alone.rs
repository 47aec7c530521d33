//! Whether a node is alone. Three commands ask, and each needs different evidence.
//!
//! | predicate | caller | evidence | effect |
//! |---|---|---|---|
//! | [`sign_of_being_alone`] | `wait` | the problem `Alone` or `OldPeersSilent`, or a doubt with a silent peer | a warning, if the wait passes |
//! | [`is_alone_since_start`] | `health` | both the flag `old_peers_silent` and the doubt `alone` | exit code 1 |
//! | [`is_alone_by_network_fault`] | `watch` | a doubt with several silent peers, and no failure without a reason | peers stay listed |
//!
//! The view of a node that is alone may still be trusted: [`super::Distrust`] is a separate test.

use headcount::Problem;
use headcount::internal::{ProblemKind, SESSION_TAG};
use headcount::view::{MemberView, View};

use super::state::State;

/// Any finding that the node lacks its peers, in words.
pub(crate) fn sign_of_being_alone(view: &View) -> Option<&str> {
    // A restarted node whose peers refuse connections reports `OldPeersSilent`, but is not in
    // doubt.
    let names_peers = |problem: &&Problem| {
        ProblemKind::Alone.matches(problem) || ProblemKind::OldPeersSilent.matches(problem)
    };
    match view.problems.iter().find(names_peers) {
        Some(problem) => Some(&problem.message),
        // While a node's protocol task is stalled, its doubt begins before the problem.
        None if view.doubt.as_ref().is_some_and(|doubt| doubt.silent_peers > 0) => {
            Some("it hears none of its peers")
        }
        None => None,
    }
}

/// Whether the node has restarted, and has met none of its former peers.
///
/// The flag does not suffice: it remains without a doubt if the saved peers refuse connections.
pub(crate) fn is_alone_since_start(view: &View) -> bool {
    view.doubt.as_ref().is_some_and(|doubt| doubt.reason == "alone")
        && view.condition().old_peers_silent
}

/// Whether the agent's own network is the likely fault. If the only peer is silent, that peer is as
/// likely to be dead.
pub(crate) fn is_alone_by_network_fault(view: &View) -> bool {
    view.doubt.as_ref().is_some_and(|doubt| doubt.silent_peers > 1)
        && !view.members.iter().any(|member| has_failed_without_reason(member, view))
}

/// The detectors `swim` and `lifeguard` do not tell a crash from a silence. Keeping their failed
/// peers would keep killed ones.
pub(crate) fn has_failed_without_reason(member: &MemberView, view: &View) -> bool {
    let own_verdict = member.accusation.as_ref().filter(|it| it.by.as_ref() == Some(&view.node));
    is_peer(member, view)
        && State::of(member) == State::Down
        && own_verdict.is_some_and(|it| it.reason.is_none())
}

/// Whether a member is neither the node of the view nor one of its sessions.
pub(crate) fn is_peer(member: &MemberView, view: &View) -> bool {
    member.name != view.node && member.tags.get(SESSION_TAG) != Some(&view.node)
}
