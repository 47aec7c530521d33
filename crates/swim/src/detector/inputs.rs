//! What the engine tells the detector, besides acks, queries and timers.

use std::time::Duration;

use headcount_state::{MemberId, Reason, Time, Version};
use headcount_wire::{Heartbeat, Hello};

use crate::detector::records::link::DatagramPath;
use crate::detector::{Conclusion, FailureDetector};
use crate::lifecycle::LifeCycle;
use crate::shared::context::Context;

impl FailureDetector {
    /// A frame has arrived. The context still has the silence before it.
    pub(crate) fn silence_ends(&mut self, cx: &mut Context<'_>) {
        let silence = cx.now.since(cx.last_heard);
        if silence > cx.config.period * 2 {
            self.rejoin.hears_again(cx.now);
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
        let record = self.records.known_mut(heartbeat.sender.id).filter(|_| is_member);
        if record.is_some_and(|record| record.link.heard(cx.now)) {
            // The new firewall may cover the other ports too.
            self.records.iter_mut().for_each(|(_, record)| record.link.port.require_answer());
            self.watch.streams_checked = None;
        }
    }

    /// A live member has another address. What this node found at the old one says nothing about
    /// the new one.
    pub(crate) fn member_moved(&mut self, now: Time, id: MemberId) {
        if self.verifying(id).is_some() {
            self.conclude(Conclusion::Dismissed(id));
        }
        let (links, mut base) = self.lend_links();
        links.member_moved(now, &mut base, id);
        self.queries.forget(id);
        self.link_tests.forget(id);
    }

    /// The heartbeat came in a datagram.
    pub(crate) fn datagram_heard(&mut self, now: Time, sender: MemberId) {
        if let Some(record) = self.records.known_mut(sender) {
            record.link.datagram = Some(now);
        }
    }

    /// Once per period. The peers to which datagrams have begun or ceased to pass.
    pub(crate) fn changed_datagrams(&mut self, lately: Time) -> Vec<(MemberId, DatagramPath)> {
        self.records.changed_datagrams(lately)
    }

    /// Once per period.
    pub(crate) fn expire_loss_scores(&mut self, cx: &Context<'_>) {
        self.records.expire_loss_scores(cx.now, cx.config);
    }

    /// The sender of this hello joins through this node, or this node through it. It may crash
    /// before its stream port is checked.
    pub(crate) fn joined_with(&mut self, cx: &Context<'_>, hello: &Hello) {
        let Some(peer) = hello.own.as_ref().map(|own| own.claim) else { return };
        if cx.has_observers() && cx.table.live_life(peer.id) == Some(peer.life()) {
            self.records.entry(peer.id).link.port.joined();
        }
    }

    pub(crate) fn advance_clock(&mut self, now: Time, by: Duration) {
        self.watch.clock.advance(now, by);
    }

    /// A ping of another part of the engine has had its time.
    pub(crate) fn expect_answer(&mut self, cx: &Context<'_>, id: MemberId) {
        self.base().expect_answer(cx, id);
    }

    /// A ping has reached this process.
    pub(crate) fn pinged(&mut self, now: Time) {
        self.rejoin.reached(now);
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
        self.own.refutation = Some(now);
        self.local_health.worsen();
    }

    /// The table has taken [`Conclusion::BackOff`].
    pub(crate) fn begin_backoff(&mut self, cx: &mut Context<'_>, reason: Reason, wait: Duration) {
        self.stop_judging(cx);
        self.rejoin.begin_backoff(cx.now, reason, wait);
    }

    pub(crate) fn end_backoff(&mut self) {
        self.rejoin.end_backoff();
    }
}
