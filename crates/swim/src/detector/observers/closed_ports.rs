//! The verdict on a process whose will has ended.
//!
//! Silence never convicts here, because a proxy also ends streams in order, and the process behind
//! it may be paused or have a bad link. Nor does a refused stream alone, which is what a restarting
//! proxy gives. The host must refuse datagrams too. That takes no timeout, so it is as certain on a
//! busy machine as on an idle one.
//!
//! For the same reason, a node that keeps the will of a member objects when that member is to be
//! failed early for a refused stream alone. A firewall that reloads, or a proxy in front of a
//! paused process, looks the same.
//!
//! That objection lets a member survive a short firewall reload on its host. Without a will, two
//! members that see the refusal and can still communicate declare the member failed.
//!
//! A running process is still declared failed, until it refutes that, if:
//!
//! - its firewall rejects all packets for longer than the detection time;
//! - its host rejects TCP and it does not answer UDP, as in a firewall reload, while fast crash
//!   detection is inactive;
//! - a proxy closes its connections and refuses new ones, just after the firewall has begun to
//!   reject UDP.
//!
//! # Rules
//! - A watcher objects to a verdict from refusals alone.
//!   - Why: It would have seen the crash.
//!   - Test: `a_firewall_that_rejects_for_a_moment_fails_no_member_whose_will_is_kept`.
//!   - Note: `query.rs` and `lost_ping.rs` raise the objection.
//! - Only a watcher in normal condition uses a crash secret.
//!   - Why: Its evidence may otherwise be old.
//!   - Test: `a_watcher_that_stalled_during_a_port_probe_fails_no_member`.

use std::net::SocketAddr;

use headcount_state::{Life, MemberId, Reason, Status, Time, Update};

use crate::detector::FailureDetector;
use crate::detector::condition::Condition;
use crate::detector::records::investigation::evidence;
use crate::shared::context::Context;
use crate::shared::pings::{Observation, Purpose};

impl FailureDetector {
    /// Once per period: this node keeps the wills of these members.
    pub(crate) fn wills_kept(&mut self, now: Time, members: impl Iterator<Item = MemberId>) {
        for id in members {
            self.records.entry(id).will_until = now + self.timing.detection_time;
        }
    }

    /// This node keeps the will of a member. A refusal counts only if the port has answered before.
    pub(crate) fn will_taken(&mut self, cx: &mut Context<'_>, id: MemberId) {
        self.wills_kept(cx.now, std::iter::once(id));
        let link = &mut self.records.entry(id).link;
        if !link.port.is_open() && link.may_check_stream(cx.now, self.timing.period) {
            self.ping_by_stream(cx, id, Purpose::Observation(Observation::StreamCheck));
        }
    }

    /// The stream of a will has ended in order. An ack ends the port probe. A lost ping opens no
    /// investigation: a proxy ends many streams at once, and on a lossy network each further
    /// investigation is a chance to be wrong.
    pub(crate) fn will_ended(&mut self, cx: &mut Context<'_>, id: MemberId) {
        self.base().ping_subject(cx, id, Observation::Evidence);
    }

    /// Both ports have refused since. Returns the claim of the failure, unless this node's
    /// condition is not normal.
    pub(crate) fn ports_closed(
        &mut self,
        cx: &Context<'_>,
        id: MemberId,
        life: Life,
        address: SocketAddr,
    ) -> Option<Update> {
        let record = cx.table.get(id).filter(|record| record.is_live())?;
        let is_same = record.claim.life() == life && record.attributes.address == address;
        // A firewall that rejects all datagrams refuses those for a running process too.
        if !is_same || self.records.link(id).needed_stream() {
            return None;
        }

        self.records.entry(id).will_until = Time::ZERO;
        if !cx.table.is_member() || self.condition(cx) != Condition::Normal {
            return None;
        }

        let link = &mut self.records.entry(id).link;
        link.port.refused(cx.now, false);
        link.refuses().then(|| Update {
            accuser: Some(cx.own.id),
            evidence: Some(evidence(cx, Reason::Refused, link.acked.unwrap_or(record.since), &[])),
            ..Update::claim(record.claim.with_status(Status::Failed))
        })
    }

    /// Whether a failure must be verified in spite of its proof: it is old, or the process was
    /// heard later.
    pub(crate) fn proof_needs_verification(&self, cx: &Context<'_>, update: &Update) -> bool {
        let made = cx.now - update.age;
        let heard = cx.heartbeats.get(update.claim.id);
        update.age > cx.config.check_age || heard.is_some_and(|heartbeat| heartbeat.at > made)
    }
}
