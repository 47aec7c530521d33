//! When the watchdog of a dead `headcount lead` counts as stalled.

use std::time::Duration;

use headcount_failover::{OrphanWatch, Record, Written};
use headcount_lead::Token;
use headcount_state::Time;

fn written(at_ms: u64, is_promoted: bool) -> Option<Written> {
    let [at, until, free_at] = [at_ms, 2_000, 3_000].map(Time::from_millis);
    Some(Written { at, record: Record { term: 1, token: Token(1), until, free_at, is_promoted } })
}

/// The first two times at which the watchdog is overdue, with a lease of 3 s and a command timeout
/// of 10 s.
fn overdue_ms(step_ms: usize, record: impl Fn(u64) -> Option<Written>) -> Vec<u64> {
    let mut watch = OrphanWatch::new(Duration::from_secs(3), Duration::from_secs(10));
    let looks = (0..60_000).step_by(step_ms);
    looks.filter(|ms| watch.is_overdue(Time::from_millis(*ms), record(*ms))).take(2).collect()
}

#[test]
fn the_time_of_a_silent_watchdog_depends_on_its_service() {
    assert_eq!(overdue_ms(20, |_| written(0, true)), [400, 800], "a primary");
    assert_eq!(overdue_ms(20, |_| written(0, false)), [1_600, 2_000], "a demotion");
    assert_eq!(overdue_ms(20, |_| None), [11_500, 11_900], "a follower");
}

#[test]
fn neither_a_slow_demotion_nor_a_stall_of_the_host_is_a_stall_of_the_watchdog() {
    assert!(overdue_ms(20, |ms| written(ms / 100 * 100, false)).is_empty());
    assert!(overdue_ms(5_000, |ms| written(ms / 10_000, true)).is_empty());
}

#[test]
fn a_replacement_does_not_wait_again() {
    let mut watch = OrphanWatch::new(Duration::from_secs(3), Duration::from_secs(10));
    let now = Time::from_millis(1_600);
    watch.resume(now, written(0, false));
    assert!(watch.is_overdue(now, written(0, false)));
}
