//! Contact: whether this node hears another host, and whether that host answers its pings.
//!
//! A relay's nack counts as an ack here. After a partition, `lifeguard` can spend more than three
//! detection times on probes of lost members, and the peers on its own side then send only nacks.
//!
//! An agent that hears its own sessions is never [isolated](super::isolation). Among many sessions,
//! it can also go for periods without probing another host. So such an agent pings other hosts
//! before their silence, or their lack of acks, counts. Other nodes send no further pings, which
//! would add traffic just when a link is congested.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{MemberId, Name, Time};
use headcount_wire::Body;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{
    PINGS_PER_ROUND, SILENT_ROUNDS, TIMEOUT_PERIODS_MIN, UNACKED_PERIODS, UNACKED_PERIODS_TCP,
    UNACKED_TIMEOUTS, silence_limit,
};
use crate::config::Config;
use crate::member::agent_of;
use crate::optional_time::OptionalTime;
use crate::shared::SharedState;
use crate::shared::context::Context;
use crate::shared::hosts::{is_session, other_hosts};
use crate::shared::outbox::{Outgoing, Tunnel};
use crate::shared::pings::Ack;

#[derive(Debug, Default)]
pub(crate) struct HostContact {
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

impl HostContact {
    /// A frame of a live member has arrived.
    pub(crate) fn frame_arrived(&mut self, shared: &SharedState, now: Time, sender: MemberId) {
        if !is_own_session(shared, sender) {
            self.heard = Some(now);
            self.rounds = 0;
        }
    }

    /// An ack has arrived. `sent` is the time of its ping, if that was still pending.
    pub(crate) fn ack_arrived(&mut self, shared: &SharedState, ack: &Ack, sent: Option<Time>) {
        let sent = sent.or_else(|| shared.pings.expired_sent_at(ack.nonce));
        let round = self.pings.iter().find(|(nonce, _)| *nonce == ack.nonce);
        if let Some(sent) = sent.or(round.map(|(_, sent)| *sent)) {
            self.ping_answered(shared, ack.responder.id, sent);
        }
    }

    /// A member has answered the ping that was `sent` then: with an ack, or as a relay with a nack.
    /// Either shows that messages pass in both directions.
    pub(crate) fn ping_answered(&mut self, shared: &SharedState, member: MemberId, sent: Time) {
        if shared.table.is_peer(member) && !is_own_session(shared, member) {
            self.acked = self.acked.max(sent);
            self.detection_time = shared.config.detection_time;
        }
    }

    /// Once per period. If a round of pings is due, returns the way that they must take.
    pub(crate) fn count_period(&mut self, shared: &SharedState, now: Time) -> Option<Tunnel> {
        let table = &shared.table;
        if !table.is_member() || shared.leaving || !shared.is_other_host_live() {
            self.rounds = 0;
            self.idle_at = now;
            return None;
        }

        let period = shared.config.longest_period();
        let has_sessions = shared.session_count.has_live_session_of(table, table.own_id());
        let is_silent = self.heard.is_none_or_before(now - period);
        // An isolated node counts its rounds too, so that its first session does not end the
        // silence.
        let counts = is_silent && (has_sessions || shared.isolated);
        self.rounds = if counts { self.rounds.saturating_add(1) } else { 0 };

        let unacked = now.since(self.acked.max(self.idle_at));
        let is_due = has_sessions && (is_silent || unacked > period * UNACKED_PERIODS);
        let needs_tcp = self.rounds > 1 || unacked > period * UNACKED_PERIODS_TCP;
        is_due.then_some(if needs_tcp { Tunnel::Always } else { Tunnel::IfNeeded })
    }

    /// Sends a round of pings.
    pub(crate) fn ping_hosts(&mut self, cx: &mut Context<'_>, tunnel: Tunnel) {
        let nonce = cx.rng.random();
        self.pings.push_front((nonce, cx.now));
        self.pings.truncate(SILENT_ROUNDS as usize);

        let table = cx.table;
        let hosts =
            Vec::from_iter(other_hosts(table).filter_map(|id| Some((id, table.address(id)?))));
        for (id, address) in hosts.sample(cx.rng, PINGS_PER_ROUND) {
            let ping = Body::Ping { nonce, target: None };
            cx.send(Outgoing::new(*address, Some(*id), ping).with_tunnel(tunnel));
        }
    }

    /// When the latest ping was sent that another host has acknowledged.
    pub(crate) fn acked(&self) -> Time {
        self.acked
    }

    /// When contact ends unless more arrives. The time before `waiting_since` does not count.
    pub(crate) fn deadline(&self, config: &Config, waiting_since: Time) -> Time {
        let shortest = config.longest_period() * TIMEOUT_PERIODS_MIN;
        let timeout = config.detection_time.max(self.detection_time).max(shortest);

        let by_frames = self.heard.unwrap_or(self.acked) + timeout;
        let by_acks = self.acked + timeout * UNACKED_TIMEOUTS;
        by_frames.min(by_acks).max(waiting_since + timeout)
    }

    /// Whether another host is live, and this node hears at least one.
    pub(crate) fn hears_other_host(&self, shared: &SharedState, now: Time) -> bool {
        let is_silent = self.rounds >= SILENT_ROUNDS
            && self.heard.is_none_or_before(now - silence_limit(&shared.config));
        shared.is_other_host_live() && !shared.isolated && !is_silent
    }

    /// The other hosts that are live, or have failed since the latest acknowledged ping.
    pub(crate) fn last_hosts(&self, shared: &SharedState) -> Vec<(Name, SocketAddr)> {
        let table = &shared.table;
        let failed = shared.lost.latest().take_while(|(_, at)| *at > self.acked);
        let hosts =
            other_hosts(table).chain(failed.map(|(id, _)| id)).filter_map(|id| table.get(id));
        let hosts = hosts.filter(|record| !is_session(table, record.attributes));
        hosts.map(|record| (record.attributes.name.clone(), record.attributes.address)).collect()
    }
}

fn is_own_session(shared: &SharedState, id: MemberId) -> bool {
    let table = &shared.table;
    shared.session_count.contains(id)
        && table.get(id).and_then(|record| agent_of(record.attributes))
            == Some(table.own_attributes().name.as_str())
}
