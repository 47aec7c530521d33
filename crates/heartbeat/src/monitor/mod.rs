//! Monitors up to millions of senders by their heartbeats alone.

mod event;
mod policy;
mod wheel;

use std::iter;

use headcount_state::{IdIndex, MemberId, Time};

pub use event::{HeartbeatChange, HeartbeatEvent, HeartbeatStatus, MonitorError};
pub use policy::HeartbeatPolicy;

use policy::{Arrivals, Thresholds};
use wheel::Wheel;

/// Watches the heartbeats of many senders, without a cluster: devices, workers, sessions or leases.
/// It shows which senders are alive, suspect or failed, and reports changes as events.
///
/// It reads no clock: `now` is an argument, from any clock that does not go back. Ids are
/// [`MemberId`]s. Use [`MemberId::of`] for names and [`MemberId::from_u64`] for numbers.
///
/// A heartbeat takes constant time and reads two or three cache lines, for any number of senders. A
/// sender takes less than 128 bytes. Deadlines are lazy: a heartbeat does not reschedule its
/// sender. When the old deadline passes, the sender is checked and rescheduled if it was heard
/// meanwhile.
///
/// ```
/// use std::time::Duration;
/// use headcount_heartbeat::{
///     HeartbeatChange, HeartbeatMonitor, HeartbeatPolicy, HeartbeatStatus, MemberId, Time,
/// };
///
/// let mut monitor = HeartbeatMonitor::new(HeartbeatPolicy::fixed(Duration::from_secs(1)), 1_000)?;
/// let sensor = MemberId::of("sensor-17");
/// for second in 0..10 {
///     monitor.record(sensor, Time::from_millis(second * 1_000))?;
/// }
/// // Silent since 9 s: suspect after three seconds, failed after five.
/// let now = Time::from_millis(12_500);
/// assert_eq!(monitor.status(sensor, now), Some(HeartbeatStatus::Suspect));
/// let reported: Vec<_> = monitor.poll_events(now).map(|event| (event.change, event.at)).collect();
/// assert_eq!(reported, [
///     (HeartbeatChange::Online, Time::from_millis(9_000)),
///     (HeartbeatChange::Suspected, Time::from_millis(12_000)),
/// ]);
/// // A driver sleeps until this time or the next heartbeat.
/// assert!(monitor.poll_timeout().is_some_and(|at| at <= Time::from_millis(14_001)));
/// # Ok::<(), headcount_heartbeat::MonitorError>(())
/// ```
#[derive(Clone, Debug)]
pub struct HeartbeatMonitor {
    thresholds: Thresholds,
    capacity: usize,
    /// A sender keeps its position. Positions of removed senders are in `free`.
    senders: Vec<Sender>,
    free: Vec<u32>,
    index: IdIndex,
    wheel: Wheel,
}

/// One sender, in one cache line.
#[derive(Clone, Copy, Debug)]
#[repr(align(64))]
struct Sender {
    id: MemberId,
    arrivals: Arrivals,
    /// The latest time of its next check.
    check_at: Time,
    /// The status reported last; `None` for a new sender.
    reported: Option<HeartbeatStatus>,
}

/// A full list grows by this fraction: a quarter, to save memory.
const GROWTH_DIVISOR: usize = 4;

/// A full list grows by at least this many senders.
const GROWTH_MIN: usize = 16;

/// [`HeartbeatMonitor::record_all`] looks up this many senders at a time.
const BATCH: usize = 32;

impl HeartbeatMonitor {
    /// Creates a monitor for at most `capacity` senders. Memory is allocated as senders appear.
    ///
    /// # Errors
    /// [`MonitorError::Capacity`] or [`MonitorError::Thresholds`] if an argument is out of range.
    pub fn new(policy: HeartbeatPolicy, capacity: usize) -> Result<HeartbeatMonitor, MonitorError> {
        if capacity == 0 || capacity > IdIndex::PLACES_MAX {
            return Err(MonitorError::Capacity(capacity));
        }
        Ok(HeartbeatMonitor {
            thresholds: policy.compile()?,
            capacity,
            senders: Vec::new(),
            free: Vec::new(),
            index: IdIndex::default(),
            wheel: Wheel::new(),
        })
    }

    /// Records a heartbeat of `id` that arrived at `now`. A new sender is watched from now on. A
    /// heartbeat that is not later than the previous one changes nothing.
    ///
    /// # Errors
    /// [`MonitorError::Full`] if the sender is new and the monitor is full. Nothing changes then.
    pub fn record(&mut self, id: MemberId, now: Time) -> Result<(), MonitorError> {
        let Some(position) = self.position(id) else { return self.begin(id, now) };
        self.record_at(position, now);
        Ok(())
    }

    /// Records many heartbeats, like [`HeartbeatMonitor::record`] for one after the other. Returns
    /// how many were refused because the monitor is full. With many senders this is several times
    /// as fast, because it looks them up in batches, whose memory accesses overlap.
    pub fn record_all(&mut self, heartbeats: &[(MemberId, Time)]) -> usize {
        let mut refused = 0;
        for some in heartbeats.chunks(BATCH) {
            let mut places = [None; BATCH];
            for (position, (id, _)) in places.iter_mut().zip(some) {
                *position = self.position(*id);
            }
            for (position, (id, now)) in places.into_iter().zip(some) {
                match position {
                    Some(position) => self.record_at(position, *now),
                    // An earlier heartbeat of this batch may have added the sender.
                    None => refused += usize::from(self.record(*id, *now).is_err()),
                }
            }
        }
        refused
    }

    /// The status of `id` at `now`; `None` if it is not watched.
    pub fn status(&self, id: MemberId, now: Time) -> Option<HeartbeatStatus> {
        self.position(id).map(|position| self.status_of(&self.senders[position].arrivals, now))
    }

    /// The suspicion of `id` at `now`; `None` if it is not watched. The scale depends on the
    /// policy: phi, or the share of the suspicion timeout or margin that is used up, with 1 at
    /// suspicion.
    pub fn suspicion(&self, id: MemberId, now: Time) -> Option<f32> {
        self.position(id)
            .map(|position| self.thresholds.level(&self.senders[position].arrivals, now))
    }

    /// Arrival time of the latest heartbeat of `id`; `None` if it is not watched.
    pub fn last(&self, id: MemberId) -> Option<Time> {
        self.position(id).map(|position| self.senders[position].arrivals.last())
    }

    /// Returns the changes up to `now`, each once. A change is reported at most 1.1 ms after it
    /// happened, never before. Events of one sender are in order; events of different senders are
    /// roughly in order of time.
    ///
    /// Changes that were reversed between two polls are not reported, such as a short suspicion. If
    /// a sender became suspect and failed between two polls, both changes are reported. Events not
    /// taken from the iterator are returned by the next poll.
    pub fn poll_events(&mut self, now: Time) -> impl Iterator<Item = HeartbeatEvent> {
        iter::from_fn(move || {
            while let Some(position) = self.wheel.take(now) {
                let event = self.check(position, now);
                if event.is_some() {
                    return event;
                }
            }
            None
        })
    }

    /// The time to poll again; `None` if no sender can change by silence. No change happens before
    /// it, unless a heartbeat arrives, so ask again after each heartbeat. There may be no change at
    /// that time either.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.wheel.next()
    }

    /// Stops watching `id` and discards its statistics, without an event. Returns whether it was
    /// watched. A later heartbeat counts as its first. Failed senders stay, with their statistics,
    /// until they are removed.
    pub fn remove(&mut self, id: MemberId) -> bool {
        let removed = self.index.remove(id, |position| self.senders[position].id);
        if let Some(position) = removed {
            self.wheel.cancel(position);
            self.free.push(position as u32);
        }
        removed.is_some()
    }

    /// Number of senders watched.
    pub fn len(&self) -> usize {
        self.senders.len() - self.free.len()
    }

    /// Whether no sender is watched.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Largest number of senders.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Heap memory in bytes.
    pub fn heap_bytes(&self) -> usize {
        let senders = self.senders.capacity() * size_of::<Sender>();
        let free = self.free.capacity() * size_of::<u32>();
        senders + free + self.index.heap_bytes() + self.wheel.heap_bytes()
    }

    fn begin(&mut self, id: MemberId, now: Time) -> Result<(), MonitorError> {
        if self.len() == self.capacity {
            return Err(MonitorError::Full(self.capacity));
        }
        let arrivals = self.thresholds.begin(now);
        let position = self.free.pop().map_or(self.senders.len(), |position| position as usize);
        if position == self.senders.capacity() {
            let room = self.capacity - position;
            let more = (position / GROWTH_DIVISOR).max(GROWTH_MIN).min(room);
            self.senders.reserve_exact(more);
            self.wheel.reserve_exact(more);
        }
        let check_at = self.wheel.schedule(position, Time::ZERO);
        let sender = Sender { id, arrivals, check_at, reported: None };
        match self.senders.get_mut(position) {
            Some(removed) => *removed = sender,
            None => self.senders.push(sender),
        }
        self.index.insert(id, position, |position| self.senders[position].id);
        Ok(())
    }

    fn record_at(&mut self, position: usize, now: Time) {
        let sender = &mut self.senders[position];
        sender.arrivals.record(now);
        // A sender with a change to report is checked as soon as possible. Others are checked
        // earlier than planned if they turn out to be steadier or faster.
        let due = match sender.reported {
            Some(HeartbeatStatus::Alive) => {
                if !self.thresholds.suspects_before(&sender.arrivals, sender.check_at) {
                    return;
                }
                self.thresholds.suspect_at(&sender.arrivals)
            }
            _ => Time::ZERO,
        };
        if due < sender.check_at {
            sender.check_at = self.wheel.schedule(position, due);
        }
    }

    /// Returns the next change to report of a sender, if any. If more changes are pending, the
    /// sender is checked again at once.
    fn check(&mut self, position: usize, now: Time) -> Option<HeartbeatEvent> {
        let Sender { id, arrivals, reported, .. } = self.senders[position];
        let status = self.status_of(&arrivals, now);
        let alive = HeartbeatStatus::Alive;
        let last = arrivals.last();
        let step = match reported {
            None => Some((alive, HeartbeatChange::Online, last)),
            Some(reported) if reported > status => Some((alive, HeartbeatChange::Recovered, last)),
            Some(reported) if reported == status => None,
            Some(HeartbeatStatus::Alive) => {
                let at = self.thresholds.suspect_at(&arrivals);
                Some((HeartbeatStatus::Suspect, HeartbeatChange::Suspected, at))
            }
            Some(_) => {
                let at = self.thresholds.fail_at(&arrivals);
                Some((HeartbeatStatus::Failed, HeartbeatChange::Failed, at))
            }
        };

        let reported = step.map_or(status, |(reported, ..)| reported);
        self.senders[position].reported = Some(reported);
        self.senders[position].check_at = match reported {
            HeartbeatStatus::Alive => {
                self.wheel.schedule(position, self.thresholds.suspect_at(&arrivals))
            }
            HeartbeatStatus::Suspect => {
                self.wheel.schedule(position, self.thresholds.fail_at(&arrivals))
            }
            HeartbeatStatus::Failed => Time::MAX,
        };

        step.map(|(_, change, at)| HeartbeatEvent { id, change, at })
    }

    fn status_of(&self, arrivals: &Arrivals, now: Time) -> HeartbeatStatus {
        if now < self.thresholds.suspect_at(arrivals) {
            HeartbeatStatus::Alive
        } else if now < self.thresholds.fail_at(arrivals) {
            HeartbeatStatus::Suspect
        } else {
            HeartbeatStatus::Failed
        }
    }

    fn position(&self, id: MemberId) -> Option<usize> {
        self.index.find(id, |position| self.senders[position].id)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    fn id(number: u64) -> MemberId {
        MemberId::from_u64(number + 1).unwrap()
    }

    fn policies() -> [HeartbeatPolicy; 3] {
        [
            HeartbeatPolicy::fixed(SECOND),
            HeartbeatPolicy::phi(SECOND),
            HeartbeatPolicy::two_window(SECOND),
        ]
    }

    fn reported(monitor: &mut HeartbeatMonitor, now: Time) -> Vec<(MemberId, HeartbeatChange)> {
        monitor.poll_events(now).map(|event| (event.id, event.change)).collect()
    }

    #[test]
    fn a_silent_sender_is_suspect_then_failed_and_may_recover() {
        use HeartbeatChange::{Failed, Online, Recovered, Suspected};
        for policy in policies() {
            let mut monitor = HeartbeatMonitor::new(policy, 10).unwrap();
            (0..=60).for_each(|s| monitor.record(id(0), at(s * 1_000)).unwrap());
            assert_eq!(reported(&mut monitor, at(60_500)), [(id(0), Online)], "{policy:?}");
            let status = |monitor: &HeartbeatMonitor, ms| monitor.status(id(0), at(ms));
            assert_eq!(status(&monitor, 60_500), Some(HeartbeatStatus::Alive));
            let wake = monitor.poll_timeout().unwrap();
            assert!(wake > at(60_500) && wake < at(63_900), "{policy:?} {wake}");
            let all = [(id(0), Suspected), (id(0), Failed)];
            assert_eq!(reported(&mut monitor, at(90_000)), all, "{policy:?}");
            assert_eq!(monitor.poll_timeout(), None, "it cannot change by silence any more");
            monitor.record(id(0), at(100_000)).unwrap();
            assert!(monitor.poll_timeout().is_some_and(|at| at <= Time::from_millis(100_000)));
            assert_eq!(reported(&mut monitor, at(100_000)), [(id(0), Recovered)]);
            assert_eq!(status(&monitor, 100_900), Some(HeartbeatStatus::Alive));
            assert_eq!(reported(&mut monitor, at(200_000)), all, "{policy:?}");
        }
    }

    #[test]
    fn a_monitor_tells_its_size_and_a_status_its_name() {
        let mut monitor = HeartbeatMonitor::new(HeartbeatPolicy::fixed(SECOND), 10).unwrap();
        assert!(monitor.is_empty());
        monitor.record(id(0), at(0)).unwrap();
        assert_eq!((monitor.is_empty(), monitor.len(), monitor.capacity()), (false, 1, 10));
        let name = |ms| monitor.status(id(0), at(ms)).map(HeartbeatStatus::as_str);
        assert_eq!([0, 3_000, 5_000].map(name), ["alive", "suspect", "failed"].map(Some));
    }

    #[test]
    fn thresholds_are_exact_and_events_come_within_a_tick() {
        let mut monitor = HeartbeatMonitor::new(HeartbeatPolicy::fixed(SECOND), 10).unwrap();
        monitor.record(id(0), at(1_000)).unwrap();
        assert_eq!(monitor.poll_events(at(1_000)).count(), 1);
        let due = Time::from_micros(4_000_000);
        let status = |micros| monitor.status(id(0), Time::from_micros(micros));
        assert_eq!(status(3_999_999), Some(HeartbeatStatus::Alive));
        assert_eq!(status(4_000_000), Some(HeartbeatStatus::Suspect));
        assert_eq!(status(5_999_999), Some(HeartbeatStatus::Suspect));
        assert_eq!(status(6_000_000), Some(HeartbeatStatus::Failed));
        assert_eq!(monitor.suspicion(id(0), Time::from_micros(2_500_000)), Some(0.5));
        assert_eq!(monitor.poll_events(Time::from_micros(3_999_999)).count(), 0);
        let event = monitor.poll_events(Time::from_micros(4_001_100)).next().unwrap();
        assert_eq!((event.change, event.at), (HeartbeatChange::Suspected, due));
    }

    #[test]
    fn duplicate_and_reordered_heartbeats_change_nothing() {
        for policy in policies() {
            let mut monitor = HeartbeatMonitor::new(policy, 10).unwrap();
            let mut plain = monitor.clone();
            for s in 1..=30 {
                monitor.record(id(0), at(s * 1_000)).unwrap();
                plain.record(id(0), at(s * 1_000)).unwrap();
                monitor.record(id(0), at(s * 1_000)).unwrap();
                monitor.record(id(0), at(s * 1_000 - 400)).unwrap();
            }
            let looked = |m: &HeartbeatMonitor| (m.last(id(0)), m.suspicion(id(0), at(31_500)));
            assert_eq!(looked(&monitor), looked(&plain), "{policy:?}");
        }
    }

    #[test]
    fn a_sender_faster_than_expected_is_checked_earlier() {
        for policy in [HeartbeatPolicy::phi(SECOND), HeartbeatPolicy::two_window(SECOND)] {
            let mut monitor = HeartbeatMonitor::new(policy, 10).unwrap();
            monitor.record(id(0), at(0)).unwrap();
            assert_eq!(monitor.poll_events(at(0)).count(), 1);
            let first = monitor.poll_timeout().unwrap();
            (1..50).for_each(|i| monitor.record(id(0), at(i)).unwrap());
            let (now, early) = (at(49), monitor.poll_timeout().unwrap());
            assert!(
                early < first || policy == HeartbeatPolicy::two_window(SECOND),
                "{early} {first}"
            );
            assert!(monitor.poll_events(now).next().is_none());
        }
    }

    #[test]
    fn a_full_monitor_refuses_only_new_senders() {
        let mut monitor = HeartbeatMonitor::new(HeartbeatPolicy::fixed(SECOND), 2).unwrap();
        monitor.record(id(0), at(0)).unwrap();
        monitor.record(id(1), at(0)).unwrap();
        assert_eq!(monitor.record(id(2), at(1)), Err(MonitorError::Full(2)));
        assert_eq!((monitor.record(id(1), at(2)), monitor.len()), (Ok(()), 2));
        assert!(monitor.remove(id(0)) && !monitor.remove(id(0)) && !monitor.remove(id(2)));
        assert_eq!((monitor.record(id(2), at(3)), monitor.len()), (Ok(()), 2));
        assert_eq!(monitor.status(id(0), at(3)), None);
        let reported = reported(&mut monitor, at(3));
        assert_eq!(reported.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [id(2), id(1)]);
    }

    #[test]
    fn invalid_settings_are_refused() {
        let new = |policy, capacity| HeartbeatMonitor::new(policy, capacity).err();
        let fixed = |suspect, fail| HeartbeatPolicy::Fixed { suspect, fail };
        let phi = |suspect, fail| HeartbeatPolicy::Phi {
            settings: crate::PhiSettings::every(SECOND),
            suspect,
            fail,
        };
        assert_eq!(new(HeartbeatPolicy::fixed(SECOND), 0), Some(MonitorError::Capacity(0)));
        assert_eq!(
            new(HeartbeatPolicy::fixed(SECOND), usize::MAX),
            Some(MonitorError::Capacity(usize::MAX))
        );
        for policy in [
            fixed(SECOND, SECOND / 2),
            fixed(Duration::ZERO, SECOND),
            phi(0.0, 1.0),
            phi(2.0, 1.0),
            phi(1.0, 101.0),
            phi(f32::NAN, 1.0),
            phi(1.0, f32::NAN),
        ] {
            assert_eq!(new(policy, 1), Some(MonitorError::Thresholds), "{policy:?}");
        }
        assert_eq!(new(fixed(SECOND, SECOND), 1), None);
    }

    #[test]
    fn a_sender_takes_less_than_128_bytes() {
        const SENDERS: u64 = 100_000;
        for capacity in [SENDERS, 10 * SENDERS] {
            for policy in policies() {
                let mut monitor = HeartbeatMonitor::new(policy, capacity as usize).unwrap();
                let mut most = 0.0f64;
                for number in 0..SENDERS {
                    monitor.record(id(number), at(number)).unwrap();
                    let each = monitor.heap_bytes() as f64 / (number + 1) as f64;
                    most = if number > 1_000 { most.max(each) } else { 0.0 };
                }
                assert!(most < 110.0, "{most}");
                let (senders, links) = (monitor.senders.capacity(), monitor.wheel.heap_bytes());
                assert!(links >= SENDERS as usize * 12 && senders >= SENDERS as usize);
                let counted = senders * 64 + links + monitor.index.heap_bytes();
                assert_eq!(monitor.heap_bytes(), counted);
                (0..SENDERS).for_each(|number| assert!(monitor.remove(id(number))));
                assert!(
                    monitor.heap_bytes() >= counted + 4 * SENDERS as usize,
                    "the free positions"
                );
                assert!(monitor.heap_bytes() < 128 * SENDERS as usize);
                assert_eq!(monitor.poll_timeout(), None);
            }
        }
    }

    #[test]
    fn record_all_equals_recording_one_by_one() {
        for policy in policies() {
            let mut one = HeartbeatMonitor::new(policy, 50).unwrap();
            let mut all = one.clone();
            let beats: Vec<_> = (0..400).map(|i| (id(i * i % 61), at(i * 10))).collect();
            let refused = beats.iter().filter(|(id, now)| one.record(*id, *now).is_err()).count();
            assert_eq!(all.record_all(&beats), refused, "{policy:?}");
            let (mut one_told, mut all_told) = (one.clone(), all.clone());
            assert_eq!(reported(&mut one_told, at(5_000)), reported(&mut all_told, at(5_000)));
            for number in 0..61 {
                let seen =
                    |m: &HeartbeatMonitor| (m.last(id(number)), m.suspicion(id(number), at(4_500)));
                assert_eq!(seen(&one), seen(&all));
            }
        }
        let mut small = HeartbeatMonitor::new(HeartbeatPolicy::fixed(SECOND), 2).unwrap();
        let beats: Vec<_> = [0, 1, 2, 0, 2].map(|i| (id(i), at(i))).to_vec();
        assert_eq!((small.record_all(&beats), small.len()), (2, 2));
    }

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Record(u64),
        Remove(u64),
        Poll,
        PollOne,
        Wait(u64),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = (0..14u8, 0..5u64, 0..23u32, any::<u64>());
        let step = step.prop_map(|(what, number, bits, raw)| match what {
            0..=4 => Step::Record(number),
            5 => Step::Remove(number),
            6 | 7 => Step::Poll,
            8 => Step::PollOne,
            _ => Step::Wait(raw & ((1 << bits) - 1)),
        });
        prop::collection::vec(step, 0..400)
    }

    /// The status after `change`, or `None` if `change` cannot follow the status `reported`.
    fn status_after(
        reported: Option<HeartbeatStatus>,
        change: HeartbeatChange,
    ) -> Option<HeartbeatStatus> {
        use HeartbeatStatus::{Alive, Failed, Suspect};
        match (reported, change) {
            (None, HeartbeatChange::Online) => Some(Alive),
            (Some(Alive), HeartbeatChange::Suspected) => Some(Suspect),
            (Some(Suspect), HeartbeatChange::Failed) => Some(Failed),
            (Some(Suspect | Failed), HeartbeatChange::Recovered) => Some(Alive),
            _ => None,
        }
    }

    proptest! {
        #[test]
        fn events_are_correct_complete_in_order_and_never_early(
            policy in 0..3usize,
            steps in steps(),
        ) {
            let mut monitor = HeartbeatMonitor::new(policies()[policy], 5).unwrap();
            let mut reported = BTreeMap::<u64, Option<HeartbeatStatus>>::new();
            let mut now = at(10);
            for step in steps {
                let most = match step {
                    Step::Record(number) => {
                        monitor.record(id(number), now).unwrap();
                        reported.entry(number).or_default();
                        0
                    }
                    Step::Remove(number) => {
                        prop_assert_eq!(monitor.remove(id(number)), reported.remove(&number).is_some());
                        0
                    }
                    Step::Wait(micros) => {
                        now += Duration::from_micros(micros);
                        0
                    }
                    Step::Poll => usize::MAX,
                    Step::PollOne => 1,
                };
                let wake = monitor.poll_timeout();
                for event in monitor.poll_events(now).take(most).collect::<Vec<_>>() {
                    prop_assert!(event.at <= now && wake.is_some_and(|wake| wake <= now));
                    let number = event.id.as_u64() - 1;
                    let before = reported[&number];
                    let after = status_after(before, event.change);
                    prop_assert!(after.is_some(), "{:?} after {:?}", event.change, before);
                    reported.insert(number, after);
                }
                prop_assert_eq!(monitor.len(), reported.len());
                if most == usize::MAX {
                    for (number, reported) in &reported {
                        let lately = now - Duration::from_micros(1_100);
                        let (is, was) = (monitor.status(id(*number), now), monitor.status(id(*number), lately));
                        prop_assert!(*reported == is || *reported == was, "{:?} {:?}", reported, is);
                    }
                }
            }
        }
    }
}
