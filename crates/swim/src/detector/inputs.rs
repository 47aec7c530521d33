//! What the engine tells the detector, besides acks, queries and timers.

use std::time::Duration;

use headcount_state::{MemberId, Reason, Time, Version};
use headcount_wire::{Heartbeat, Hello};

use crate::detector::FailureDetector;
use crate::detector::links::DatagramPath;
use crate::ground::context::Context;

impl FailureDetector {
    /// A frame has arrived. The context still has the silence before it.
    pub(crate) fn silence_ends(&mut self, cx: &mut Context<'_>) {
        let silence = cx.now.since(cx.last_heard);
        if cx.has_observers() && self.is_deaf(cx.table.live_len(), silence) {
            self.quarantine(cx);
        }
        if silence > cx.config.period * 2 {
            self.inbound.hears_again(cx.now);
        }
        if cx.isolated {
            self.watch.clock.follow_anew();
        }
    }

    /// A heartbeat has arrived, from a live member or another process.
    pub(crate) fn heard(&mut self, cx: &Context<'_>, heartbeat: &Heartbeat, is_member: bool) {
        if let Some(reading) = heartbeat.clock.filter(|_| is_member || cx.peers.is_empty()) {
            self.watch.clock.hear(cx.now, heartbeat.sender.id, reading);
        }
        if is_member {
            self.links.heard(cx.now, heartbeat.sender.id);
        }
    }

    /// The heartbeat came in a datagram.
    pub(crate) fn datagram_heard(&mut self, now: Time, sender: MemberId) {
        self.links.datagram_heard(now, sender);
    }

    /// Once per period. The peers to which datagrams have begun or ceased to pass.
    pub(crate) fn changed_datagrams(&mut self, lately: Time) -> Vec<(MemberId, DatagramPath)> {
        self.links.changed_datagrams(lately)
    }

    /// The sender of this hello joins through this node, or this node through it. It may crash before
    /// it is greeted.
    pub(crate) fn joined_with(&mut self, cx: &Context<'_>, hello: &Hello) {
        let Some(peer) = hello.own.as_ref().map(|own| own.claim) else { return };
        if cx.has_observers()
            && cx.table.live_life(peer.id) == Some(peer.life())
            && let Some(address) = cx.table.peer_address(peer.id)
        {
            self.links.port_mut(peer.id).joined((peer.life().instance, address));
        }
    }

    /// A ping has reached this process.
    pub(crate) fn pinged(&mut self, now: Time) {
        self.inbound.reached(now);
    }

    /// The table has taken this node's own suspicion of a member.
    pub(crate) fn suspected_here(&mut self, id: MemberId) {
        self.suspicions.accused_here(id);
    }

    /// Another member shares a suspicion. Returns whether that shortens it.
    pub(crate) fn confirm_suspicion(
        &mut self,
        id: MemberId,
        version: Version,
        accuser: MemberId,
    ) -> bool {
        self.suspicions.confirm(id, version, accuser)
    }

    /// This node had to refute an accusation.
    pub(crate) fn refuted_accusation(&mut self, now: Time) {
        self.arrivals.record_refutation(now);
        self.local_health.worsen();
    }

    /// The table has taken [`Conclusion::BackOff`](super::Conclusion::BackOff).
    pub(crate) fn begin_backoff(&mut self, cx: &mut Context<'_>, reason: Reason, wait: Duration) {
        self.stop_judging(cx);
        self.backoff.begin(cx.now, reason, wait);
    }

    pub(crate) fn end_backoff(&mut self) {
        self.backoff.end();
    }
}
