//! What a node tells an inspector in addition to its member table.
//!
//! The table travels as protobuf, which is several times smaller than its document. The rest is
//! small, and travels as the documents that an agent serves, so that both sources show the same.

use std::collections::BTreeMap;
use std::mem::take;

use headcount_state::{Name, Time};
use headcount_swim::{Ban, Member};
use headcount_wire::ViewMessage;
use serde::{Deserialize, Serialize};

use super::history::HistoryDocument;
use super::orders::OrderResult;
use super::{DoubtView, HealthView, MemberView, QuorumView, View, VitalsView, VotersView};
use crate::diagnosis::{Problem, ProblemKind};
use crate::handle::Node;
use crate::published::remote_view;

/// The JSON document in a reply to an inspector. Release 0.3.0 requires the fields from `release` to
/// `voters` beside the view, so they travel here. A reader also takes them from `view` and `health`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Details {
    /// Lists only the members of which the node knows more than their records say.
    pub(crate) view: View,
    /// Without the problems and the contacts, which `view` has.
    pub(crate) health: HealthView,
    pub(crate) bans: Vec<BanView>,
    pub(crate) quorum: QuorumView,
    release: Option<String>,
    #[serde(default)]
    vitals: BTreeMap<String, VitalsView>,
    period_s: Option<f64>,
    doubt: Option<DoubtView>,
    #[serde(default)]
    notes: Vec<String>,
    voters: Option<VotersView>,
    /// Only after an order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) order_result: Option<OrderResult>,
    /// Only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<HistoryDocument>,
}

/// A ban.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BanView {
    /// Name of the member.
    pub name: String,
    /// When the ban ends, in Unix milliseconds.
    pub until_ms: u64,
    /// Why, in the operator's words.
    pub reason: String,
}

impl From<&Ban> for BanView {
    fn from(Ban { name, until_ms, reason }: &Ban) -> BanView {
        BanView { name: name.to_string(), until_ms: *until_ms, reason: reason.clone() }
    }
}

impl Details {
    /// Makes `view` and `health` whole, with the members of the table.
    pub(crate) fn complete(&mut self, records: &[Member], now: Time) {
        let (view, health) = (&mut self.view, &mut self.health);
        let mut members = MemberView::all(records, now);
        for mut observed in take(&mut view.members) {
            if let Ok(index) = members.binary_search_by(|member| member.name.cmp(&observed.name)) {
                // Only the record has checked the keys of the tags.
                observed.tags = take(&mut members[index].tags);
                members[index] = observed;
            }
        }
        view.members = members;
        view.release = self.release.take().or(view.release.take());
        view.vitals.append(&mut self.vitals);
        view.doubt = self.doubt.take().or(view.doubt.take());
        let voters = self.voters.take().filter(|it| *it != VotersView::default());
        view.voters = voters.or(view.voters.take());

        health.problems.clone_from(&view.problems);
        health.contacts.clone_from(&view.contacts);
        health.period_s = self.period_s.or(health.period_s);
        health.notes.append(&mut self.notes);
    }
}

/// The encoded reply of `node` to an inspector.
pub(crate) fn reply(
    node: &Node,
    name: &Name,
    history: Option<HistoryDocument>,
    order_result: Option<OrderResult>,
) -> Vec<u8> {
    let reading = node.shared().read();
    let mut view = View::read(node, &reading, &reading.listing(), has_observations);
    view.problems = view.problems.into_iter().map(for_inspector).collect();
    view.notes.retain(|note| note.has_no_secrets);
    view.absent_peers.clear();

    let mut health = HealthView::new(&view, &reading);
    let details = Details {
        bans: reading.bans.iter().map(BanView::from).collect(),
        quorum: QuorumView::new(node.name(), &reading.quorum()),
        release: view.release.take(),
        vitals: take(&mut view.vitals),
        period_s: health.period_s.take(),
        doubt: view.doubt.take(),
        notes: take(&mut health.notes),
        voters: Some(view.voters.take().unwrap_or_default()),
        view,
        health,
        order_result,
        history,
    };
    let mut message = ViewMessage::new(remote_view::reply(name, &reading));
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
