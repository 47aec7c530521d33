//! Whether this node hears another host, and which of the silent hosts may still run.
//!
//! An agent that hears its own sessions is never [isolated](super::isolation). Among many sessions,
//! it can also go for periods without probing another host. So such an agent pings other hosts
//! before their silence, or their lack of acks, counts. Other nodes send no further pings, which
//! would add traffic just when a link is congested.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::sort::set_of;
use headcount_state::{MemberId, Name, Reason, Status, Time};
use headcount_wire::Body;
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::engine::Engine;
use crate::engine::upkeep::periodic::ISOLATED_PERIODS;
use crate::member::agent_of;
use crate::shared::hosts::{is_session, other_hosts};
use crate::shared::outbox::{Outgoing, Tunnel};
use crate::shared::pings::Ack;

/// A silence counts after this many rounds of pings. So the hosts get a period to answer over UDP,
/// and another over TCP.
const SILENT_ROUNDS: u32 = 3;

const PINGS_PER_ROUND: usize = 3;

/// An agent with sessions pings other hosts after this many periods without an ack.
const UNACKED_PERIODS: u32 = 5;

/// After this many, it pings them over TCP too.
const UNACKED_PERIODS_TCP: u32 = 7;

/// Contact ends after this many detection times without an ack. A member is unreachable by then.
const UNACKED_DETECTION_TIMES: u32 = 3;

/// What shows that a member's process has ended, or does not count any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberEnd {
    /// An operator has evicted the member.
    Banned,
    /// The member has left, or an operator has forgotten it.
    Left,
    /// The member's crash is proven.
    Crashed,
    /// The member's address refuses connections, as a firewall may do too.
    Refused,
}

#[derive(Debug, Default)]
pub(in crate::engine) struct HostContact {
    /// When a live member other than this node's sessions was last heard.
    heard: Option<Time>,
    /// The rounds of pings since then.
    rounds: u32,
    /// When the latest ping was sent that such a member has acknowledged.
    acked: Time,
    /// The detection time at that ack. A shorter one applies only from the next ack on.
    detection_time: Duration,
    /// When this node last had no host to ping.
    idle_at: Time,
    /// The nonce and the time of each of the latest rounds.
    pings: VecDeque<(u32, Time)>,
}

impl Engine {
    /// A frame of a live member has arrived.
    pub(in crate::engine) fn note_host_contact(&mut self, now: Time, sender: MemberId) {
        if !self.is_own_session(sender) {
            self.host_contact.heard = Some(now);
            self.host_contact.rounds = 0;
        }
    }

    /// An ack has arrived. `sent` is the time of its ping, if that was still pending.
    pub(in crate::engine) fn note_host_ack(&mut self, ack: &Ack, sent: Option<Time>) {
        let sent = sent.or_else(|| self.shared.pings.expired_sent_at(ack.nonce));
        let round = self.host_contact.pings.iter().find(|(nonce, _)| *nonce == ack.nonce);
        if let Some(sent) = sent.or(round.map(|(_, sent)| *sent))
            && self.shared.table.is_peer(ack.responder.id)
            && !self.is_own_session(ack.responder.id)
        {
            self.host_contact.acked = self.host_contact.acked.max(sent);
            self.host_contact.detection_time = self.shared.config.detection_time;
        }
    }

    fn is_own_session(&self, id: MemberId) -> bool {
        let table = &self.shared.table;
        self.shared.session_count.contains(id)
            && table.get(id).and_then(|record| agent_of(record.attributes))
                == Some(table.own_attributes().name.as_str())
    }

    /// Once per period.
    pub(in crate::engine) fn check_host_contact(&mut self, now: Time) {
        let table = &self.shared.table;
        if !table.is_member() || self.shared.leaving || self.independent_live_len() <= 1 {
            self.host_contact.rounds = 0;
            self.host_contact.idle_at = now;
            return;
        }

        let contact = &mut self.host_contact;
        let period = self.shared.config.longest_period();
        let has_sessions = self.shared.session_count.has_live_session_of(table, table.own_id());
        let is_silent = contact.heard < Some(now - period);
        // An isolated node counts its rounds too, so that its first session does not end the
        // silence.
        let counts = is_silent && (has_sessions || self.shared.isolated);
        contact.rounds = if counts { contact.rounds.saturating_add(1) } else { 0 };

        let unacked = now.since(contact.acked.max(contact.idle_at));
        if has_sessions && (is_silent || unacked > period * UNACKED_PERIODS) {
            let needs_tcp = contact.rounds > 1 || unacked > period * UNACKED_PERIODS_TCP;
            self.ping_hosts(now, if needs_tcp { Tunnel::Always } else { Tunnel::IfNeeded });
        }
    }

    fn ping_hosts(&mut self, now: Time, tunnel: Tunnel) {
        let nonce = self.shared.rng.random();
        self.host_contact.pings.push_front((nonce, now));
        self.host_contact.pings.truncate(SILENT_ROUNDS as usize);

        let table = &self.shared.table;
        let hosts =
            Vec::from_iter(other_hosts(table).filter_map(|id| Some((id, table.address(id)?))));
        for (id, address) in hosts.sample(&mut self.shared.rng, PINGS_PER_ROUND) {
            let ping = Body::Ping { nonce, target: None };
            self.shared.at(now).send(Outgoing::new(*address, Some(*id), ping).with_tunnel(tunnel));
        }
    }

    /// When the latest ping was sent that another host has acknowledged.
    #[doc(hidden)]
    pub fn host_acked(&self) -> Time {
        self.host_contact.acked
    }

    /// When contact ends unless more arrives: a detection time after the last frame, or three after
    /// the latest acknowledged ping was sent. The time before `waiting_since` does not count.
    #[doc(hidden)]
    pub fn contact_deadline(&self, waiting_since: Time) -> Time {
        let HostContact { heard, acked, detection_time, .. } = self.host_contact;
        let config = &self.shared.config;
        // An adaptive period may be long, compared with the detection time.
        let shortest = config.longest_period() * (ISOLATED_PERIODS + 1);
        let patience = config.detection_time.max(detection_time).max(shortest);

        let by_frames = heard.unwrap_or(acked) + patience;
        let by_acks = acked + patience * UNACKED_DETECTION_TIMES;
        by_frames.min(by_acks).max(waiting_since + patience)
    }

    /// Whether another host is live, and this node hears at least one.
    #[doc(hidden)]
    pub fn hears_other_host(&self, now: Time) -> bool {
        let HostContact { heard, rounds, .. } = self.host_contact;
        let patience = self.shared.config.longest_period() * ISOLATED_PERIODS;
        let is_silent = rounds >= SILENT_ROUNDS && heard < Some(now - patience);
        self.independent_live_len() > 1 && !self.shared.isolated && !is_silent
    }

    /// The other hosts that are live, or have failed since the latest acknowledged ping.
    #[doc(hidden)]
    pub fn hosts_of_last_contact(&self) -> Vec<(Name, SocketAddr)> {
        let table = &self.shared.table;
        let failed = self.shared.lost.latest().take_while(|(_, at)| *at > self.host_contact.acked);
        let hosts =
            other_hosts(table).chain(failed.map(|(id, _)| id)).filter_map(|id| table.get(id));
        let hosts = hosts.filter(|record| !is_session(table, record.attributes));
        hosts.map(|record| (record.attributes.name.clone(), record.attributes.address)).collect()
    }

    /// Whether a refused connection shows that a process has ended. For an isolated node, it may
    /// come from a firewall. The exception is a silence that began with a proven crash, because the
    /// crashes just after it get no proof.
    #[doc(hidden)]
    pub fn trusts_refusals(&self) -> bool {
        let lately = self.shared.last_heard - self.shared.config.detection_time * 2;
        let mut lost = self.shared.lost.latest().take_while(|(_, at)| *at >= lately);
        !self.shared.isolated
            || lost.any(|(id, _)| {
                self.missing_member(id).is_some_and(|(member, _)| member.is_proven_dead())
            })
    }

    /// Returns a test of whether a member is known to be gone: it has left or is banned, or its
    /// process has ended.
    #[doc(hidden)]
    pub fn gone_members(&self) -> impl Fn(MemberId) -> bool {
        let end_of = self.member_ends();
        let trusts_refusals = self.trusts_refusals();
        move |id| end_of(id).is_some_and(|end| end != MemberEnd::Refused || trusts_refusals)
    }

    /// Returns a function that gives the strongest sign of a member's end. A live member has none.
    #[doc(hidden)]
    pub fn member_ends(&self) -> impl Fn(MemberId) -> Option<MemberEnd> {
        let table = &self.shared.table;
        let refused = set_of(table.refused_losses().map(|(id, _)| id));
        move |id| {
            let claims = [table.get(id).map(|record| record.claim), self.facts.members.claim(id)];
            let missing = self.missing_member(id).map(|(member, _)| member);
            let reason = missing.as_ref().and_then(|member| Some(member.evidence()?.reason));

            if table.live_life(id).is_some() {
                None
            } else if self.facts.settings.is_banned(id) {
                Some(MemberEnd::Banned)
            } else if claims.iter().flatten().any(|claim| claim.status() == Status::Left) {
                Some(MemberEnd::Left)
            } else if missing.is_some_and(|member| member.is_proven_dead()) {
                Some(MemberEnd::Crashed)
            } else {
                (refused.contains(&id) || reason == Some(Reason::Refused))
                    .then_some(MemberEnd::Refused)
            }
        }
    }
}
