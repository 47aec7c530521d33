//! What a node tells an inspector in addition to its member table.
//!
//! The table travels as protobuf, which is several times smaller than its document. The rest is
//! small, and travels as the documents that an agent serves, so that both sources show the same.

use std::collections::BTreeMap;

use headcount_state::Name;
use headcount_swim::{Ban, Member};
use headcount_wire::ViewMessage;
use serde::{Deserialize, Serialize};

use super::history::HistoryDocument;
use super::orders::OrderResult;
use super::vitals::VitalsView;
use super::{HealthView, QuorumView, View};
use crate::base::release;
use crate::diagnosis::{Problem, ProblemKind};
use crate::handle::Node;
use crate::published::remote_view;
use crate::published::voters::VotersView;
use crate::status::view::doubt::DoubtView;

/// The JSON document in a reply to an inspector. It may only gain fields.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Details {
    /// Lists only the members of which the node knows more than their records say.
    pub(crate) view: View,
    /// Without the problems and the contacts, which `view` has.
    pub(crate) health: HealthView,
    pub(crate) bans: Vec<BanDocument>,
    release: String,
    pub(crate) vitals: BTreeMap<String, VitalsView>,
    pub(crate) period_s: f64,
    pub(crate) doubt: Option<DoubtView>,
    pub(crate) quorum: QuorumView,
    /// See [`Node::notes`].
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    #[serde(default)]
    pub(crate) voters: Option<VotersView>,
    /// See [`Node::absent_peers`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) absent_peers: BTreeMap<String, String>,
    /// Only after an order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) order_result: Option<OrderResult>,
    /// Only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<HistoryDocument>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BanDocument {
    pub(crate) name: String,
    pub(crate) until_ms: u64,
    pub(crate) reason: String,
}

/// The encoded reply of `node` to an inspector.
pub(crate) fn reply(
    node: &Node,
    name: &Name,
    history: Option<HistoryDocument>,
    order_result: Option<OrderResult>,
) -> Vec<u8> {
    let listing = node.listing();
    let mut view = View::listing(node, &listing, has_observations);
    view.problems = view.problems.into_iter().map(for_inspector).collect();
    let health = HealthView { problems: Vec::new(), contacts: Vec::new(), ..HealthView::of(node) };
    let ban =
        |Ban { name, until_ms, reason }| BanDocument { name: name.to_string(), until_ms, reason };
    let bans = node.bans().into_iter().map(ban).collect();
    let period_s = node.condition().period.as_secs_f64();
    let release = release::CURRENT.to_owned();
    let details = Details {
        view,
        health,
        bans,
        release,
        vitals: VitalsView::all(node),
        period_s,
        doubt: DoubtView::of(node),
        quorum: QuorumView::of(node),
        notes: node.notes().into_iter().filter(|it| it.has_no_secrets).map(|it| it.text).collect(),
        voters: Some(node.configured_voters()),
        absent_peers: node
            .absent_peers()
            .into_iter()
            .map(|(name, why)| (name, why.to_owned()))
            .collect(),
        order_result,
        history,
    };
    let mut message = ViewMessage::new(remote_view::reply(name, &node.shared().read()));
    // Fails only for a map whose keys are no strings, and there is none.
    message.details = serde_json::to_string(&details).ok();
    message.encode()
}

fn has_observations(member: &Member) -> bool {
    member.is_recovering()
        || member.is_unreachable()
        || member.has_lost_datagrams()
        || member.namesake().is_some()
        || !member.unreachable_from().is_empty()
        || !member.accusations().is_empty()
}

/// A text is sent only if it was marked where it was made. Any other may quote a path, the contents
/// of a file, a URL or the output of a command.
fn for_inspector(problem: Problem) -> Problem {
    let kind = problem.kind.as_str();
    let message = match ProblemKind::of(&problem) {
        _ if problem.has_no_secrets => return problem,
        Some(ProblemKind::CheckFailing) => "a health check of this node fails".to_owned(),
        Some(ProblemKind::CheckNotRun) => {
            "this node has no file descriptor left to run a health check".to_owned()
        }
        Some(ProblemKind::Configuration) => {
            "the configuration file of this node is invalid".to_owned()
        }
        Some(ProblemKind::HistoryFile) => "this node cannot write its history file".to_owned(),
        Some(ProblemKind::HookWarning) => "a hook of `headcount lead` reports a problem".to_owned(),
        Some(ProblemKind::KeyFile) => {
            "the key file of this node is unreadable or invalid".to_owned()
        }
        Some(ProblemKind::NoLeader) => {
            "a group has no leader, because the hooks of its candidates fail".to_owned()
        }
        Some(ProblemKind::SeedSource) => {
            "the seed file or source of this node is unreadable or invalid".to_owned()
        }
        Some(ProblemKind::SeedUnresolved) => {
            "the host name of a seed of this node does not resolve".to_owned()
        }
        Some(ProblemKind::StateFile) => "this node cannot write its state file".to_owned(),
        Some(ProblemKind::Voters) => {
            "voters are silent, stopped, behind, or too slow for the shortest lease".to_owned()
        }
        _ => format!("this node has the problem {kind}"),
    };
    Problem::custom(kind, message)
        .with_remedy("read the details in its log; they are not sent over the network")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inspector_learns_what_has_failed_but_no_details() {
        for (kind, subject) in [
            ("check_failing", "health check"),
            ("configuration", "configuration file"),
            ("history_file", "history file"),
            ("hook_warning", "a hook"),
            ("key_file", "key file"),
            ("no_leader", "no leader"),
            ("seed_source", "seed file"),
            ("seed_unresolved", "host name"),
            ("state_file", "state file"),
            ("voters", "lease"),
            ("disk_full", "disk_full"),
        ] {
            let sent = for_inspector(Problem::custom(kind, "password").with_remedy("password"));
            assert!(sent.kind == kind && sent.message.contains(subject), "{sent:?}");
            assert!(!sent.text.contains("password"), "{sent:?}");
        }
    }
}
