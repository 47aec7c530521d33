//! When congestion is found, and what is withheld then.

use super::*;
use crate::shared::SharedState;
use crate::shared::fixture::{
    START, ack_ping, address, after, congest, id, send_ping, shared_state,
};

fn congested() -> SharedState {
    let mut shared = shared_state(3);
    congest(&mut shared);
    // Uses the free stream that the first, prompt ack has earned.
    shared.at(START).pay_for_stream(id(1));
    shared
}

/// Member 1 loses pings at 1 s. Then each of the peers answers pings after `took_ms`.
fn after_pings(lost: u64, peers: usize, answered: u64, took_ms: u64) -> SharedState {
    let mut shared = shared_state(1);
    for peer in 1..=peers {
        send_ping(&mut shared, peer, 0);
        ack_ping(&mut shared, peer, 0, 0);
    }
    (0..lost).for_each(|_| send_ping(&mut shared, 1, 1_000));
    for peer in 1..=peers {
        for ms in 2_000..2_000 + answered {
            send_ping(&mut shared, peer, ms);
        }
    }
    for peer in 1..=peers {
        for ms in 2_000..2_000 + answered {
            ack_ping(&mut shared, peer, ms, took_ms);
        }
    }
    shared
}

/// The next ping has the history examined.
fn examined(mut shared: SharedState, ms: u64) -> Congestion {
    send_ping(&mut shared, 99, ms);
    shared.congestion
}

/// Whether directed datagrams, gossip and streams are limited.
fn limits(shared: &mut SharedState, place: usize, ms: u64) -> [bool; 3] {
    [Traffic::Directed, Traffic::Spread, Traffic::Stream]
        .map(|it| shared.at(after(ms)).is_limited(id(place), it))
}

/// How many of 100 datagrams to member 1 are sent.
fn sent(cx: &mut Context<'_>, body: Body, bytes: usize) -> usize {
    let mut outgoing = Outgoing::new(address(1), Some(id(1)), body);
    let mut count = 0;
    while count < 100 && cx.admit_datagram(&mut outgoing) {
        cx.datagram_sent(&outgoing, bytes);
        count += 1;
    }
    count
}

#[test]
fn congestion_needs_slow_acks_and_at_least_as_many_lost_pings() {
    let is_found = |lost, answered, took_ms| {
        examined(after_pings(lost, 1, answered, took_ms), 4_000).until > START
    };
    assert!(is_found(3, 1, 400) && is_found(4, 4, 400));
    assert!(!is_found(2, 1, 400), "chance");
    assert!(!is_found(3, 4, 400), "under half are lost");
    assert!(!is_found(9, 1, 300), "loss without delay");
    assert!(!is_found(9, 0, 0), "a crash");
}

#[test]
fn a_ping_is_lost_only_if_it_is_overtaken_and_between_3_and_30_periods_old() {
    let is_found = |ms| examined(after_pings(3, 1, 1, 400), ms).until > START;
    assert_eq!([3_999, 4_000, 31_000, 31_001].map(is_found), [false, true, true, false]);
    let mut stalled = after_pings(0, 1, 1, 400);
    (2_500..2_509).for_each(|ms| send_ping(&mut stalled, 1, ms));
    assert_eq!(examined(stalled, 9_000).until, Time::ZERO);
}

#[test]
fn a_slow_ack_is_judged_after_a_quarter_period() {
    let is_found = |ms| examined(after_pings(3, 1, 1, 3_000), ms).until > START;
    assert_eq!([5_249, 5_250].map(is_found), [false, true]);
}

#[test]
fn a_prompt_ack_clears_only_the_earlier_pings_of_its_peer() {
    let mut shared = shared_state(1);
    for (peer, ms) in [(2, 0), (1, 1), (1, 2), (1, 3)] {
        send_ping(&mut shared, peer, ms);
    }
    ack_ping(&mut shared, 1, 2, 5);
    assert!(shared.congestion.history.iter().map(|ping| ping.nonce).eq([0, 3]));
}

#[test]
fn distance_is_learned_at_once_but_only_slowly_during_congestion() {
    let paths = [shared_state(1), congested()].map(|mut shared| {
        send_ping(&mut shared, 2, 6_000);
        ack_ping(&mut shared, 2, 6_000, 640);
        let path = shared.congestion.paths[&id(2)];
        (path.base.unwrap().as_millis(), path.is_slow)
    });
    assert_eq!(paths, [(640, false), (5, true)]);
}

#[test]
fn the_limit_for_a_prompt_answer_follows_the_base_latency_up_to_one_period_per_round_trip() {
    let limit_ms = |(base_ms, round_trips)| {
        let path = Path { base: Some(Duration::from_millis(base_ms)), ..Path::default() };
        path.prompt_within(round_trips, Duration::from_secs(1)).as_millis()
    };
    assert_eq!([(100, 1), (100, 2), (900, 1), (900, 2)].map(limit_ms), [500, 700, 1_000, 2_000]);
}

#[test]
fn the_limits_last_40_periods_and_end_with_a_leave() {
    let mut shared = congested();
    assert_eq!(limits(&mut shared, 1, 44_999), [true; 3]);
    assert_eq!(limits(&mut shared, 1, 45_000), [false; 3]);
    shared.leaving = true;
    assert_eq!(limits(&mut shared, 1, 5_000), [false; 3]);
}

#[test]
fn a_prompt_peer_is_limited_only_while_its_ack_is_overdue() {
    let mut shared = congested();
    send_ping(&mut shared, 2, 6_000);
    ack_ping(&mut shared, 2, 6_000, 1);
    assert_eq!(limits(&mut shared, 2, 8_000), [false; 3]);
    send_ping(&mut shared, 2, 8_000);
    shared.at(after(8_000)).pay_for_stream(id(2));
    assert_eq!(limits(&mut shared, 2, 9_000), [false, false, true]);
    assert_eq!(limits(&mut shared, 2, 9_001), [true; 3]);
}

#[test]
fn four_slow_peers_limit_gossip_to_peers_without_a_recent_ping() {
    for (peers, is_shared) in [(3, false), (4, true)] {
        let mut shared = after_pings(4, peers, 1, 400);
        send_ping(&mut shared, 8, 4_000);
        ack_ping(&mut shared, 8, 4_000, 1);
        assert_eq!(limits(&mut shared, 9, 5_000), [false, is_shared, true]);
        assert_eq!(limits(&mut shared, 8, 34_000), [false; 3]);
        assert_eq!(limits(&mut shared, 8, 34_001), [false, is_shared, false]);
    }
}

#[test]
fn each_kind_of_traffic_has_its_own_burst_and_refill() {
    let mut shared = congested();
    let counts = [5_000, 35_000].map(|ms| {
        let cx = &mut shared.at(after(ms));
        // These cost 2, 1 and 40 periods of refill.
        [
            sent(cx, Body::Nack { nonce: 1 }, 50),
            sent(cx, Body::Compare, 55),
            (0..3).filter(|_| cx.pay_for_stream(id(1))).count(),
        ]
    });
    assert_eq!(counts, [[31, 61, 2], [15, 30, 1]]);
    assert_eq!(shared.stats.congestion_withheld, 7);
    assert_eq!((0..99).filter(|_| shared.at(after(40_000)).pay_for_table(id(1), 55)).count(), 5);
}

#[test]
fn acks_vouches_and_keys_are_never_withheld_but_carry_no_gossip() {
    let mut shared = congested();
    let cx = &mut shared.at(after(5_000));
    let ack = Body::Ack { nonce: 1, responder: None, not_me: false };
    let vouch =
        Body::Opinion { nonce: 1, finding: Finding::Vouch, word: Duration::ZERO, refused: false };
    assert_eq!(
        [ack.clone(), vouch, Body::Store("keys".into())].map(|body| sent(cx, body, 50)),
        [100; 3]
    );
    let may_gossip = [(1, ack.clone()), (2, ack), (1, Body::Compare)].map(|(peer, body)| {
        let mut outgoing = Outgoing::new(address(peer), Some(id(peer)), body);
        cx.admit_datagram(&mut outgoing) && outgoing.may_gossip
    });
    assert_eq!(may_gossip, [false, true, true]);
}

#[test]
fn only_probes_that_repeat_an_unanswered_ping_within_five_periods_are_withheld() {
    let [watch, measurement, rejoin, deciding] = [
        Observation::Watch,
        Observation::Links(LinkPing::Measurement),
        Observation::Rejoin,
        Observation::Links(LinkPing::DecidingRecheck),
    ]
    .map(Purpose::Observation);
    let ping = |shared: &mut SharedState, purpose, ms| {
        shared.at(after(ms)).ping(id(1), purpose, Duration::ZERO, Duration::ZERO)
    };
    let mut shared = congested();
    assert_eq!((0..99).filter(|_| ping(&mut shared, watch, 9_999)).count(), 15);
    assert_eq!(shared.pings.len(), 15, "a withheld ping cannot time out");
    assert!(!ping(&mut shared, Purpose::Verify, 9_999));
    assert_eq!(
        [measurement, rejoin, deciding, Purpose::Lease].map(|it| ping(&mut shared, it, 9_999)),
        [true; 4]
    );
    assert!(ping(&mut shared, watch, 10_000));
    ack_ping(&mut shared, 1, 5_000, 900);
    assert!(ping(&mut shared, watch, 9_999));
}

#[test]
fn a_prompt_answer_on_a_stream_frees_streams_until_an_answer_is_overdue() {
    for (took_ms, is_slow) in [(300, false), (400, true)] {
        let mut shared = congested();
        shared.at(after(6_000)).pay_for_stream(id(1));
        shared.at(after(6_000 + took_ms)).measure_stream(id(1));
        assert_eq!(limits(&mut shared, 1, 7_000), [is_slow; 3]);
        send_ping(&mut shared, 1, 7_000);
        shared.at(after(9_000)).pay_for_stream(id(1));
        assert_eq!(limits(&mut shared, 1, 9_300), [true, true, is_slow]);
        assert_eq!(limits(&mut shared, 1, 9_400), [true; 3]);
    }
}

#[test]
fn a_prompt_ack_frees_the_next_stream_to_a_peer_that_falls_silent() {
    let mut shared = congested();
    send_ping(&mut shared, 2, 6_000);
    ack_ping(&mut shared, 2, 6_000, 0);
    send_ping(&mut shared, 2, 7_000);
    assert_eq!(limits(&mut shared, 2, 9_000), [true, true, false]);
    shared.at(after(9_000)).pay_for_stream(id(2));
    assert_eq!(limits(&mut shared, 2, 9_400), [true; 3]);
}

#[test]
fn slow_acks_within_a_period_add_to_the_recheck_budget_unless_most_pings_are_lost() {
    let credit = |(lost, answered, took_ms)| {
        examined(after_pings(lost, 1, answered, took_ms), 4_000).recheck_credit
    };
    assert_eq!(
        [(8, 3, 1_000), (9, 3, 1_000), (0, 3, 1_001), (0, 40, 1_000)].map(credit),
        [3, 0, 0, 32]
    );
    let mut shared = congested();
    let pay = |(peer, count)| shared.at(after(5_000)).pay_for_deciding_rechecks(id(peer), count);
    assert_eq!([(2, 1), (1, 2), (1, 1), (1, 1)].map(pay), [false, false, true, false]);
}

#[test]
fn the_latest_128_peers_and_512_pings_are_remembered() {
    let mut shared = shared_state(1);
    (0..600).for_each(|ms| send_ping(&mut shared, ms as usize / 4, ms));
    let Congestion { paths, history, .. } = shared.congestion;
    assert_eq!((paths.len(), history.len(), history[0].nonce), (128, 512, 88));
    assert!((22..150).all(|place| paths.contains_key(&id(place))));
}
