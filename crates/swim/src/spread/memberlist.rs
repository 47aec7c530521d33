//! Gossip as in memberlist, on which the figures of the Lifeguard paper rest. Feature
//! `calibration`.
//!
//! Two rules stay ours: a failure that contradicts a newer contact is verified, and a refuted
//! failure takes a new generation.

use std::time::Duration;

use headcount_state::MemberId;
use headcount_wire::Body;
use rand::RngExt;

use crate::shared::context::Context;
use crate::shared::outbox::Outgoing;
use crate::spread::Spread;
use crate::timers::Timer;

/// memberlist gossips to dead members for 30 s (its `GossipToTheDeadTime` on a LAN).
const GOSSIP_TO_DEAD_PERIODS: u32 = 30;

impl Spread {
    /// Starts memberlist's gossip clock at a random point of its interval.
    pub(crate) fn begin_gossip_clock(&mut self, cx: &mut Context<'_>) {
        let offset = cx.config.gossip_interval.mul_f64(cx.rng.random::<f64>());
        self.gossip_clock = cx.now + offset;
    }

    /// Schedules a gossip round for the next tick of the gossip clock.
    pub(super) fn schedule_gossip_tick(&mut self, cx: &mut Context<'_>) {
        let interval = cx.config.gossip_interval;
        let elapsed = cx.now.since(self.gossip_clock).as_micros();
        let into = elapsed % interval.as_micros().max(1);
        let tick = cx.now + interval.saturating_sub(Duration::from_micros(into as u64));
        cx.timers.set(Timer::Gossip, Some(tick));
    }

    /// A gossip round as in memberlist: members that failed lately take the places of live ones,
    /// each as likely as any other.
    pub(super) fn gossip_as_memberlist(&mut self, cx: &mut Context<'_>) {
        let silent = !cx.table.is_member() && !cx.leaving;
        if cx.peers.is_empty() || silent || self.dissemination.is_empty() {
            return;
        }
        let mut targets: Vec<MemberId> = Vec::with_capacity(cx.config.gossip_fanout);
        cx.peers.gossip_targets(cx.rng, cx.config.gossip_fanout, &mut targets);
        let dead = cx.lost.since(cx.now - cx.config.period * GOSSIP_TO_DEAD_PERIODS);
        for target in targets {
            let point = cx.rng.random_range(0..cx.peers.len() + dead.len());
            let target = dead.get(point).copied().unwrap_or(target);
            if let Some(address) = cx.table.address(target) {
                let gossip = Body::Gossip { table: None };
                cx.send(Outgoing::new(address, Some(target), gossip));
            }
        }
        self.schedule_gossip_tick(cx);
    }
}
