//! When `headcount lead` replaces its guard.

use headcount_failover::{Record, Step, Watch, Written};
use headcount_lead::Token;
use headcount_state::Time;

use crate::{LEASE, STEP, TIMEOUT, ms};

/// What a leader's guard writes just before it renews the lease, when the least time is left.
fn written(at: Time) -> Written {
    let (until, free_at) = (at + ms(550), at + ms(750));
    Written { at, record: Record { term: 1, token: Token(1), until, free_at, is_promoted: true } }
}

/// Replaces a guard that writes nothing more before `end`. Returns when.
fn replace(watch: &mut Watch, written: Written, end: Time) -> Option<Time> {
    let mut times = (0..).map(|steps| written.at + STEP * steps).take_while(|now| *now < end);
    let now = times.find(|now| watch.look(*now, Some(written)) == Step::Kill)?;
    watch.killed(now);
    watch.started(now);
    Some(now)
}

#[test]
fn a_stalled_guard_is_always_replaced_in_time_to_renew_the_lease() {
    let mut watch = Watch::new(LEASE, TIMEOUT);
    let delays = [1, 2, 3, 4, 200].map(|leases| {
        let at = Time::ZERO + LEASE * leases;
        replace(&mut watch, written(at), at + LEASE).map(|now| now.since(at).as_millis())
    });
    assert_eq!(delays, [200, 350, 350, 350, 200].map(Some));
}

#[test]
fn earlier_stalls_do_not_delay_a_demotion() {
    let mut watch = Watch::new(LEASE, TIMEOUT);
    // The renewal fails, and the guard stalls 250 ms before the leadership ends.
    for leases in 1..5 {
        let mut last = written(Time::ZERO + LEASE * leases);
        last.at += ms(300);
        assert!(replace(&mut watch, last, last.record.until + STEP).is_some(), "stall {leases}");
    }
}

#[test]
fn a_short_stall_does_not_abort_a_promotion() {
    let (mut watch, mut last) = (Watch::new(LEASE, TIMEOUT), written(Time::ZERO));
    last.record.is_promoted = false;
    assert_eq!(replace(&mut watch, last, last.record.until), Some(last.at + ms(350)));
}

#[test]
fn a_guard_that_stalls_before_its_first_write_is_replaced() {
    let (mut watch, last) = (Watch::new(LEASE, TIMEOUT), written(Time::ZERO));
    watch.started(last.at + STEP);
    assert_eq!(replace(&mut watch, last, last.record.until), None, "it could still renew");
    assert!(replace(&mut watch, last, last.at + LEASE).is_some());
}

#[test]
fn a_slow_host_gets_into_no_loop_of_replacements() {
    // With a valid lease, and during a demotion that outlasts it.
    for (is_renewed, silence, expected) in [(true, ms(300), 1), (false, ms(1500), 3)] {
        let mut watch = Watch::new(LEASE, TIMEOUT);
        let replaced = (1..50).filter_map(|round| {
            let at = Time::ZERO + silence * round;
            let record = written(if is_renewed { at } else { Time::ZERO }).record;
            replace(&mut watch, Written { at, record }, at + silence)
        });
        assert_eq!(replaced.count(), expected);
    }
}
