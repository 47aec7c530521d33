//! The failure detector: the only part of the engine that judges members.
//!
//! ```text
//!   pings, acks, queries, timers ──> FailureDetector ──> Conclusion ──> the engine: table, gossip, events
//!                                       ^                           │
//!                                       └──── member_changed ───────┘
//! ```
//! The detector owns its state. It reads the rest of the engine through a [`Context`] and changes no
//! member itself. `inputs.rs` has what the engine tells it, and `facts.rs` what the engine may read.
//! [`Config::detector`] selects how it watches members:
//!
//! | detector | files |
//! |---|---|
//! | `swim`, `lifeguard` | `probe.rs` |
//! | `observers` | `observers/`, above all `lost_ping.rs` |
//! | all | `suspicion.rs`, `local_health.rs`, `verification.rs`, `links.rs`, `port.rs`, `reach.rs`, `name_conflict.rs` |

pub(crate) mod facts;
mod inputs;
pub(crate) mod links;
mod local_health;
mod name_conflict;
pub(crate) mod observers;
mod port;
mod probe;
mod reach;
mod suspicion;
mod verification;

#[cfg(test)]
mod tests;

use std::time::Duration;

use headcount_state::{ChangeKind, Evidence, Life, MemberId, Reason, Status, Time, Update};
use headcount_wire::Finding;

use crate::config::Config;
use crate::ground::context::Context;
use crate::ground::pings::{Ack, Ping, Purpose, Via};
use crate::lifecycle::{MemberChange, life_cycle_of};
use links::Links;
use local_health::LocalHealth;
use name_conflict::NameConflict;
use observers::backoff::RejoinBackoff;
use observers::closed_ports::KeptWills;
use observers::inbound::Inbound;
use observers::investigation::{Investigations, Opinion};
use observers::link_test::LinkTests;
use observers::query::Queries;
use observers::self_check::SelfCheck;
use observers::silence::Silences;
use observers::timing::Timing;
use observers::trust::Arrivals;
use observers::unanswered::NeverAnswered;
use observers::watch::Watch;
use probe::Probe;
use reach::Reach;
use suspicion::Suspicions;
use verification::Verifications;

/// When several members are suspected, more than one in this many of them, the network is at fault
/// and no single link.
const MANY_SHARE: usize = 10;

/// What the detector concluded, for the engine to apply.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Conclusion {
    /// A member is suspect or failed. Applied to the table and gossiped.
    Claim(Update),
    /// A member is shown as suspect while a claim of its death is verified.
    Verifying(MemberId),
    /// A claim that a member is dead was verified, and is not accepted.
    Dismissed(MemberId),
    /// This node cannot reach a live member.
    Unreachable(MemberId),
    /// This node reaches a member again.
    Reachable(MemberId),
    /// Another set of members says that it cannot reach this one.
    ReportersChanged(MemberId),
    /// This node tells the cluster which members it cannot reach.
    Report(Vec<MemberId>),
    /// This node was declared failed and waits before it rejoins.
    BackOff {
        /// The claim of its failure.
        claim: Update,
        /// Why it was declared failed.
        reason: Reason,
        /// How long its links must be good before it rejoins.
        wait: Duration,
    },
    /// This node rejoins after a back-off.
    Rejoin,
    /// No member reaches this node, though it hears them.
    NotReached,
    /// The process that had this newcomer's name is gone.
    NameIsFree,
}

/// The failure detector of one node.
#[derive(Debug)]
pub(crate) struct FailureDetector {
    timing: Timing,
    watch: Watch,
    investigations: Investigations,
    queries: Queries,
    link_tests: LinkTests,
    unanswered: NeverAnswered,
    arrivals: Arrivals,
    self_check: SelfCheck,
    silences: Silences,
    kept_wills: KeptWills,
    backoff: RejoinBackoff,
    inbound: Inbound,
    probe: Option<Probe>,
    suspicions: Suspicions,
    local_health: LocalHealth,
    verifications: Verifications,
    links: Links,
    reach: Reach,
    name_conflict: Option<NameConflict>,
    conclusions: Vec<Conclusion>,
}

life_cycle_of!(FailureDetector: investigations, queries, link_tests, unanswered, arrivals, silences, kept_wills,
    backoff, probe, suspicions, verifications, links, reach);

impl FailureDetector {
    pub(crate) fn new(config: &Config, now: Time) -> FailureDetector {
        FailureDetector {
            timing: Timing::of(config),
            watch: Watch::new(config, now),
            investigations: Investigations::default(),
            queries: Queries::default(),
            link_tests: LinkTests::default(),
            unanswered: NeverAnswered::default(),
            arrivals: Arrivals::default(),
            self_check: SelfCheck::default(),
            silences: Silences::default(),
            kept_wills: KeptWills::default(),
            backoff: RejoinBackoff::default(),
            inbound: Inbound::new(now),
            probe: None,
            suspicions: Suspicions::default(),
            local_health: LocalHealth::for_detector(config),
            verifications: Verifications::default(),
            links: Links::new(config),
            reach: Reach::default(),
            name_conflict: None,
            conclusions: Vec::new(),
        }
    }

    /// Starts anew with another configuration. What it knows of this node's own failures and of
    /// unreachable members stays.
    pub(crate) fn reconfigure(&mut self, cx: &Context<'_>) {
        self.assume_all_reachable(cx);
        let fresh = FailureDetector::new(cx.config, cx.now);
        let before = std::mem::replace(self, fresh);
        self.backoff = before.backoff;
        self.inbound = before.inbound;
        self.reach = before.reach;
        self.name_conflict = before.name_conflict;
        self.arrivals = before.arrivals;
        self.conclusions = before.conclusions;
    }

    pub(crate) fn has_conclusions(&self) -> bool {
        !self.conclusions.is_empty()
    }

    /// The conclusions since the last call, oldest first.
    pub(crate) fn take_conclusions(&mut self) -> Vec<Conclusion> {
        std::mem::take(&mut self.conclusions)
    }

    fn conclude(&mut self, conclusion: Conclusion) {
        self.conclusions.push(conclusion);
    }

    /// Claims that a member is suspect or failed, if `life` is still its live one.
    fn accuse(
        &mut self,
        cx: &mut Context<'_>,
        id: MemberId,
        life: Life,
        status: Status,
        evidence: Option<Evidence>,
    ) {
        let Some(record) = cx.table.get(id) else { return };
        if !cx.table.is_member() || !record.is_live() || record.claim.life() != life {
            return;
        }
        cx.stats.failures_declared += u64::from(status == Status::Failed);
        let accuser = Some(cx.table.own_id());
        let claim = Update::claim(record.claim.with_status(status));
        self.conclude(Conclusion::Claim(Update { accuser, evidence, ..claim }));
    }

    /// A ping of the detector was answered, by its target or by another process in its place.
    pub(crate) fn ping_acked(&mut self, cx: &mut Context<'_>, ping: &Ping, ack: &Ack) {
        match ping.purpose {
            Purpose::Probe => self.probe_acked(cx, ping, ack),
            Purpose::Verify if ack.not_me => {}
            Purpose::Verify if ack.via == Via::Stream => {
                self.verifications.answered_by_stream(ping.id);
            }
            Purpose::Verify => {
                self.verifications.answered(ping.id);
                self.silences.vouched(ping.id);
            }
            Purpose::NameConflict => self.name_owner_pinged(cx.now, !ack.not_me),
            purpose if !purpose.is_observation() => {}
            // The process runs but stands aside, perhaps only until it finds its namesake gone.
            _ if ack.not_me && ack.responder == ping.target() => self.observation_late(cx, ping),
            _ if ack.not_me => self.replaced(cx, ping.id, ping.life, ping.address),
            _ => self.observation_acked(cx, ping, ack.via),
        }
    }

    /// A ping of the detector has had its time.
    pub(crate) fn ping_late(&mut self, cx: &mut Context<'_>, nonce: u32, ping: &Ping) {
        match ping.purpose {
            Purpose::Probe => self.probe_timed_out(cx, nonce),
            Purpose::NameConflict if !ping.by_stream => self.name_owner_late(),
            purpose if purpose.is_observation() => self.observation_late(cx, ping),
            _ => {}
        }
    }

    /// An opinion arrived. Its nonce says which question it answers.
    pub(crate) fn receive_opinion(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        nonce: u32,
        opinion: Opinion,
    ) {
        if self.backoff.asked_with(nonce) {
            self.backoff.count_support(cx.now, from);
        } else if let Some(subject) = self.link_tests.asked_with(nonce) {
            self.vote(cx, subject, from, opinion.finding);
        } else if let Some(subject) = self.investigations.asked_with(nonce) {
            if opinion.finding == Finding::Vouch {
                self.silences.vouched(subject);
            }
            self.investigations.count(cx.now, subject, from, opinion);
        }
    }

    /// Judges anew after a member changed. Returns whether a claim of its death was being verified.
    pub(crate) fn follow_change(&mut self, cx: &mut Context<'_>, change: &MemberChange) -> bool {
        let MemberChange { id, kind, claim, accuser, .. } = *change;
        let refuted = kind == ChangeKind::Refuted && self.suspicions.is_accused_here(id);
        let suspects = self.suspicions.len();
        let few = suspects <= 1 || suspects * MANY_SHARE <= cx.table.live_len();
        self.follow_suspicion(cx, claim, accuser);
        if refuted && few && cx.has_observers() {
            // The member is alive, but was silent for half of the detection time.
            self.start_link_test(cx, id, claim.life());
        }
        self.close_overtaken_verification(cx, id)
    }

    /// Drops everything that was about to be judged: this node is no member, or goes on with other
    /// parameters.
    pub(crate) fn stop_judging(&mut self, cx: &mut Context<'_>) {
        self.probe = None;
        self.suspicions.clear();
        self.verifications.clear();
        self.drop_observations(cx);
    }

    /// Follows the suspicions that the table has, after a time in which this node judged nobody.
    pub(crate) fn resume_judging(&mut self, cx: &mut Context<'_>) {
        let table = cx.table;
        let suspects = table.live().filter(|record| record.claim.status() == Status::Suspect);
        for record in suspects {
            self.follow_suspicion(cx, record.claim, record.accuser);
        }
    }
}
