//! What delays or prevents a verdict: stalls of this node, verifications, and doubts about a crash.

use super::*;
use crate::shared::fixture::{address, after};

fn verify(cluster: &mut Cluster, incarnation: u32, reason: Reason) {
    cluster.detect(|detector, cx| detector.verify(cx, &verdict(SUBJECT, incarnation, reason)));
}

fn stall(cluster: &mut Cluster, span: Duration) {
    cluster.now += span;
    cluster.detect(|detector, cx| detector.quarantine(cx, span));
}

/// When the subject is declared failed, if that happens within a minute.
fn failure_time(cluster: &mut Cluster) -> Option<Time> {
    cluster.run_until(START + 60 * SEC);
    cluster.claims.iter().find(|(_, status, _)| *status == Status::Failed).map(|(at, ..)| *at)
}

/// Whether this node, as a watcher, declares the subject dead when both of its ports refuse.
fn proves_crash(cluster: &mut Cluster) -> bool {
    let (id, life, address) = (id(SUBJECT), life(SUBJECT), address(SUBJECT));
    cluster.detect(|detector, cx| detector.ports_closed(cx, id, life, address)).is_some()
}

#[test]
fn a_brief_stall_postpones_a_verdict_and_a_long_stall_drops_it() {
    for (span, failed) in [(5 * SEC, Some(after(8_200))), (6 * SEC, None)] {
        let mut cluster = Cluster::new(9);
        cluster.ping_subject();
        // The last round of questions has begun.
        cluster.run_until(after(3_000));
        stall(&mut cluster, span);
        assert_eq!(failure_time(&mut cluster), failed, "{span:?}");
    }
}

#[test]
fn a_brief_stall_postpones_a_verification() {
    let mut cluster = Cluster::new(9);
    verify(&mut cluster, 0, Reason::Silent);
    cluster.run_until(after(2_000));
    stall(&mut cluster, SEC);
    assert_eq!(failure_time(&mut cluster), Some(after(3_200)));
}

#[test]
fn a_node_that_keeps_stalling_finishes_a_verification() {
    let mut cluster = Cluster::new(9);
    verify(&mut cluster, 0, Reason::Silent);
    for _ in 0..8 {
        stall(&mut cluster, SEC);
        cluster.run_until(cluster.now + SEC / 10);
    }
    assert!(cluster.claims.iter().any(|(_, status, _)| *status == Status::Failed));
}

#[test]
fn a_long_stall_restarts_a_verification() {
    let mut cluster = Cluster::new(9);
    verify(&mut cluster, 0, Reason::Silent);
    // All three pings have been sent.
    cluster.run_until(after(2_000));
    stall(&mut cluster, 6 * SEC);
    assert_eq!(failure_time(&mut cluster), Some(after(8_000 + 2_200)));
}

#[test]
fn further_claims_do_not_prolong_a_verification_and_the_newest_is_accepted() {
    let mut cluster = Cluster::new(9);
    for (ms, incarnation) in [(0, 0), (1_000, 2), (2_000, 1)] {
        cluster.run_until(after(ms));
        verify(&mut cluster, incarnation, Reason::Silent);
    }
    assert_eq!(failure_time(&mut cluster), Some(after(2_200)));
    assert_eq!(cluster.shared.table.get(id(SUBJECT)).unwrap().claim.version.incarnation(), 2);
}

#[test]
fn only_five_acks_by_datagram_dismiss_a_verdict_on_a_link() {
    let (datagram, accepted) = (Via::Datagram(address(SUBJECT)), Some(after(4_700)));
    for (acks, via, failed) in
        [(5, datagram, None), (4, datagram, accepted), (5, Via::Stream, accepted)]
    {
        let mut cluster = Cluster::new(9);
        verify(&mut cluster, 0, Reason::Link);
        (0..acks).for_each(|_| cluster.detector.count_verifying_ack(id(SUBJECT), via));
        assert_eq!(failure_time(&mut cluster), failed, "{acks} by {via:?}");
    }
}

#[test]
fn among_four_members_a_second_crash_is_not_proven_for_three_detection_times() {
    for (members, ms, is_proven) in [(4, 14_999, false), (4, 15_000, true), (5, 0, true)] {
        let mut cluster = Cluster::new(members);
        cluster.detector.records.entry(id(SUBJECT)).link.port.answered();
        cluster.hear_claim(&verdict(2, 0, Reason::Refused));
        cluster.run_until(after(ms));
        assert_eq!(proves_crash(&mut cluster), is_proven, "{members} members, {ms} ms");
    }
}

#[test]
fn a_port_that_has_never_answered_proves_no_crash() {
    assert!(!proves_crash(&mut Cluster::new(9)));
}
