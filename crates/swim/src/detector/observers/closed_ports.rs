//! The verdict on a process whose will has ended.
//!
//! Silence never convicts here, because a proxy also ends streams in order, and the process behind it may be paused or
//! have a bad link. Nor does a refused stream alone, which is what a restarting proxy gives. The host must refuse
//! datagrams too. That takes no timeout, so it is as certain on a busy machine as on an idle one.
//!
//! For the same reason, a node that keeps the will of a member objects when that member is to be failed early for a
//! refused stream alone. A firewall that reloads, or a proxy in front of a paused process, looks the same.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use headcount_state::{Life, MemberId, Reason, Status, Time, Update};

use super::investigation::evidence;
use crate::detector::FailureDetector;
use crate::ground::context::Context;
use crate::ground::pings::Purpose;
use crate::lifecycle::{LifeCycle, MemberChange};

/// The members whose wills this node has kept within the last detection time, and when that time ends.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptWills(BTreeMap<MemberId, Time>);

impl KeptWills {
    /// Whether this node would have seen the process end: its will is open, or its host has not refused a datagram.
    pub(crate) fn disputes_refusal(&self, now: Time, id: MemberId) -> bool {
        self.0.get(&id).is_some_and(|until| now < *until)
    }
}

impl LifeCycle for KeptWills {
    fn forget(&mut self, id: MemberId) {
        self.0.remove(&id);
    }

    fn member_changed(&mut self, change: &MemberChange) {
        if change.is_new_process() {
            self.forget(change.id);
        }
    }
}

impl FailureDetector {
    /// Once per period: this node keeps the wills of these members.
    pub(crate) fn wills_kept(&mut self, now: Time, members: impl Iterator<Item = MemberId>) {
        self.kept_wills.0.retain(|_, until| now < *until);
        self.kept_wills.0.extend(members.map(|id| (id, now + self.timing.detection_time)));
    }

    /// This node keeps the will of a member. A refusal counts only if the port has answered before.
    pub(crate) fn will_taken(&mut self, cx: &mut Context<'_>, id: MemberId) {
        self.wills_kept(cx.now, std::iter::once(id));
        let Some(record) = cx.table.get(id) else { return };
        let listener = (record.claim.life().instance, record.attributes.address);
        if !self.links.get(id).port.is_open(listener)
            && self.links.may_greet(cx.now, id, self.timing.period)
        {
            self.ping_by_stream(cx, id, Purpose::Greet);
        }
    }

    /// The stream of a will has ended in order. An ack ends the knocks. A lost ping opens no investigation: a proxy
    /// ends many streams at once, and on a lossy network each further investigation is a chance to be wrong.
    pub(crate) fn will_ended(&mut self, cx: &mut Context<'_>, id: MemberId) {
        self.ping_subject(cx, id, Purpose::Evidence);
    }

    /// Both ports have refused since. Returns the claim of the failure, unless this node is in doubt.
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
        if !is_same || self.links.get(id).needed_stream() {
            return None;
        }
        self.kept_wills.forget(id);
        if self.accusations_suppressed(cx) || self.may_have_been_cut_off(cx, id) {
            return None;
        }
        self.links.port_mut(id).refused(cx.now, (life.instance, address), false);
        let link = self.links.get(id);
        link.refuses().then(|| Update {
            accuser: Some(cx.own.id),
            evidence: Some(evidence(cx, Reason::Refused, link.acked.unwrap_or(record.since), &[])),
            ..Update::claim(record.claim.with_status(Status::Failed))
        })
    }

    /// Whether a failure must be verified in spite of its proof: it is old, or the process was heard later.
    pub(crate) fn doubts_proof(&self, cx: &Context<'_>, update: &Update) -> bool {
        let (made, heard) = (cx.now - update.age, cx.heartbeats.get(update.claim.id));
        update.age > cx.config.check_age || heard.is_some_and(|heartbeat| heartbeat.at > made)
    }
}
