//! Each verdict of the detector, without an engine: a table of members, their answers, and time.

mod links;
mod rejoining;
mod silences;
mod verdicts;

use std::time::Duration;

use headcount_state::{
    Change, Claim, Evidence, MemberId, Outcome, OwnAttributes, Reason, Status, Time, Trust, Update,
    Version, Witnesses,
};
use headcount_wire::{Body, Finding, Target};

use super::records::investigation::Opinion;
use super::{Conclusion, FailureDetector};
use crate::lifecycle::{LifeCycle, MemberChange};
use crate::shared::SharedState;
use crate::shared::context::Context;
use crate::shared::fixture::{START, claim, id, life, shared_state};
use crate::shared::outbox::Outgoing;
use crate::shared::pings::{Ack, Observation, Ping, Purpose, Via};

const SEC: Duration = Duration::from_secs(1);

/// The member whose fate is decided.
const SUBJECT: usize = 1;

/// The detector of member 0 in a small cluster, with everything that its context needs.
struct Cluster {
    now: Time,
    shared: SharedState,
    detector: FailureDetector,
    /// Whether the subject answers a ping.
    acks: fn(&Ping) -> bool,
    /// What the other members answer when they are asked about the subject.
    opinion: Opinion,
    /// The claims that the detector made.
    claims: Vec<(Time, Status, Option<Reason>)>,
    /// Its other conclusions.
    conclusions: Vec<(Time, Conclusion)>,
    /// The recipient of each query.
    asked: Vec<MemberId>,
}

fn opinion(finding: Finding, refused: bool) -> Opinion {
    Opinion { finding, last_ack_age: 60 * SEC, refused }
}

/// Another node's verdict on this incarnation of a member.
fn verdict(place: usize, incarnation: u32, reason: Reason) -> Update {
    let version = Version::new(life(place), incarnation, Status::Failed);
    let evidence = Evidence { reason, last_ack_age: 5 * SEC, witnesses: Witnesses::of([]) };
    let claim = Claim { version, ..claim(place, Status::Failed) };
    Update { evidence: Some(evidence), ..Update::claim(claim) }
}

impl Cluster {
    /// Nobody hears the subject any more, and the others confirm that.
    fn new(members: usize) -> Cluster {
        let shared = shared_state(members);
        Cluster {
            now: START,
            detector: FailureDetector::new(&shared.config, START),
            shared,
            acks: |_| false,
            opinion: opinion(Finding::Confirm, false),
            claims: Vec::new(),
            conclusions: Vec::new(),
            asked: Vec::new(),
        }
    }

    /// Lets the detector work, then applies its claims and answers what it sent.
    fn detect<R>(&mut self, work: impl FnOnce(&mut FailureDetector, &mut Context<'_>) -> R) -> R {
        self.shared.last_heard = self.now;
        let result = work(&mut self.detector, &mut self.shared.at(self.now));
        for conclusion in self.detector.take_conclusions() {
            if let Conclusion::Report(members) = &conclusion {
                let report = OwnAttributes::Unreachable(members.clone());
                self.shared.table.set_own(self.now, &report).expect("it fits");
            }
            if let Conclusion::Claim(update) = conclusion {
                let reason = update.evidence.map(|evidence| evidence.reason);
                self.claims.push((self.now, update.claim.status(), reason));
                self.hear_claim(&update);
            } else {
                self.conclusions.push((self.now, conclusion));
            }
        }
        for outgoing in self.shared.outbox.take() {
            self.answer(outgoing);
        }
        result
    }

    /// A claim changes the table.
    fn hear_claim(&mut self, update: &Update) {
        let merged = self.shared.table.merge(self.now, update, Trust::Accept);
        let Outcome::Changed(Change { id, kind }) = merged.outcome else { return };
        let change = MemberChange {
            now: self.now,
            id,
            kind,
            claim: update.claim,
            since: self.now,
            accuser: update.accuser,
            evidence: update.evidence,
            heard: None,
            live: self.shared.table.live_len(),
            detection_time: self.shared.config.detection_time,
            period_growth: Duration::ZERO,
        };
        self.detector.member_changed(&change);
        self.detect(|detector, cx| detector.follow_change(cx, &change));
    }

    fn answer(&mut self, outgoing: Outgoing) {
        let Some(from) = outgoing.peer else { return };
        match outgoing.body {
            Body::Ping { nonce, .. } => {
                let responder = Target::of(from, life(SUBJECT));
                let ack = Ack { nonce, responder, not_me: false, via: Via::Datagram(outgoing.to) };
                let ping = self.shared.pings.answered(&ack).expect("it was just sent");
                if (self.acks)(&ping) {
                    self.detect(|detector, cx| detector.ping_acked(cx, &ping, &ack));
                } else {
                    self.shared.pings.insert(nonce, ping);
                }
            }
            Body::Query { nonce, .. } => {
                self.asked.push(from);
                let opinion = self.opinion;
                self.detect(|detector, cx| detector.receive_opinion(cx, from, nonce, opinion));
            }
            _ => {}
        }
    }

    /// Handles everything that is due until then.
    fn run_until(&mut self, end: Time) {
        let due = |it: &Cluster| {
            let FailureDetector { records, link_tests, links, .. } = &it.detector;
            let parts: [&dyn LifeCycle; 4] = [&it.shared.pings, records, link_tests, links];
            parts.into_iter().filter_map(|part| part.due()).min()
        };
        while let Some(due) = due(self).filter(|due| *due <= end) {
            self.now = due.max(self.now);
            while let Some((nonce, ping)) = self.shared.pings.pop_late(self.now) {
                self.detect(|detector, cx| detector.ping_late(cx, nonce, &ping));
            }
            while self.detect(FailureDetector::next_inquiry_due) {}
            self.detect(FailureDetector::measurements_due);
            while self.detect(FailureDetector::next_link_test_due) {}
        }
        self.now = end;
    }

    /// The scheduled ping to the subject.
    fn ping_subject(&mut self) {
        self.detect(|detector, cx| {
            detector.base().ping_subject(cx, id(SUBJECT), Observation::Watch)
        });
    }

    fn verdicts(&self) -> Vec<(Status, Option<Reason>)> {
        self.claims.iter().map(|(_, status, reason)| (*status, *reason)).collect()
    }
}

#[test]
fn a_silent_member_is_suspected_after_half_the_detection_time_and_failed_after_all_of_it() {
    let mut cluster = Cluster::new(9);
    cluster.ping_subject();
    cluster.run_until(START + 10 * SEC);
    let [(suspected, Status::Suspect, silent), (failed, Status::Failed, reason)] =
        cluster.claims[..]
    else {
        panic!("{:?}", cluster.claims)
    };
    assert_eq!((silent, reason), (Some(Reason::Silent), Some(Reason::Silent)));
    // The silence counts from a period before the first lost ping.
    assert!(suspected >= START + 3 * SEC / 2 && suspected < START + 2 * SEC, "{suspected}");
    assert!(failed >= START + 4 * SEC && failed < START + 5 * SEC, "{failed}");
}

#[test]
fn a_member_is_not_accused_while_one_observer_vouches_for_it() {
    let mut cluster = Cluster::new(9);
    cluster.opinion = opinion(Finding::Vouch, false);
    cluster.ping_subject();
    cluster.run_until(START + 10 * SEC);
    assert_eq!(cluster.verdicts(), []);
    assert!(cluster.detector.local_health.score() > 0, "the fault is probably here");
}

#[test]
fn a_member_is_not_accused_if_nobody_answers_the_queries() {
    let mut cluster = Cluster::new(9);
    cluster.opinion = opinion(Finding::Abstain, false);
    cluster.ping_subject();
    cluster.run_until(START + 30 * SEC);
    assert_eq!(cluster.verdicts(), []);
}

#[test]
fn two_members_that_see_the_port_refuse_fail_it_at_once() {
    for (others_refused, expected) in
        [(true, vec![(Status::Failed, Some(Reason::Refused))]), (false, vec![])]
    {
        let mut cluster = Cluster::new(9);
        cluster.detector.records.entry(id(SUBJECT)).link.port.answered();
        cluster.opinion = opinion(Finding::Confirm, others_refused);
        cluster.detect(|detector, cx| {
            detector.ping_by_stream(cx, id(SUBJECT), Purpose::Observation(Observation::Evidence))
        });
        let nonce = cluster.shared.pings.nonces().next().expect("the stream's ping");
        cluster.detect(|detector, cx| detector.stream_refused(cx, nonce));
        cluster.run_until(START + SEC);
        assert_eq!(cluster.verdicts(), expected);
    }
}

#[test]
fn a_member_behind_a_bad_link_is_failed_only_if_most_measure_it_as_bad() {
    for (finding, expected) in
        [(Finding::Confirm, vec![(Status::Failed, Some(Reason::Link))]), (Finding::Vouch, vec![])]
    {
        let mut cluster = Cluster::new(9);
        cluster.opinion = opinion(finding, false);
        cluster.detect(|detector, cx| detector.start_link_test(cx, id(SUBJECT), life(SUBJECT)));
        cluster.run_until(START + 20 * SEC);
        assert_eq!(cluster.verdicts(), expected, "{finding:?}");
    }
}

#[test]
fn a_member_is_failed_if_another_process_answers_in_its_place_unless_it_has_moved_or_is_vouched_for()
 {
    for (moves, finding) in
        [(false, Finding::Confirm), (true, Finding::Confirm), (false, Finding::Vouch)]
    {
        let mut cluster = Cluster::new(9);
        cluster.opinion = opinion(finding, false);
        cluster.ping_subject();
        let nonce = cluster.shared.pings.nonces().next().expect("the ping");
        let ping = cluster.shared.pings.take(nonce).expect("it is pending");
        cluster.detect(|detector, cx| detector.replaced(cx, &ping));
        if moves {
            cluster.detector.member_moved(START, id(SUBJECT));
        }
        cluster.run_until(START + SEC);
        let fails = !moves && finding == Finding::Confirm;
        assert_eq!(cluster.verdicts(), if fails { vec![(Status::Failed, None)] } else { vec![] });
    }
}

#[test]
fn an_observer_backs_up_the_verdict_of_an_accuser_that_dies() {
    let mut cluster = Cluster::new(9);
    let accuser = Some(id(2));
    cluster.hear_claim(&Update { accuser, ..Update::claim(claim(SUBJECT, Status::Suspect)) });
    cluster.run_until(START + 5 * SEC);
    assert_eq!(cluster.verdicts(), [], "the accuser is given its time");
    cluster.run_until(START + 15 * SEC);
    assert_eq!(cluster.verdicts(), [(Status::Failed, Some(Reason::Silent))]);
}

#[test]
fn an_ack_ends_the_investigation() {
    let mut cluster = Cluster::new(9);
    cluster.ping_subject();
    cluster.run_until(START + SEC);
    assert!(cluster.detector.records.get(id(SUBJECT)).has_inquiry());
    cluster.acks = |_| true;
    cluster.ping_subject();
    assert!(!cluster.detector.records.get(id(SUBJECT)).has_inquiry());
    cluster.run_until(START + 20 * SEC);
    assert_eq!(cluster.verdicts(), []);
}

#[test]
fn a_displaced_process_counts_as_silent_and_not_as_replaced() {
    let mut cluster = Cluster::new(9);
    cluster.ping_subject();
    let nonce = cluster.shared.pings.nonces().next().expect("the ping");
    let ping = cluster.shared.pings.take(nonce).expect("it is pending");
    let via = Via::Datagram(ping.address);
    let ack = Ack { nonce, responder: ping.target(), not_me: true, via };
    cluster.detect(|detector, cx| detector.ping_acked(cx, &ping, &ack));
    cluster.run_until(START + SEC);
    assert_eq!(cluster.verdicts(), []);
    cluster.run_until(START + 10 * SEC);
    assert_eq!(cluster.verdicts().last(), Some(&(Status::Failed, Some(Reason::Silent))));
}
