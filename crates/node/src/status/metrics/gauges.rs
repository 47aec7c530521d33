//! Metrics of the present state.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use headcount_state::{Standing, Status};
use headcount_swim::{ClusterHealth, Member, QuorumVerdict};
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;

use super::{describe, family};
use crate::base::listing::Listing;
use crate::base::stats::Condition;
use crate::diagnosis::{Problem, ProblemKind};
use crate::handle::Node;
use crate::presence::doubt::Doubt;
use crate::presence::quorum::Quorum;
use crate::published::JobCounts;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, node: &Node) -> fmt::Result {
    view(encoder, &node.listing())?;
    health(encoder, node)?;
    condition(encoder, &node.condition())?;
    doubt(encoder, node.doubt())?;
    problems(encoder, &node.problems())?;
    notes(encoder, &node.shared().problems.notes())?;
    quorum(encoder, &node.quorum())?;
    jobs(encoder, &node.shared().jobs)?;
    buffers(encoder, node)
}

fn jobs(encoder: &mut DescriptorEncoder<'_>, jobs: &JobCounts) -> fmt::Result {
    gauge(encoder, "jobs_running", "Jobs that run on this node", jobs.running.load(Relaxed))?;
    let help = "Jobs that have failed three times in a row, and have not recovered";
    gauge(encoder, "jobs_failing", help, jobs.failing.load(Relaxed))
}

fn view(encoder: &mut DescriptorEncoder<'_>, listing: &Listing) -> fmt::Result {
    let members = &listing.recorded;
    let help = "Members in this node's view, by status";
    let statuses = [Status::Alive, Status::Suspect, Status::Failed, Status::Left].into_iter();
    let with = |status| {
        let expired = if status == Status::Failed { listing.expired_len() } else { 0 };
        members.iter().filter(|member| member.status() == status).count() + expired
    };
    let counts = statuses.map(|status| (status.as_str(), with(status)));
    family(encoder, "members", help, "status", ConstGauge::new, counts)?;

    let serving = members.serving().count();
    let help = "Members that can take work: live, serving, reachable and not recovering";
    gauge(encoder, "members_serving", help, serving)?;

    let count = |matches: fn(&Member) -> bool| members.live().filter(|m| matches(m)).count();
    let help = "Members that returned after a failure and are not serving yet";
    gauge(encoder, "members_recovering", help, count(Member::is_recovering))?;
    let help = "Live members that this node cannot reach";
    gauge(encoder, "members_unreachable", help, count(Member::is_unreachable))?;
    let help = "Live members that at least one other member cannot reach";
    let partial = count(|member| !member.unreachable_from().is_empty());
    gauge(encoder, "members_partial", help, partial)?;

    let agreement = members.agreement();
    gauge(encoder, "peers_heard", "Peers in recent contact", agreement.heard)?;
    gauge(
        encoder,
        "peers_agreeing",
        "Peers in recent contact that have the same view as this node",
        agreement.agree,
    )
}

/// Cluster health and link quality. The level is a number, so that alerts can compare it.
fn health(encoder: &mut DescriptorEncoder<'_>, node: &Node) -> fmt::Result {
    let ClusterHealth { level, present, missing, .. } = node.health();
    let help = "Cluster health: 0 HEALTHY, 1 DEGRADED, 2 CRITICAL, 3 FAILED";
    gauge(encoder, "health_level", help, level as u32)?;
    gauge(encoder, "members_present", "Members that are alive or suspect", present)?;
    let help = "Failed members that have neither returned nor been forgotten";
    gauge(encoder, "members_missing", help, missing)?;

    let contacts = node.contacts().all();
    let worst = contacts.iter().map(|(_, contact)| contact.warning).max().unwrap_or(0);
    let help = "Highest early warning among the members in recent contact, 0 to 1";
    gauge(encoder, "warning_max", help, f64::from(worst) / 100.0)?;
    let own = f64::from(node.condition().warning) / 100.0;
    gauge(encoder, "warning", "Early warning about this node itself, 0 to 1", own)?;

    let links = || contacts.iter().filter_map(|(_, contact)| contact.link);
    let pings: u32 = links().map(|link| link.samples).sum();
    let lost: f32 = links().map(|link| link.loss * link.samples as f32).sum();
    let loss = if pings == 0 { 0.0 } else { f64::from(lost / pings as f32) };
    gauge(encoder, "link_loss_ratio", "Share of recent pings that were lost, 0 to 1", loss)?;

    let mut latencies: Vec<f64> =
        links().filter_map(|link| link.latency).map(|latency| latency.as_secs_f64()).collect();
    latencies.sort_unstable_by(f64::total_cmp);
    let median = latencies.get(latencies.len() / 2).copied().unwrap_or(0.0);
    let help = "Median round-trip time of pings over all links, in seconds";
    gauge(encoder, "link_latency_seconds", help, median)?;

    let phi = contacts.iter().filter_map(|(_, contact)| contact.phi).fold(0.0, f32::max);
    gauge(
        encoder,
        "phi_max",
        "Highest phi (accrual failure detector) among the watched members",
        f64::from(phi),
    )
}

fn condition(encoder: &mut DescriptorEncoder<'_>, condition: &Condition) -> fmt::Result {
    let member = matches!(condition.standing, Standing::Member);
    for (name, help, value) in [
        ("healthy", "1 while the protocol task runs and is not stalled", condition.is_healthy()),
        ("ready", "1 while this node is part of its cluster", condition.ready),
        ("member", "1 while this node is a member in its own view", member),
        (
            "isolated",
            "1 while this node receives nothing from other members although it knows some",
            condition.isolated,
        ),
    ] {
        gauge(encoder, name, help, u32::from(value))?;
    }
    let help = "Lifeguard's local health of this node: 0 is healthy, higher is worse";
    gauge(encoder, "local_health", help, u32::from(condition.local_health))?;
    let help = "Current time between two probes of this node, in seconds";
    gauge(encoder, "period_seconds", help, condition.period.as_secs_f64())?;
    let help = "Seconds since the protocol task last ran";
    gauge(encoder, "last_tick_age_seconds", help, condition.last_tick.as_secs_f64())
}

fn doubt(encoder: &mut DescriptorEncoder<'_>, doubt: Option<Doubt>) -> fmt::Result {
    let help = "1 while this node may not know its cluster and owns no key, by reason";
    let reasons = [Doubt::Excluded, Doubt::Joining, Doubt::Alone { silent_peers: 0 }];
    let current = doubt.map(Doubt::as_str);
    let values = reasons.map(Doubt::as_str).map(|it| (it, usize::from(current == Some(it))));
    family(encoder, "doubt", help, "reason", ConstGauge::new, values)
}

fn quorum(encoder: &mut DescriptorEncoder<'_>, quorum: &Quorum) -> fmt::Result {
    let help =
        "1 while this node has quorum, by basis: voters, expected_size or learned (advisory)";
    let majority = usize::from(quorum.verdict() == QuorumVerdict::Majority);
    family(encoder, "quorum", help, "basis", ConstGauge::new, [(quorum.basis().as_str(), majority)])
}

/// Every kind has its series, so that alerts can name one that has never occurred.
fn problems(encoder: &mut DescriptorEncoder<'_>, problems: &[Problem]) -> fmt::Result {
    let help = "Problems that `headcount doctor` lists at this node, by kind";
    let mut counts: BTreeMap<&str, usize> = Problem::KINDS.iter().map(|kind| (*kind, 0)).collect();
    for problem in problems {
        *counts.entry(&problem.kind).or_default() += 1;
    }
    family(encoder, "problems", help, "kind", ConstGauge::new, counts)
}

fn notes(encoder: &mut DescriptorEncoder<'_>, notes: &[Problem]) -> fmt::Result {
    let help = "Conditions at this node that will make a later operation fail, by kind";
    let count = |kind: &str| notes.iter().filter(|note| note.kind == kind).count();
    family(
        encoder,
        "notes",
        help,
        "kind",
        ConstGauge::new,
        ProblemKind::NOTES.iter().map(|kind| (*kind, count(kind))),
    )
}

/// How full the bounded parts are, and how much they hold.
fn buffers(encoder: &mut DescriptorEncoder<'_>, node: &Node) -> fmt::Result {
    let parts = node.occupancy();
    // The queue of datagrams is empty between two inputs, so only its peak says something.
    let parts = || parts.iter().filter(|part| part.name != "outbox");
    let help = "Entries in each bounded table and queue of this node";
    let lengths = parts().map(|part| (part.name, part.len));
    family(encoder, "buffer_entries", help, "buffer", ConstGauge::new, lengths)?;
    let help = "Most entries that each bounded table and queue can hold";
    let bounds = parts().map(|part| (part.name, part.bound));
    family(encoder, "buffer_capacity", help, "buffer", ConstGauge::new, bounds)?;
    let help = "Most datagrams that have waited in the send queue at once";
    gauge(encoder, "outbox_peak", help, node.stats().protocol.outbox_peak)?;
    let help = "Events that the slowest subscriber in this process has not read yet";
    gauge(encoder, "events_unread", help, node.unread_events())
}

fn gauge<N>(encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str, value: N) -> fmt::Result
where
    ConstGauge<N>: EncodeMetric,
{
    let gauge = ConstGauge::new(value);
    let metric = describe(encoder, name, help, gauge.metric_type())?;
    gauge.encode(metric)
}
