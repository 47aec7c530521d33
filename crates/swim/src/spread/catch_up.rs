//! Catch-up: a node that learns of many members at once exchanges tables ten times a period.
//!
//! ```text
//!   normal ── a join, or 16 new members within two gossip intervals ──────> catch-up
//!          <─ few new members lately; after a join also a peer with an equal table ──
//!          ── within three periods after that: a peer with another table ─> catch-up
//! ```
//! Many new members mean that this node has just joined, that the cluster starts, or that a
//! partition has healed. The node then does not gossip the members it learns of. Each exchange
//! merges two tables, so all tables are complete after about log N exchanges, and no node receives
//! the same claims again and again.
//!
//! Catch-up may resume, because two incomplete tables can be equal.

use std::time::Duration;

use headcount_state::Time;

use crate::shared::context::Context;
use crate::spread::Spread;
use crate::timers::Timer;

/// Catch-up starts with this many new members in two successive windows. A window is a gossip
/// interval.
const NEW_MEMBERS_MIN: u32 = 16;

/// Table exchanges per period during catch-up.
const EXCHANGES_PER_PERIOD: u32 = 10;

/// Catch-up after a join lasts at most this many periods.
const AFTER_JOIN_PERIODS: u32 = 3;

/// Catch-up can resume for this many windows after the last new member: three periods with the
/// default gossip interval. It may have ended too soon, since two incomplete tables can be equal.
const RESUMABLE_WINDOWS: u32 = 15;

/// Resumed catch-up lasts at most this many windows: one period with the default gossip interval.
const RESUMED_WINDOWS: u32 = 5;

/// Whether this node catches up, from the number of members it learned of lately.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CatchUp {
    window: Duration,
    window_start: Time,
    /// New members in this window.
    learned: u32,
    /// New members in the window before.
    learned_before: u32,
    /// Catch-up is active until then, even without new members.
    active_until: Time,
    /// Catch-up can resume until then.
    resumable_until: Time,
}

impl CatchUp {
    /// Counts new members in windows of this length.
    pub(crate) fn new(window: Duration) -> CatchUp {
        CatchUp {
            window,
            window_start: Time::ZERO,
            learned: 0,
            learned_before: 0,
            active_until: Time::ZERO,
            resumable_until: Time::ZERO,
        }
    }

    /// Counts a new member.
    pub(crate) fn count_member(&mut self, now: Time) {
        let windows = self.windows_since_start(now);
        if windows > 0 {
            self.learned_before = if windows == 1 { self.learned } else { 0 };
            self.learned = 0;
            self.window_start = now;
        }
        self.learned += 1;
        if self.is_active(now) {
            self.resumable_until = now + self.window * RESUMABLE_WINDOWS;
        }
    }

    /// Starts catch-up until the given time, or until a peer has an equal table.
    pub(crate) fn start(&mut self, until: Time) {
        self.active_until = until;
        self.resumable_until = self.resumable_until.max(until);
    }

    /// A peer has an equal table: ends catch-up, unless many members are new.
    pub(crate) fn tables_equal(&mut self) {
        self.active_until = Time::ZERO;
    }

    /// A peer has another table: continues or resumes catch-up. False if it ended too long ago.
    pub(crate) fn tables_differ(&mut self, now: Time) -> bool {
        let resumable = now < self.resumable_until;
        if resumable {
            self.active_until = self.active_until.max(now + self.window * RESUMED_WINDOWS);
        }
        resumable
    }

    pub(crate) fn is_active(&self, now: Time) -> bool {
        let lately = match self.windows_since_start(now) {
            0 => self.learned + self.learned_before,
            1 => self.learned,
            _ => 0,
        };
        lately >= NEW_MEMBERS_MIN || now < self.active_until
    }

    fn windows_since_start(&self, now: Time) -> u128 {
        now.since(self.window_start).as_micros() / self.window.as_micros().max(1)
    }
}

impl Spread {
    pub(super) fn is_catching_up(&self, cx: &Context<'_>) -> bool {
        !cx.config.as_memberlist() && self.catch_up.is_active(cx.now)
    }

    /// Counts a new member. Returns whether it spreads by the exchanges of catch-up, so that it is
    /// not gossiped.
    pub(crate) fn count_new_member(&mut self, cx: &mut Context<'_>) -> bool {
        let was_catching_up = self.is_catching_up(cx);
        self.catch_up.count_member(cx.now);
        if !was_catching_up && self.is_catching_up(cx) {
            self.schedule_exchange(cx);
        }
        was_catching_up
    }

    /// Starts catch-up after a join.
    pub(crate) fn catch_up_after_join(&mut self, cx: &mut Context<'_>) {
        if !cx.config.as_memberlist() {
            self.catch_up.start(cx.now + cx.config.period * AFTER_JOIN_PERIODS);
            self.schedule_exchange(cx);
        }
    }

    /// Schedules the next exchange within a catch-up interval.
    pub(super) fn schedule_exchange(&mut self, cx: &mut Context<'_>) {
        let soon = cx.now + catch_up_interval(cx);
        if cx.timers.get(Timer::Exchange).is_none_or(|at| at > soon) {
            cx.timers.set(Timer::Exchange, Some(soon));
        }
    }
}

/// The time between two exchanges during catch-up, with jitter.
pub(super) fn catch_up_interval(cx: &mut Context<'_>) -> Duration {
    cx.jittered(cx.config.period / EXCHANGES_PER_PERIOD)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::fixture::{START, after, due_ms};
    use crate::spread::fixture::node;

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    #[test]
    fn many_new_members_start_catch_up_until_no_more_come() {
        let mut catch_up = CatchUp::new(Duration::from_millis(200));
        for _ in 1..NEW_MEMBERS_MIN {
            catch_up.count_member(at(1_000));
        }
        assert!(!catch_up.is_active(at(1_000)));
        catch_up.count_member(at(1_250));
        assert!(catch_up.is_active(at(1_250)), "two windows count");
        assert!(!catch_up.is_active(at(1_450)));
    }

    #[test]
    fn single_joins_do_not_start_catch_up() {
        let mut catch_up = CatchUp::new(Duration::from_millis(200));
        for number in 0..100 {
            catch_up.count_member(at(number * 30));
            assert!(!catch_up.is_active(at(number * 30)));
        }
    }

    #[test]
    fn catch_up_after_a_join_ends_with_an_equal_table_and_can_resume() {
        let mut catch_up = CatchUp::new(Duration::from_millis(200));
        catch_up.start(at(500));
        assert!(catch_up.is_active(at(499)));
        assert!(!catch_up.is_active(at(500)));
        catch_up.tables_equal();
        assert!(!catch_up.is_active(at(400)));
        assert!(catch_up.tables_differ(at(400)) && catch_up.is_active(at(401)), "resumed");
        catch_up.tables_equal();
        assert!(!catch_up.tables_differ(at(500)) && !catch_up.is_active(at(500)));
    }

    #[test]
    fn catch_up_resumes_for_one_period_within_three_periods_of_the_last_new_member() {
        let mut catch_up = CatchUp::new(Duration::from_millis(200));
        (0..16).for_each(|_| catch_up.count_member(at(1_000)));
        assert_eq!([1_399, 1_400].map(|ms| catch_up.is_active(at(ms))), [true, false]);
        assert_eq!([3_999, 4_000].map(|ms| catch_up.tables_differ(at(ms))), [true, false]);
        assert_eq!([4_998, 4_999].map(|ms| catch_up.is_active(at(ms))), [true, false]);
    }

    #[test]
    fn the_16th_new_member_schedules_an_exchange_and_later_ones_are_not_gossiped() {
        let (mut spread, mut shared) = node(2);
        for count in 1..=17 {
            assert_eq!(spread.count_new_member(&mut shared.at(START)), count > 16);
            assert_eq!(due_ms(&mut shared, Timer::Exchange).is_some(), count == 16);
        }
    }

    #[test]
    fn a_join_brings_the_next_exchange_forward_and_starts_three_periods_of_catch_up() {
        let (mut spread, mut shared) = node(2);
        for (planned_ms, expected_ms) in [(4_000, 75..125), (10, 10..11)] {
            shared.timers.set(Timer::Exchange, Some(after(planned_ms)));
            spread.catch_up_after_join(&mut shared.at(START));
            assert!(expected_ms.contains(&due_ms(&mut shared, Timer::Exchange).unwrap()));
        }
        assert_eq!(
            [2_999, 3_000].map(|ms| spread.is_catching_up(&shared.at(after(ms)))),
            [true, false]
        );
    }
}
