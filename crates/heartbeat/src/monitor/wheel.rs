//! A timer wheel for up to millions of entries. An entry is a sender's position in the monitor.
//!
//! ```text
//!   level 0   64 slots of 1 tick        |.|.|x|.| ...   due when its tick comes
//!   level 1   64 slots of 64 ticks      |.|x|x|.| ...   taken when its first tick comes,
//!   ...                                                 then moved to a lower level
//!   level 4   64 slots of 64^4 ticks
//! ```
//! Hierarchical timing wheels (Varghese and Lauck, SOSP 1987, scheme 7). A slot is a doubly linked
//! list through the entries, so any entry can be removed in constant time. A tick is 1.024 ms.

use headcount_state::Time;

/// The due time of each entry. Every change takes constant time.
#[derive(Clone, Debug)]
pub(super) struct Wheel {
    /// All entries before this tick have been taken. More may be due in this tick.
    tick: u64,
    links: Vec<Link>,
    /// The first entry in each slot.
    heads: [u32; LEVELS * SLOTS],
    /// For each level, a bit set of its slots that are not empty.
    filled: [u64; LEVELS],
}

/// An entry's links in the list of its slot.
#[derive(Clone, Copy, Debug)]
struct Link {
    previous: u32,
    next: u32,
    slot: u16,
}

const LEVELS: usize = 5;
const SLOTS: usize = 64;
const SLOT_BITS: u32 = SLOTS.trailing_zeros();

/// A tick is 2^10 microseconds long.
const TICK_BITS: u32 = 10;

/// Entries are scheduled at most this many ticks ahead: half of what the slots span, 6 days.
/// Entries that are due later are taken then and scheduled again.
const TICKS_MAX: u64 = 1 << (SLOT_BITS * LEVELS as u32 - 1);

const NO_ENTRY: u32 = u32::MAX;
const NO_SLOT: u16 = u16::MAX;

impl Wheel {
    pub(super) fn new() -> Wheel {
        let heads = [NO_ENTRY; LEVELS * SLOTS];
        let filled = [0; LEVELS];
        Wheel { tick: 0, links: Vec::new(), heads, filled }
    }

    /// Schedules an entry for `at`, instead of any earlier schedule. Returns the time at which it
    /// will be taken at the latest: within a tick after `at`, or earlier if `at` is far away.
    pub(super) fn schedule(&mut self, entry: usize, at: Time) -> Time {
        self.cancel(entry);
        let wanted = tick_after(at).min(self.tick + TICKS_MAX);
        let tick = wanted.max(self.tick);
        // The level is the highest base-64 digit in which `tick` differs from now.
        let digits = (u64::BITS - 1 - (tick ^ self.tick | 1).leading_zeros()) / SLOT_BITS;
        let level = (digits as usize).min(LEVELS - 1);
        let slot = level * SLOTS + digit(tick, level);
        let next = std::mem::replace(&mut self.heads[slot], entry as u32);
        if let Some(link) = self.links.get_mut(next as usize) {
            link.previous = entry as u32;
        }
        self.links[entry] = Link { previous: NO_ENTRY, next, slot: slot as u16 };
        self.filled[level] |= 1 << (slot % SLOTS);
        time(wanted)
    }

    /// Removes an entry from its slot. The entry may be new.
    pub(super) fn cancel(&mut self, entry: usize) {
        if self.links.len() <= entry {
            self.links
                .resize(entry + 1, Link { previous: NO_ENTRY, next: NO_ENTRY, slot: NO_SLOT });
        }
        let Link { previous, next, slot } = self.links[entry];
        if slot == NO_SLOT {
            return;
        }
        if let Some(link) = self.links.get_mut(next as usize) {
            link.previous = previous;
        }
        match self.links.get_mut(previous as usize) {
            Some(link) => link.next = next,
            None => self.heads[usize::from(slot)] = next,
        }
        let (level, number) = (usize::from(slot) / SLOTS, usize::from(slot) % SLOTS);
        if self.heads[usize::from(slot)] == NO_ENTRY {
            self.filled[level] &= !(1 << number);
        }
        self.links[entry].slot = NO_SLOT;
    }

    /// Removes and returns an entry that is due by `now`. It may also return an entry that is due
    /// later, which the caller must schedule again.
    pub(super) fn take(&mut self, now: Time) -> Option<usize> {
        let now = now.as_micros() >> TICK_BITS;
        match self.first() {
            Some((tick, slot)) if tick <= now => {
                self.tick = self.tick.max(tick);
                let entry = self.heads[slot] as usize;
                self.cancel(entry);
                Some(entry)
            }
            _ => {
                self.tick = self.tick.max(now);
                None
            }
        }
    }

    /// The time at which the next entry is taken.
    pub(super) fn next(&self) -> Option<Time> {
        self.first().map(|(tick, _)| time(tick))
    }

    /// Reserves memory for exactly `more` entries.
    pub(super) fn reserve_exact(&mut self, more: usize) {
        self.links.reserve_exact(more);
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.links.capacity() * size_of::<Link>()
    }

    /// The next slot that is due, with its tick.
    fn first(&self) -> Option<(u64, usize)> {
        let filled = |level: &usize| self.filled[*level] != 0;
        let first = |level| {
            let from = digit(self.tick, level);
            let ahead = self.filled[level].rotate_right(from as u32).trailing_zeros();
            let bits = SLOT_BITS * level as u32;
            let tick = ((self.tick >> bits) + u64::from(ahead)) << bits;
            (tick, level * SLOTS + (from + ahead as usize) % SLOTS)
        };
        (0..LEVELS).filter(filled).map(first).min()
    }
}

fn digit(tick: u64, level: usize) -> usize {
    (tick >> (SLOT_BITS * level as u32)) as usize % SLOTS
}

fn tick_after(at: Time) -> u64 {
    at.as_micros().div_ceil(1 << TICK_BITS)
}

fn time(tick: u64) -> Time {
    Time::from_micros(tick.saturating_mul(1 << TICK_BITS))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    const ENTRIES: usize = 12;

    /// Durations of all magnitudes that the wheel's levels cover, and longer ones.
    fn durations() -> impl Strategy<Value = u64> {
        (0..44u32, any::<u64>()).prop_map(|(bits, raw)| raw & ((1 << bits) - 1))
    }

    proptest! {
        /// Entries that are taken too early are scheduled again, as their owner does.
        #[test]
        fn every_entry_is_taken_once_in_order_and_within_a_tick(
            steps in prop::collection::vec((0..ENTRIES, 0..4u8, durations()), 1..200),
        ) {
            let mut wheel = Wheel::new();
            let mut model = BTreeMap::new();
            let mut now = Time::ZERO;
            for (entry, what, length) in steps {
                match what {
                    0 => {
                        wheel.cancel(entry);
                        model.remove(&entry);
                    }
                    1 => {
                        let at = Time::from_micros(now.as_micros() + length);
                        let by = wheel.schedule(entry, at);
                        prop_assert!(by.as_micros() < at.as_micros() + (1 << TICK_BITS));
                        model.insert(entry, at);
                    }
                    _ => {
                        let next = wheel.next();
                        let earliest = model.values().min().copied();
                        prop_assert_eq!(next.is_some(), earliest.is_some());
                        let bound = earliest.map_or(Time::MAX, |at| time(tick_after(at)));
                        prop_assert!(next.is_none_or(|next| next <= bound), "never too late");
                        now = Time::from_micros(now.as_micros() + length);
                        let mut last = 0;
                        while let Some(entry) = wheel.take(now) {
                            prop_assert!(wheel.tick >= last);
                            last = wheel.tick;
                            let at = model.remove(&entry).unwrap();
                            if at > now {
                                wheel.schedule(entry, at);
                                model.insert(entry, at);
                            }
                        }
                        let late = |at: &Time| time(tick_after(*at)) <= now;
                        prop_assert!(!model.values().any(late), "{:?} at {}", model, now);
                    }
                }
            }
        }
    }

    #[test]
    fn an_entry_far_ahead_is_taken_early_and_kept() {
        let mut wheel = Wheel::new();
        let year = Time::from_millis(365 * 86_400_000);
        let by = wheel.schedule(3, year);
        assert!(by < year && wheel.next().is_some_and(|next| next <= by));
        assert_eq!(wheel.take(Time::from_millis(1)), None);
        assert_eq!(wheel.take(year), Some(3));
        assert_eq!((wheel.take(year), wheel.next()), (None, None));
        assert_eq!(wheel.schedule(3, Time::MAX), time((year.as_micros() >> TICK_BITS) + TICKS_MAX));
    }

    #[test]
    fn all_entries_of_a_slot_are_taken_even_if_some_are_rescheduled() {
        let mut wheel = Wheel::new();
        wheel.schedule(0, time(64));
        wheel.schedule(1, time(65));
        assert_eq!(wheel.take(time(64)), Some(1), "they share a slot until its time comes");
        wheel.schedule(1, time(65));
        assert_eq!((wheel.take(time(64)), wheel.take(time(64))), (Some(0), None));
        assert_eq!(wheel.take(time(65)), Some(1));
    }

    #[test]
    fn an_overdue_entry_is_taken_at_once() {
        let mut wheel = Wheel::new();
        assert_eq!(wheel.take(Time::from_millis(10_000)), None);
        assert_eq!(wheel.schedule(0, Time::from_millis(1)), Time::from_micros(1_024));
        assert_eq!(wheel.take(Time::from_millis(10_000)), Some(0));
    }
}
