//! Queries: what this node answers when another member asks about a subject.
//!
//! ```text
//!   asked ── the subject answered this node since ──────────────────> vouch
//!     │  ── subject unknown, or this node is no member ─────────────> abstain
//!     └─ ping; once more, and over a stream, if the asker saw the port refuse
//!          ├─ ack ──────────────────────────────────────────────────> vouch, to everyone who asked
//!          └─ silence ── this node may not accuse: abstain; otherwise ─> confirm
//! ```
//!
//! A member that receives a query does not forward it, because each query would then cause eight
//! more. It drops the query if the subject refutes meanwhile
//! (`a_witness_does_not_confirm_a_silence_after_the_refutation`).
//!
//! Source addresses may differ from the advertised ones. The guarantee of completeness then still
//! holds, as long as replies to those addresses arrive.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{DelayMap, Life, MemberId, Status, Time};
use headcount_wire::{Finding, Target};

use crate::detector::FailureDetector;
use crate::detector::query_sender::{QuerySender, opinion};
use crate::detector::records::LastQuery;
use crate::detector::timing::REACH;
use crate::lifecycle::{LifeCycle, MemberChange, Size};
use crate::shared::context::Context;
use crate::shared::pings::Observation;
use crate::stats::Stats;
use crate::timers::{Timer, Timers};

/// The most subjects about which this node finds out at once.
pub(crate) const QUERIES_MAX: usize = 256;

#[derive(Clone, Debug)]
struct OpenQuery {
    life: Life,
    senders: Vec<QuerySender>,
    /// When to answer after a second ping: a refused port counts after two lost pings.
    second_ping_until: Option<Time>,
}

/// The open queries, by subject. All that ask about one subject share its pings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Queries {
    open: DelayMap<MemberId, OpenQuery>,
}

impl Queries {
    pub(crate) fn clear(&mut self) {
        self.open.clear();
    }

    /// No silence is confirmed before `until`.
    pub(crate) fn postpone(&mut self, until: Time) {
        let early: Vec<_> = std::iter::from_fn(|| self.open.pop_due(until)).collect();
        early.into_iter().for_each(|(id, query)| self.open.insert(id, query, until));
    }

    /// Adds the sender to the open query about the subject, if there is one.
    fn join(&mut self, subject: MemberId, sender: QuerySender, stats: &mut Stats) -> bool {
        let Some(query) = self.open.get_mut(subject) else { return false };
        sender.join(&mut query.senders, stats);
        true
    }

    fn open(&mut self, subject: MemberId, query: OpenQuery, due: Time, stats: &mut Stats) {
        if self.open.len() < QUERIES_MAX {
            self.open.insert(subject, query, due);
        } else {
            stats.queries_dropped += 1;
        }
    }

    /// Takes out the senders for which an ack to a ping sent at this time counts.
    fn take_senders(&mut self, subject: MemberId, sent: Time) -> Vec<QuerySender> {
        let Some(query) = self.open.get_mut(subject) else { return Vec::new() };
        let senders = query.senders.extract_if(.., |sender| sent >= sender.since).collect();
        if query.senders.is_empty() {
            self.open.remove(subject);
        }
        senders
    }
}

impl LifeCycle for Queries {
    fn forget(&mut self, id: MemberId) {
        self.open.remove(id);
    }

    fn member_changed(&mut self, change: &MemberChange) {
        // A refutation ends the silence that was asked about. Confirming it later would support a
        // false verdict.
        if change.is_new_process() || change.claim.status() != Status::Suspect {
            self.forget(change.id);
        }
    }

    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Query, self.open.next_due());
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("queries", self.open.len(), QUERIES_MAX);
    }
}

/// A query as it arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Query {
    pub(crate) nonce: u32,
    pub(crate) subject: Target,
    /// How long ago the subject fell silent.
    pub(crate) since: Duration,
    /// The sender saw the subject's port refuse a stream.
    pub(crate) refused: bool,
    /// The sender wants the link to the subject measured.
    pub(crate) link_test: bool,
    /// The query came through a tunnel, so UDP may not carry the answer.
    pub(crate) by_tunnel: bool,
}

impl FailureDetector {
    pub(crate) fn receive_query(
        &mut self,
        cx: &mut Context<'_>,
        from: SocketAddr,
        sender: MemberId,
        query: Query,
    ) {
        let Query { nonce, subject, since, refused, link_test, by_tunnel } = query;
        // The answer goes to the recorded address of a member, because a source address may be
        // translated or forged.
        let Some(address) = cx.table.peer_address(sender) else {
            cx.stats.queries_dropped += 1;
            return;
        };
        let silent_since = cx.now - since;
        let may_gossip = cx.address_for_records(sender, from).is_some();
        let sender =
            QuerySender { id: sender, address, nonce, since: silent_since, may_gossip, by_tunnel };

        let id = subject.id;
        let life = cx.table.live_life(id).filter(|life| Target::of(id, *life) == subject);
        let Some(life) = life.filter(|_| cx.table.is_member()) else {
            return answer(cx, &sender, Finding::Abstain, Duration::ZERO, false);
        };
        if id == cx.table.own_id() {
            return answer(cx, &sender, Finding::Vouch, Duration::ZERO, false);
        }
        if link_test {
            return self.measure(cx, id, life, Some(sender));
        }

        let by_observer = cx.ring().is_near(id, REACH, sender.id);
        let record = self.records.entry(id);
        let confirmed = record.last_query.and_then(|last| last.confirmed);
        record.last_query = Some(LastQuery { at: cx.now, silent_since, by_observer, confirmed });
        if let Some(acked) = record.link.acked.filter(|acked| *acked >= silent_since) {
            record.last_query = None;
            return answer(cx, &sender, Finding::Vouch, cx.now.since(acked), false);
        }

        // If UDP is blocked here, a lost datagram says nothing about the subject.
        let may_lack_udp = by_tunnel || self.records.link(id).needed_stream();
        if may_lack_udp && !refused && !cx.needs_stream(id) {
            self.try_port(cx, id, Observation::Evidence);
        }
        if self.queries.join(id, sender, cx.stats) {
            return;
        }

        let (due, second_ping_until) = match refused {
            true => {
                let wait = self.short_answer_time(id);
                (cx.now + wait, Some(cx.now + wait * 2 + self.timing.refusal()))
            }
            false if since < self.timing.private() => (cx.now + self.answer_time(cx, id), None),
            false => (cx.now + self.usual_answer_time(cx, id), None),
        };
        let query = OpenQuery { life, senders: vec![sender], second_ping_until };
        self.queries.open(id, query, due, cx.stats);
        if refused {
            self.base().ping_with_short_timeout(cx, id, Observation::Query);
            self.try_port(cx, id, Observation::Query);
        } else {
            self.base().ping_subject(cx, id, Observation::Query);
        }
    }

    /// The subject answered a ping that was sent at this time: vouches for it to everyone who
    /// asked.
    pub(crate) fn vouch_for(&mut self, cx: &mut Context<'_>, subject: MemberId, sent: Time) {
        self.records.entry(subject).last_query.take_if(|last| sent >= last.silent_since);
        for sender in self.queries.take_senders(subject, sent) {
            answer(cx, &sender, Finding::Vouch, cx.now.since(sent), false);
        }
    }

    /// Answers queries whose subject stayed silent.
    pub(crate) fn queries_due(&mut self, cx: &mut Context<'_>) {
        while let Some((id, mut query)) = self.queries.open.pop_due(cx.now) {
            if let Some(due) = query.second_ping_until.take() {
                self.base().ping_with_short_timeout(cx, id, Observation::Query);
                self.queries.open(id, query, due, cx.stats);
                continue;
            }

            let current = cx.table.live_life(id) == Some(query.life);
            let silent = current && self.may_accuse(cx);
            let record = self.records.entry(id);
            let link = &record.link;
            let last_ack_age = link.acked.map_or(Duration::MAX, |acked| cx.now.since(acked));
            let refused = silent && link.is_refused();
            if silent && let Some(last) = &mut record.last_query {
                last.confirmed = Some(cx.now);
            }

            let finding = if silent { Finding::Confirm } else { Finding::Abstain };
            let disputes = refused && cx.now < record.will_until;
            for sender in &query.senders {
                // Later the sender needs witnesses for the silence itself.
                match disputes && cx.now.since(sender.since) < self.timing.private() {
                    true => answer(cx, sender, Finding::Abstain, Duration::ZERO, true),
                    false => answer(cx, sender, finding, last_ack_age, refused && !disputes),
                }
            }
        }
    }
}

fn answer(
    cx: &mut Context<'_>,
    to: &QuerySender,
    finding: Finding,
    last_ack_age: Duration,
    refused: bool,
) {
    cx.send(opinion(to, finding, last_ack_age, refused));
}
