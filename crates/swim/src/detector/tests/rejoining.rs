//! Verdicts on this node itself: which count as outages, and which make it wait.

use super::*;
use crate::shared::fixture::after;

/// Returns whether this node withholds its refutation.
fn hear_own_failure(cluster: &mut Cluster, incarnation: u32, reason: Reason) -> bool {
    cluster
        .detect(|detector, cx| detector.withholds_refutation(cx, &verdict(0, incarnation, reason)))
}

fn hear_ack(cluster: &mut Cluster, at: Time) {
    cluster.run_until(at);
    cluster.detect(|detector, cx| detector.member_answered(cx, id(2)));
}

fn outages_after_verdict(cluster: &mut Cluster, at: Time, incarnation: u32) -> usize {
    cluster.run_until(at);
    hear_own_failure(cluster, incarnation, Reason::Silent);
    cluster.detector.rejoin.recent_outages(at)
}

/// This node loses all of its scheduled pings.
fn lossy_node() -> Cluster {
    let mut cluster = Cluster::new(9);
    (1..9).for_each(|place| cluster.detector.own.record_ping(id(place), false));
    cluster
}

#[test]
fn a_second_verdict_in_one_silence_is_an_outage_only_if_it_names_a_newer_version() {
    let mut cluster = Cluster::new(9);
    hear_ack(&mut cluster, START);
    assert_eq!(outages_after_verdict(&mut cluster, after(10_000), 0), 1);
    assert_eq!(outages_after_verdict(&mut cluster, after(20_000), 0), 1);
    assert_eq!(outages_after_verdict(&mut cluster, after(30_000), 1), 2);
}

#[test]
fn a_verdict_is_no_outage_if_the_silence_had_ended_before_the_suspicion() {
    let mut cluster = Cluster::new(9);
    [0, 10_000, 12_000].into_iter().for_each(|ms| hear_ack(&mut cluster, after(ms)));
    assert_eq!(outages_after_verdict(&mut cluster, after(12_000), 0), 0);
}

#[test]
fn a_verdict_is_no_outage_if_this_node_lost_a_member_during_the_same_silence() {
    let mut cluster = Cluster::new(9);
    hear_ack(&mut cluster, START);
    cluster.run_until(after(5_000));
    cluster.hear_claim(&verdict(SUBJECT, 0, Reason::Silent));
    assert_eq!(outages_after_verdict(&mut cluster, after(10_000), 0), 0);
    hear_ack(&mut cluster, after(10_000));
    assert_eq!(outages_after_verdict(&mut cluster, after(20_000), 1), 1, "the next silence");
}

#[test]
fn each_back_off_adds_ten_seconds_to_the_next_one_up_to_fifty() {
    let mut cluster = lossy_node();
    cluster.acks = |_| true;
    for expected_secs in [10, 20, 30, 40, 50, 50] {
        hear_own_failure(&mut cluster, 0, Reason::Link);
        let Some((_, Conclusion::BackOff { reason, wait, .. })) = cluster.conclusions.pop() else {
            panic!("no back-off")
        };
        assert_eq!(wait, expected_secs * SEC);
        cluster.detect(|detector, cx| detector.begin_backoff(cx, reason, wait));
        while !matches!(cluster.conclusions.pop(), Some((_, Conclusion::Rejoin))) {
            cluster.run_until(cluster.now + SEC);
            cluster.detect(FailureDetector::backoff_due);
        }
    }
}

#[test]
fn a_lossy_node_backs_off_only_for_its_link_and_also_after_refuting_the_suspicion() {
    let mut cluster = lossy_node();
    cluster.hear_claim(&Update::claim(claim(0, Status::Suspect)));
    assert!(!hear_own_failure(&mut cluster, 0, Reason::Silent));
    assert!(hear_own_failure(&mut cluster, 0, Reason::Link));
    let (claim, reason) = (verdict(0, 1, Reason::Link), Reason::Link);
    assert_eq!(
        cluster.conclusions,
        [(START, Conclusion::BackOff { claim, reason, wait: 10 * SEC })]
    );
}
