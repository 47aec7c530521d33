//! Bad links: when they are tested, marked and reported.

use std::sync::Arc;

use headcount_state::{Attributes, AttributesVersion, Life};

use super::*;
use crate::detector::links::is_behind_full_queue;
use crate::shared::fixture::{after, attributes, congest};

fn start_link_test(cluster: &mut Cluster) {
    cluster.detect(|detector, cx| detector.start_link_test(cx, id(SUBJECT), life(SUBJECT)));
}

/// Measures the link to the subject, and then follows it for this many periods.
fn measured(acks: fn(&Ping) -> bool, periods: u32) -> Cluster {
    let mut cluster = Cluster { acks, ..Cluster::new(9) };
    cluster.detect(|detector, cx| detector.measure(cx, id(SUBJECT), life(SUBJECT), None));
    for period in 1..=periods {
        cluster.run_until(START + period * SEC);
        cluster.detect(FailureDetector::follow_reach);
    }
    cluster
}

#[test]
fn link_tests_are_thirty_periods_apart_however_often_they_are_wanted() {
    let mut cluster =
        Cluster { acks: |_| true, opinion: opinion(Finding::Vouch, false), ..Cluster::new(9) };
    let starts = (0..70).filter(|period| {
        cluster.run_until(START + *period * SEC);
        start_link_test(&mut cluster);
        cluster.asked.drain(..).count() > 0
    });
    assert_eq!(starts.collect::<Vec<u32>>(), [0, 30, 60]);
}

#[test]
fn a_node_that_loses_a_fifth_of_its_pings_to_others_starts_no_link_test() {
    for (lost_of_ten, tests) in [(1, 1), (2, 0)] {
        let mut cluster = Cluster::new(9);
        (0..10).for_each(|ping| cluster.detector.own.record_ping(id(2), ping >= lost_of_ten));
        start_link_test(&mut cluster);
        assert_eq!(cluster.shared.stats.link_tests, tests);
    }
}

#[test]
fn a_link_test_has_at_most_33_voters() {
    for (members, voters) in [(33, 32), (34, 33), (35, 33)] {
        let mut cluster = Cluster::new(members);
        start_link_test(&mut cluster);
        cluster.run_until(START + 20 * SEC);
        assert_eq!(cluster.asked.len() + 1, voters, "{members} members");
    }
}

#[test]
fn a_bad_link_stays_reported_across_measurements_until_five_pings_are_answered() {
    // The measurements begin at 0, 30 and 60 s. The first gets four acks, and the second none.
    let cluster = measured(|ping| !(after(2_000)..after(60_000)).contains(&ping.sent), 70);
    let expected = [
        // The first lost ping has the detection time, because a stalled member answers late.
        (after(7_000), Conclusion::Unreachable(id(SUBJECT))),
        (after(22_000), Conclusion::Report(vec![id(SUBJECT)])),
        (after(62_000), Conclusion::Reachable(id(SUBJECT))),
        (after(62_000), Conclusion::Report(vec![])),
    ];
    assert_eq!(cluster.conclusions, expected);
}

#[test]
fn five_scattered_acks_end_the_mark_of_a_lossy_link_unless_the_loss_was_heavy() {
    fn is_lucky(ping: &Ping) -> bool {
        (30..35).any(|second| ping.sent == START + second * SEC)
    }
    let after_three_acks = measured(|ping| ping.sent < after(1_500) || is_lucky(ping), 45);
    let after_four_acks = measured(|ping| ping.sent < after(2_000) || is_lucky(ping), 45);
    assert!(after_three_acks.detector.is_unreachable(id(SUBJECT)));
    assert!(!after_four_acks.detector.is_unreachable(id(SUBJECT)));
}

#[test]
fn an_unreachable_member_is_reachable_after_its_restart_but_not_after_a_refutation() {
    let restarted = Life { generation: 2, ..life(20) };
    for (life, is_unreachable) in [(life(SUBJECT), true), (restarted, false)] {
        let mut cluster = measured(|_| false, 6);
        let version = Version::new(life, 1, Status::Alive);
        let update = Update::claim(Claim { version, ..claim(SUBJECT, Status::Alive) });
        let attributes =
            Attributes { version: AttributesVersion::new(life, 1), ..attributes(SUBJECT, 1) };
        cluster.hear_claim(&Update { attributes: Some(Arc::new(attributes)), ..update });
        assert_eq!(cluster.detector.is_unreachable(id(SUBJECT)), is_unreachable);
    }
}

#[test]
fn a_measurement_sends_ten_pings_half_a_period_apart_and_gives_the_last_one_a_period() {
    let cluster = measured(|_| false, 6);
    assert_eq!(
        cluster.conclusions,
        [(after(9 * 500 + 1_000), Conclusion::Unreachable(id(SUBJECT)))]
    );
}

#[test]
fn congestion_explains_a_bad_link_only_if_a_fifth_of_the_pings_to_others_are_lost() {
    for (is_congested, lost_of_ten, explains) in
        [(true, 1, false), (true, 2, true), (false, 2, false)]
    {
        let mut cluster = Cluster::new(9);
        if is_congested {
            congest(&mut cluster.shared);
        }
        (0..10).for_each(|ping| cluster.detector.own.record_ping(id(2), ping >= lost_of_ten));
        let cx = cluster.shared.at(after(5_000));
        assert_eq!(is_behind_full_queue(&cx, &cluster.detector.own, id(SUBJECT)), explains);
    }
}

#[test]
fn late_acks_through_a_tunnel_count_only_if_no_datagram_passes() {
    for (late, by_datagram, is_unreachable) in [(5, 0, false), (4, 0, true), (5, 1, true)] {
        let mut cluster = measured(|_| false, 5);
        for ping in 0..late + by_datagram {
            let is_late = ping < late;
            let (links, mut base) = cluster.detector.lend_links();
            links.measurement_acked(&mut base, id(SUBJECT), after(ping * 500), is_late, is_late);
        }
        cluster.run_until(after(10_000));
        assert_eq!(
            cluster.detector.is_unreachable(id(SUBJECT)),
            is_unreachable,
            "{late} late acks"
        );
    }
}

#[test]
fn a_link_that_heals_during_a_measurement_is_measured_again_although_the_last_ping_is_lost() {
    let cluster = measured(|ping| ping.sent >= after(3_000) && ping.sent != after(4_500), 9);
    assert_eq!(
        cluster.conclusions.last(),
        Some(&(after(7_500), Conclusion::Reachable(id(SUBJECT))))
    );
}

#[test]
fn a_cut_link_to_an_unobserved_member_is_tried_after_a_vouch() {
    let mut cluster = measured(|ping| ping.sent >= after(6_000), 6);
    cluster.detector.watch.subjects.clear();
    cluster.detector.records.vouched(id(SUBJECT));
    cluster.detect(|detector, cx| detector.follow_silences(cx, 6));
    cluster.run_until(after(7_000));
    assert!(cluster.detector.records.link(id(SUBJECT)).acked.is_some());
}
