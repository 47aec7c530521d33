//! What follows a lost ping, from the first silence to the verdict. The functions stand in that order.
//!
//! ```text
//!   silent ── port tried ──> 3 observers asked ──> the rest ──> (deputies) ──> judged
//!      one vouches                          dropped, and this node doubts itself
//!      no observer answers                  asked again a period later, also over streams
//!      two saw the port refuse              failed: refused, unless a member that keeps its will objects
//!      only this node saw it, and is alone  failed: refused, after the detection time
//!      before half the detection time       private, judged again then
//!      after it                             suspect, gossiped
//!      at its end, all are asked once more  nobody vouches, one confirms ──> failed: silent
//!   another process at its address ── half a period, for news of where the member is ──> failed
//!   suspected by another observer ── backup, a little after the deadline ──> all asked, as above
//! ```
//! An ack of the member ends its investigation at any time. The rules stand beside this file: `round.rs`
//! says who is asked and for how long, `query.rs` what they answer, `self_check.rs` when this node
//! distrusts itself. An investigation may never find a witness: `silence.rs` bounds that wait.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{Claim, Life, MemberId, Reason, Status, Time};

use super::investigation::{Investigation, Stage, evidence};
use super::self_check::Outcome;
use super::timing::{
    CONFIRMED_FOR_LINK_TEST, DATAGRAMS_LOST, LOSS_DOUBTFUL, PINGS_AFTER_REFUSAL, REACH,
};
use crate::config::OBSERVERS;
use crate::detector::FailureDetector;
use crate::detector::links::Answer;
use crate::ground::context::Context;
use crate::ground::pings::{Ping, Purpose, Via};

impl FailureDetector {
    /// Step 1. A ping has had its time. Only a scheduled one leads further: the others serve a case that is open.
    pub(crate) fn observation_late(&mut self, cx: &mut Context<'_>, ping: &Ping) {
        if ping.by_stream {
            return;
        }
        cx.stats.probes_failed += 1;
        self.links.unanswered(ping.id);
        if ping.purpose == Purpose::Backoff {
            self.backoff.record(cx.now, false);
        }
        let needs_answer = match ping.purpose {
            Purpose::Sign | Purpose::Recheck => true,
            // A link that carries streams is not bad. After a stream's ack, the other pings use a tunnel.
            Purpose::LinkTest => self.link_tests.begins_badly(ping.id),
            _ => false,
        };
        if needs_answer {
            self.try_port(cx, ping.id, Purpose::Evidence);
        }
        if matches!(ping.purpose, Purpose::Watch | Purpose::Again(_)) {
            let Ping { id, life, sent, .. } = *ping;
            if self.links.get(id).acked.is_none() && self.never_answered(cx, id, life, sent) {
                return;
            }
            self.self_check.record(cx.now, id, Outcome::Lost);
            self.subject_silent(cx, ping);
        }
    }

    /// Step 2. The port of the member is tried, since a stream may pass where datagrams do not.
    fn subject_silent(&mut self, cx: &mut Context<'_>, ping: &Ping) {
        let Ping { id, life, sent, .. } = *ping;
        if cx.table.live_life(id) != Some(life) || !cx.table.is_member() {
            return;
        }
        let lossy = self.self_check.loss_to_others(id) > LOSS_DOUBTFUL;
        let silent_since = match ping.purpose {
            Purpose::Again(first) => first,
            // This node loses pings to others, too: one lost ping says little.
            _ if lossy && !self.investigations.contains(id) => {
                return self.ping_subject(cx, id, Purpose::Again(sent));
            }
            _ => sent,
        };
        // Even while accusations are suppressed: if all others are gone, only their ports can tell.
        self.try_port(cx, id, Purpose::Evidence);
        if !self.accusations_suppressed(cx) {
            self.investigate(cx, id, life, silent_since);
        }
    }

    /// Step 3. The port may refuse the stream, now or at any later step. `port.rs` says whether that is evidence.
    pub(crate) fn stream_refused(&mut self, cx: &mut Context<'_>, nonce: u32) {
        let Some(ping) = cx.pings.take(nonce) else { return };
        let Ping { id, life, address, sent, .. } = ping;
        if ping.purpose == Purpose::NameConflict {
            return self.name_owner_refused();
        }
        if cx.table.live_life(id) != Some(life) {
            return;
        }
        let asked = ping.purpose == Purpose::Query;
        let reported = asked || self.verifications.claims_refusal(id);
        let was_closed = self.links.get(id).refuses();
        self.links.port_mut(id).refused(cx.now, (life.instance, address), reported);
        if !self.links.get(id).refuses() {
            return;
        }
        self.verifications.refused(id);
        // Another member leads this case. If all that it asks asked the others, there would be a storm.
        if asked || self.verifications.contains(id) {
            return;
        }
        if !was_closed || !self.investigations.contains(id) {
            (0..PINGS_AFTER_REFUSAL).for_each(|_| self.ping_hastily(cx, id, Purpose::Evidence));
        }
        self.investigate(cx, id, life, sent);
        // Other processes may be gone too, which their ports tell soon.
        let alarmed = self.watch.alarm_until >= cx.now;
        self.watch.alarm_until = cx.now + self.timing.alarm();
        if !alarmed {
            let around = cx.table.live_after(cx.table.own_id()).take(OBSERVERS * 2).collect();
            self.ping_also(cx, around);
        }
    }

    /// Step 4. An investigation opens. The lost ping was sent at `silent_since`.
    pub(crate) fn investigate(
        &mut self,
        cx: &mut Context<'_>,
        subject: MemberId,
        life: Life,
        silent_since: Time,
    ) {
        if self.investigations.contains(subject) {
            return;
        }
        // The member is suspected, but this node's backup was dropped.
        if self.suspicions.contains(subject)
            && let Some(claim) = cx.table.get(subject).map(|record| record.claim)
        {
            return self.back_up(cx, claim);
        }
        // Another observer investigates already. If that one dies or gets no answers, this node asks later.
        // A refused port is evidence that the other observer may not have.
        let timing = self.timing;
        let refuses = self.links.get(subject).refuses();
        let is_overdue = self.silences.is_silent_since(subject, cx.now - timing.detection_time);
        if !refuses && !is_overdue && self.queries.asked_since(subject, cx.now - timing.private()) {
            return;
        }
        let lost = match self.queries.silent_since(subject) {
            Some(asked) if asked > cx.now - timing.detection_time => silent_since.min(asked),
            _ => silent_since,
        };
        let (floor, due) = (lost - timing.period, cx.now + timing.refusal());
        let mut investigation = Investigation::new(life, silent_since, floor, Stage::Port);
        if !cx.ring().is_near(subject, REACH, cx.table.own_id()) {
            investigation.patience = timing.period;
        }
        self.investigations.open(subject, investigation, due);
        cx.stats.investigations += 1;
    }

    /// Takes the next step of one investigation that is due. False if none is.
    pub(crate) fn next_investigation_due(&mut self, cx: &mut Context<'_>) -> bool {
        let Some((subject, mut open)) = self.investigations.pop_due(cx.now) else {
            return false;
        };
        if cx.table.live_life(subject) == Some(open.life) && cx.table.is_member() {
            let acked = self.links.get(subject).acked.unwrap_or(Time::ZERO);
            open.last_ack = open.last_ack.max(acked.min(open.silent_since));
            if let Some(due) = self.step(cx, subject, &mut open) {
                self.investigations.open(subject, open, due);
            }
        }
        true
    }

    /// Step 5. Others are asked, in widening circles. Returns when the next step is due, or `None` at the end.
    fn step(
        &mut self,
        cx: &mut Context<'_>,
        subject: MemberId,
        open: &mut Investigation,
    ) -> Option<Time> {
        match open.stage {
            Stage::Port | Stage::Private => Some(self.ask(cx, subject, open, Stage::First)),
            Stage::Suspected => Some(self.ask(cx, subject, open, Stage::Last)),
            Stage::Replaced(at) => {
                if cx.table.address(subject) == Some(at) {
                    self.accuse(cx, subject, open.life, Status::Failed, None);
                }
                None
            }
            // Usually one of the first few vouches, and the others are spared.
            Stage::First if open.round.vouched == 0 => {
                Some(self.ask(cx, subject, open, Stage::Rest))
            }
            // All observers may have died with the subject.
            Stage::Rest if open.round.vouched == 0 && open.round.answered == 0 => {
                Some(self.ask(cx, subject, open, Stage::Deputies))
            }
            _ => self.judge(cx, subject, open),
        }
    }

    /// Step 6. The answers of a round are judged.
    fn judge(
        &mut self,
        cx: &mut Context<'_>,
        subject: MemberId,
        open: &mut Investigation,
    ) -> Option<Time> {
        let timing = self.timing;
        if open.round.vouched > 0 {
            self.acquit(cx, subject, open);
            return None;
        }
        if !open.silent {
            // Other processes may be gone with it, its observers among them.
            self.watch.alarm_until = cx.now + timing.alarm();
        }
        open.silent = true;
        let nobody_answered = open.round.answered == 0;
        let is_pair = cx.table.live_len() <= 2;

        // A closed port need not wait for the detection time.
        if let Some(closed) = self.links.get(subject).port.closed_since() {
            // The pings after the refusal get their time.
            let pinged = closed + self.hasty_time(subject);
            if cx.now < pinged {
                return Some(pinged);
            }
            // While other members are heard, one of them must see the refusal too.
            let hears_nobody = cx.last_heard <= closed.max(cx.now - timing.silence());
            let alone = nobody_answered && (hears_nobody || is_pair);
            let is_silent = self.links.get(subject).is_silent();
            open.refusal_disputed |= self.kept_wills.disputes_refusal(cx.now, subject);
            let is_witnessed = open.round.refused > 0 && !open.refusal_disputed;
            // If all firewalls reject for a moment, each node is alone with refusing ports.
            let lasting = closed + timing.detection_time;
            if is_silent && (is_witnessed || (alone && cx.now >= lasting)) {
                self.convict(cx, subject, open, Reason::Refused);
                return None;
            }
            if is_silent && alone {
                open.stage = Stage::Private;
                return Some(lasting.min(cx.now + timing.period));
            }
        }

        // Silence proves nothing while the fault may be here.
        if self.accusations_suppressed(cx) {
            // A suspicion that the cluster knows of is judged when this node is sound again.
            open.stage = Stage::Suspected;
            return self.suspicions.contains(subject).then_some(cx.now + timing.period);
        }
        if nobody_answered && !is_pair {
            self.local_health.worsen();
            open.by_tunnel = true;
            open.stage = if open.stage == Stage::Last { Stage::Suspected } else { Stage::Private };
            return Some(cx.now + timing.period);
        }
        self.judge_silence(cx, subject, open)
    }

    /// Step 7. If another member vouches, the subject lives. What remains is to find the bad link.
    fn acquit(&mut self, cx: &mut Context<'_>, subject: MemberId, open: &Investigation) {
        if open.round.confirmed.len() >= CONFIRMED_FOR_LINK_TEST {
            self.start_link_test(cx, subject, open.life);
        } else if !self.reach.is_unreachable(subject) {
            // The fault is probably here.
            self.local_health.worsen();
            self.silent_but_vouched_for(cx, subject);
        }
    }

    /// Step 8. Otherwise time decides: suspect after half of the detection time, failed after all of it.
    fn judge_silence(
        &mut self,
        cx: &mut Context<'_>,
        subject: MemberId,
        open: &mut Investigation,
    ) -> Option<Time> {
        let suspected = self.suspicions.since(subject);
        let deadline = self.deadline(cx, open, suspected);
        if open.stage == Stage::Last && cx.now >= deadline {
            let refuses = open.refusal_disputed && self.links.get(subject).refuses();
            self.convict(cx, subject, open, if refuses { Reason::Refused } else { Reason::Silent });
            return None;
        }
        let last_round = self.round_time(cx, subject, open);
        if open.stage == Stage::Last && deadline <= cx.now + last_round {
            // An answer moved the deadline a little. That is worth no new round.
            return Some(deadline);
        }
        // A brief pause ends before the cluster hears of it.
        let public = deadline - self.time_given(cx) / 2;
        if cx.now < public {
            open.stage = Stage::Private;
            return Some(public);
        }
        let evidence = evidence(cx, Reason::Silent, open.last_ack, &open.round.confirmed);
        self.accuse(cx, subject, open.life, Status::Suspect, Some(evidence));
        open.stage = Stage::Suspected;
        // The last round ends at the deadline, which a new suspicion may have moved.
        let deadline = self.deadline(cx, open, suspected.or(Some(cx.now)));
        Some((deadline - last_round).max(cx.now))
    }

    /// Step 9. The verdict. The engine gossips it, and `trust.rs` says whether others accept it at once.
    fn convict(
        &mut self,
        cx: &mut Context<'_>,
        subject: MemberId,
        open: &Investigation,
        reason: Reason,
    ) {
        // Without witnesses, others verify the verdict first.
        let alone = reason == Reason::Silent && self.may_have_been_cut_off(cx, subject);
        let confirmed = if alone { &[] } else { &open.round.confirmed[..] };
        let evidence = evidence(cx, reason, open.last_ack, confirmed);
        self.accuse(cx, subject, open.life, Status::Failed, Some(evidence));
    }

    /// The way out, at any step: the member answers.
    pub(crate) fn observation_acked(&mut self, cx: &mut Context<'_>, ping: &Ping, via: Via) {
        let Ping { id, sent, timeout, .. } = *ping;
        let (took, by_stream) = (cx.now.since(sent), via == Via::Stream);
        // The ack came through a tunnel, so the same ping was lost as a datagram. A late one was counted already.
        let is_tunneled = by_stream && !ping.by_stream;
        if is_tunneled && took <= timeout {
            self.links.unanswered(id);
        }
        self.links.answered(id, Answer { sent, took, timeout, by_stream });
        self.has_answered(cx, id);
        let lost = self.links.get(id).datagrams_lost_in_a_row();
        if by_stream {
            self.links.stream_answered(id, (ping.life.instance, ping.address));
            self.verifications.answered_by_stream(id);
        }
        if by_stream && lost > 0 {
            cx.routes.only_stream_answered(cx.now, id, lost);
        }
        match ping.purpose {
            Purpose::Watch | Purpose::Again(_) => {
                let outcome = if is_tunneled { Outcome::Tunneled } else { Outcome::Acked };
                self.self_check.record(cx.now, id, outcome);
                self.local_health.improve();
            }
            Purpose::LinkTest => self.measurement_acked(cx, id, by_stream, took > timeout),
            // A stream gets through a lossy link in the end. So a late answer counts only where UDP is blocked.
            Purpose::Backoff if is_tunneled && took > timeout && lost < DATAGRAMS_LOST => {}
            Purpose::Backoff => self.backoff.record(cx.now, true),
            _ => {}
        }
        if is_tunneled && ping.purpose == Purpose::Watch && lost < DATAGRAMS_LOST {
            // Blocked UDP is reported after several lost datagrams. A second ping per turn halves the time until then.
            self.ping_subject(cx, id, Purpose::Evidence);
        }
        self.investigations.answered(id, sent);
        self.vouch_for(cx, id, sent);
    }
}

/// Two other ways into an investigation. Both go on at step 5.
impl FailureDetector {
    /// Another member suspects a subject of this node. If that one reaches no verdict, this node
    /// will, a little after the deadline.
    pub(crate) fn back_up(&mut self, cx: &Context<'_>, claim: Claim) {
        if self.investigations.contains(claim.id) {
            return;
        }
        let own = cx.table.own_id();
        let observers = cx.ring().observers(claim.id, REACH, |_| false);
        let Some(rank) = observers.iter().position(|id| *id == own) else { return };
        let Some(record) = cx.table.get(claim.id) else { return };
        let FailureDetector { timing, .. } = self;
        let last_ack_age = record.evidence.map_or(Duration::ZERO, |it| it.last_ack_age);
        let deadline =
            record.since - last_ack_age.min(timing.detection_time) + timing.detection_time;
        let due = deadline.max(cx.now) + timing.floor() * (2 * (rank as u32 + 1));
        let (since, last_ack) = (record.since, record.since - last_ack_age);
        let backup = Investigation::new(claim.life(), since, last_ack, Stage::Suspected);
        self.investigations.open(claim.id, backup, due);
    }

    /// Another process answers at the address of a member. If the member has moved or restarted
    /// elsewhere, news of that arrives first and there is no failure.
    pub(crate) fn replaced(
        &mut self,
        cx: &Context<'_>,
        subject: MemberId,
        life: Life,
        at: SocketAddr,
    ) {
        let current = cx.table.live_life(subject) == Some(life);
        if !current || self.investigations.is_replaced(subject) {
            return;
        }
        let mut investigation = Investigation::new(life, cx.now, cx.now, Stage::Replaced(at));
        investigation.silent = true;
        self.investigations.close(subject);
        self.investigations.open(subject, investigation, cx.now + self.timing.replaced());
    }
}
