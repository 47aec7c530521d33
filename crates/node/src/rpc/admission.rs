//! Admission control: decides which requests may be in flight at once.
//!
//! The requests of one service, one peer and one nesting depth form a *lane*. The more slots a
//! lane, its service and its peer already hold, the more must be free before the lane *has room*
//! for another request. So stuck handlers and dead members leave slots for healthy lanes. Network
//! switches divide their buffers in the same way ("dynamic thresholds").
//!
//! A large request takes several slots. It is admitted like a small one, so that small ones cannot
//! starve it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headcount_state::MemberId;
use tokio::sync::{Mutex as AsyncMutex, oneshot};
use tokio::time::Instant;

use crate::rpc::answer_times::AnswerTimes;
use crate::rpc::backlog::Backlog;
use crate::rpc::progress::{Progress, Stage};

/// A request gets a slot while its [`load`] is below this multiple of the free slots. So one lane
/// gets up to 2/3 of the slots, and one service or peer up to 8/9.
const LOAD_PER_FREE_SLOT: usize = 8;

/// Each level of nested calls has this many slots more than the level above it. So the innermost
/// calls always make progress, and handlers that call each other do not deadlock.
const SLOTS_PER_DEPTH: usize = 4;

/// Deeper levels get no further slots.
const DEPTH_MAX: u8 = 8;

/// Once this many requests of a lane are on new connections, further requests take turns to dial. A
/// burst of quick calls then reuses the first connections, which saves handshakes.
const DIALS_AT_ONCE: usize = 2;

/// `None` stands for all callers that do not give their name.
type Peer = Option<MemberId>;

/// The position of a request in the queue: its start time, and a sequence number that breaks ties.
type Arrival = (Instant, u64);

/// Identifies a queue of requests. The queue is FIFO, unless its [`Backlog`] shows overload.
#[derive(Clone, Debug)]
pub(crate) struct Lane {
    pub(crate) service: Arc<str>,
    pub(crate) peer: Peer,
    /// The nesting depth: the number of handlers up the call chain that wait for the request.
    pub(crate) depth: u8,
}

/// A fixed number of slots. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Slots(Arc<Mutex<State>>);

/// A slot, or a place in the queue for one. Dropping it gives up either.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Slots,
    lane: Lane,
    arrival: Arrival,
    weight: usize,
    /// Resolves when the slot is granted. `None` once the holder knows of the grant.
    granted: Option<oneshot::Receiver<()>>,
}

#[derive(Debug, Default)]
struct State {
    size: usize,
    slots_per_depth: usize,
    held: usize,
    /// The number of requests that hold the slots.
    holders: usize,
    /// Numbers the requests in the order of their arrival.
    arrivals: u64,
    held_by_peer: BTreeMap<(u8, Peer), usize>,
    services: BTreeMap<(u8, Arc<str>), Service>,
}

/// The lanes of one service and depth.
#[derive(Debug, Default)]
struct Service {
    held: usize,
    lanes: BTreeMap<Peer, LaneState>,
    /// The arrival of the first waiting request of each lane.
    first_waiting: BTreeSet<(Arrival, Peer)>,
}

#[derive(Debug, Default)]
struct LaneState {
    held: usize,
    /// The queue: each request's weight, and the channel that grants its slot.
    waiting: BTreeMap<Arrival, (usize, oneshot::Sender<()>)>,
    last_retry: Option<Arc<AsyncMutex<Instant>>>,
    /// Each request on a new connection holds a clone.
    dials: Arc<()>,
    last_dial: Option<Instant>,
    /// Whether the most recently finished request timed out.
    is_stuck: bool,
    times: AnswerTimes,
    backlog: Backlog,
    refusals: u64,
    /// Indexed by [`Stage`].
    progress: [Progress; 2],
}

impl LaneState {
    /// The oldest waiting request that is not stale. If all are stale, the newest, which has the
    /// best chance.
    fn next_waiting(&self) -> Option<Arrival> {
        let oldest = *self.waiting.keys().next()?;
        let Some(stale) = self.backlog.stale_ages(|| self.times.usual()) else {
            return Some(oldest);
        };
        let age = oldest.0.elapsed();
        if !stale.contains(&age) {
            return Some(oldest);
        }
        let mut fresh = self.waiting.range((oldest.0 + (age - stale.start), 0)..);
        fresh.next().or(self.waiting.last_key_value()).map(|(arrival, _)| *arrival)
    }
}

/// The weighted sum of the slots that a request's lane, service and peer hold.
fn load(lane: usize, service: usize, peer: usize) -> usize {
    2 * lane + service + peer
}

impl Slots {
    /// `scale` multiplies the slots for nested calls.
    pub(crate) fn new(size: usize, scale: usize) -> Slots {
        let slots_per_depth = SLOTS_PER_DEPTH * scale;
        Slots(Arc::new(Mutex::new(State { size, slots_per_depth, ..State::default() })))
    }

    /// Takes `weight` slots, or a place in the queue if there is no room.
    pub(crate) fn request(&self, lane: Lane, weight: usize, now: Instant) -> Slot {
        let mut state = self.lock();
        state.arrivals += 1;
        let arrival = (now, state.arrivals);
        // A lane with room has an empty queue, so this request cannot overtake another in its lane.
        let granted = if state.has_room(&lane) {
            state.hold(&lane, weight);
            None
        } else {
            let (grant, granted) = oneshot::channel();
            state.change_lane(&lane, |lane| lane.waiting.insert(arrival, (weight, grant)));
            Some(granted)
        };
        Slot { slots: self.clone(), lane, arrival, weight, granted }
    }

    /// Takes `weight` slots if there is room.
    pub(crate) fn try_take(&self, lane: Lane, weight: usize) -> Option<Slot> {
        Some(self.request(lane, weight, Instant::now())).filter(Slot::is_granted)
    }

    /// See [`Backlog::record_loss`].
    pub(crate) fn record_loss(&self, lane: &Lane, age: Duration, had_room: bool) {
        self.with_lane(lane, |lane| lane.backlog.record_loss(age, had_room));
    }

    /// Accesses a lane more cheaply than [`State::change_lane`]. `access` must not change `held` or
    /// `waiting`.
    fn with_lane<R>(&self, lane: &Lane, access: impl FnOnce(&mut LaneState) -> R) -> R {
        let mut state = self.lock();
        let service = state.services.get_mut(&(lane.depth, Arc::clone(&lane.service)));
        match service.and_then(|service| service.lanes.get_mut(&lane.peer)) {
            Some(lane) => access(lane),
            // The lane was removed with its last request, so changes are discarded.
            None => access(&mut LaneState::default()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // No code panics while it holds the lock.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    pub(crate) fn is_granted(&self) -> bool {
        self.granted.is_none()
    }

    /// Waits until the slot is granted. Cancel safe.
    pub(crate) async fn granted(&mut self) {
        if let Some(granted) = &mut self.granted {
            // The sender is dropped only together with this slot.
            let _ = granted.await;
            self.granted = None;
        }
    }

    fn with_lane<R>(&self, access: impl FnOnce(&mut LaneState) -> R) -> R {
        self.slots.with_lane(&self.lane, access)
    }

    /// The number of slots that this request's lane holds.
    pub(crate) fn held_by_lane(&self) -> usize {
        self.with_lane(|lane| lane.held)
    }

    /// Records whether the request has timed out, and how long its answer took if a handler gave
    /// one.
    pub(crate) fn record_end(&self, is_stuck: bool, answer_time: Option<Duration>) {
        self.with_lane(|lane| {
            lane.is_stuck = is_stuck;
            if let Some(time) = answer_time {
                lane.times.record_answer(time, Instant::now());
                lane.backlog.record_answer();
                lane.progress[Stage::Answer as usize].completed += 1;
            }
        });
    }

    pub(crate) fn record_connect(&self, time: Duration) {
        self.with_lane(|lane| {
            lane.times.record_connect(time);
            lane.progress[Stage::Connection as usize].completed += 1;
        });
    }

    pub(crate) fn progress<R>(&self, stage: Stage, read: impl FnOnce(&Progress) -> R) -> R {
        self.with_lane(|lane| read(&lane.progress[stage as usize]))
    }

    /// The time that a request must have left to be sent. Zero without overload. Also zero if the
    /// lane is stuck, because only a request that is sent can show that the lane has recovered.
    pub(crate) fn required_time(&self, needs_connection: bool) -> Duration {
        self.with_lane(|lane| match lane.backlog.is_overloaded() && !lane.is_stuck {
            true => lane.times.least(needs_connection),
            false => Duration::ZERO,
        })
    }

    pub(crate) fn record_refusal(&self) {
        self.with_lane(|lane| lane.refusals += 1);
    }

    /// How many requests of this lane the member has refused for lack of room.
    pub(crate) fn refusals(&self) -> u64 {
        self.with_lane(|lane| lane.refusals)
    }

    /// Whether a request of this age would probably be lost.
    pub(crate) fn is_stale(&self, age: Duration) -> bool {
        let stale = self.with_lane(|lane| lane.backlog.stale_ages(|| lane.times.usual()));
        stale.is_some_and(|stale| stale.contains(&age))
    }

    /// Whether the most recently finished request of this lane timed out.
    pub(crate) fn is_stuck(&self) -> bool {
        self.with_lane(|lane| lane.is_stuck)
    }

    /// Returns a permit to open a connection, to be held until the reply. Beyond [`DIALS_AT_ONCE`]
    /// permits, a request gets one only if its lane has not dialed since `last_try`. So dialing
    /// slows down when handshakes keep the runtime busy.
    pub(crate) fn try_dial(&self, last_try: Option<Instant>, now: Instant) -> Option<Arc<()>> {
        self.with_lane(|lane| {
            if last_try < lane.last_dial && Arc::strong_count(&lane.dials) > DIALS_AT_ONCE {
                return None;
            }
            lane.last_dial = Some(now);
            Some(Arc::clone(&lane.dials))
        })
    }

    /// When the lane last sent a paced request: a retry after a refusal, or a queued request of a
    /// stuck lane. Paced requests queue for this lock instead of reserving a time, so a cancelled
    /// request delays no other.
    pub(crate) fn last_retry(&self, now: Instant) -> Arc<AsyncMutex<Instant>> {
        self.with_lane(|lane| {
            Arc::clone(lane.last_retry.get_or_insert_with(|| Arc::new(AsyncMutex::new(now))))
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.slots.lock();
        if state.change_lane(&self.lane, |lane| lane.waiting.remove(&self.arrival)).is_none() {
            state.release(&self.lane, self.weight);
        }
    }
}

impl State {
    fn load_limit(&self, depth: u8) -> usize {
        let size = self.size + self.slots_per_depth * usize::from(depth.min(DEPTH_MAX));
        // A large request can take more slots than were free. Its nested calls must still run, so a
        // depth that holds no slot may admit one request.
        let is_unused = || {
            self.held_by_peer.range((depth, None)..).next().is_none_or(|((at, _), _)| *at != depth)
        };
        let is_reserved = (1..=DEPTH_MAX).contains(&depth) && self.holders < size && is_unused();
        LOAD_PER_FREE_SLOT * size.saturating_sub(self.held).max(is_reserved.into())
    }

    fn has_room(&self, lane: &Lane) -> bool {
        let service = self.services.get(&(lane.depth, Arc::clone(&lane.service)));
        self.has_room_in(service.unwrap_or(&Service::default()), lane.depth, lane.peer)
    }

    fn has_room_in(&self, service: &Service, depth: u8, peer: Peer) -> bool {
        let by_lane = service.lanes.get(&peer).map_or(0, |lane| lane.held);
        let by_peer = self.held_by_peer.get(&(depth, peer)).copied().unwrap_or_default();
        load(by_lane, service.held, by_peer) < self.load_limit(depth)
    }

    fn hold(&mut self, lane: &Lane, weight: usize) {
        self.held += weight;
        self.holders += 1;
        *self.held_by_peer.entry((lane.depth, lane.peer)).or_default() += weight;
        self.change_lane(lane, |lane| lane.held += weight);
    }

    /// Frees the slots of a request, and admits the waiting requests that then have room.
    fn release(&mut self, lane: &Lane, weight: usize) {
        self.held -= weight;
        self.holders -= 1;
        let peer = (lane.depth, lane.peer);
        if let Some(held) = self.held_by_peer.remove(&peer).filter(|held| *held > weight) {
            self.held_by_peer.insert(peer, held - weight);
        }
        self.change_lane(lane, |lane| lane.held -= weight);
        let choose = |lane: &mut LaneState| {
            let arrival = lane.next_waiting()?;
            Some((arrival, lane.waiting.get(&arrival)?.0))
        };
        while let Some(next) = self.oldest_with_room()
            && let Some((arrival, weight)) = self.change_lane(&next, choose)
        {
            self.hold(&next, weight);
            if let Some((_, grant)) = self.change_lane(&next, |lane| lane.waiting.remove(&arrival))
            {
                // The receiver is dropped only after its slot has left the queue.
                let _ = grant.send(());
            }
        }
    }

    /// Of the lanes with room, the lane whose first request has waited longest. Unless its whole
    /// service is at the limit, a lane lacks room only if its peer holds slots. So the number of
    /// slots bounds the lanes that the search skips in a service, however many are waiting.
    fn oldest_with_room(&self) -> Option<Lane> {
        let candidates = self.services.iter().filter_map(|((depth, name), service)| {
            if load(0, service.held, 0) >= self.load_limit(*depth) {
                return None;
            }
            let mut waiting = service.first_waiting.iter();
            let (arrival, peer) = waiting.find(|(_, to)| self.has_room_in(service, *depth, *to))?;
            Some((*arrival, name, *peer, *depth))
        });
        let (_, service, peer, depth) = candidates.min_by_key(|(arrival, ..)| *arrival)?;
        Some(Lane { service: Arc::clone(service), peer, depth })
    }

    /// Applies `change` to a lane, and updates its service's `held` and `first_waiting`. Removes
    /// the lane and the service once they are unused.
    fn change_lane<R>(&mut self, lane: &Lane, change: impl FnOnce(&mut LaneState) -> R) -> R {
        let key = (lane.depth, Arc::clone(&lane.service));
        let service = self.services.entry(key.clone()).or_default();
        let state = service.lanes.entry(lane.peer).or_default();
        let first = |state: &LaneState| state.waiting.keys().next().map(|at| (*at, lane.peer));
        if let Some(first) = first(state) {
            service.first_waiting.remove(&first);
        }
        service.held -= state.held;
        let result = change(state);
        service.held += state.held;
        service.first_waiting.extend(first(state));
        if state.held == 0 && state.waiting.is_empty() {
            service.lanes.remove(&lane.peer);
        }
        if service.lanes.is_empty() {
            self.services.remove(&key);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn lane(service: usize, peer: usize, depth: u8) -> Lane {
        let peer = Some(MemberId::of(&peer.to_string()));
        Lane { service: service.to_string().into(), peer, depth }
    }

    fn fill(slots: &Slots, lane: impl Fn(usize) -> Lane) -> Vec<Slot> {
        (0..1_000).filter_map(|number| slots.try_take(lane(number), 1)).collect()
    }

    fn is_waiting(slot: &Slot) -> bool {
        slot.granted.as_ref().is_some_and(oneshot::Receiver::is_empty)
    }

    #[test]
    fn a_lane_a_service_and_a_peer_each_leave_room_for_others() {
        let slots = Slots::new(192, 1);
        assert_eq!(fill(&slots, |_| lane(0, 0, 0)).len(), 128);
        assert_eq!(fill(&slots, |peer| lane(0, peer, 0)).len(), 171);
        assert_eq!(fill(&slots, |service| lane(service, 0, 0)).len(), 171);
        assert_eq!(fill(&slots, |number| lane(number, number, 0)).len(), 192);
    }

    #[test]
    fn each_depth_has_room_when_the_levels_above_it_are_full() {
        let slots = Slots::new(192, 1);
        let levels = (0..=DEPTH_MAX).map(|depth| fill(&slots, |it| lane(it, it, depth)));
        let levels: Vec<_> = levels.collect();
        assert_eq!(Vec::from_iter(levels[1..].iter().map(Vec::len)), [4; 8]);
    }

    #[test]
    fn each_depth_has_room_when_large_requests_have_taken_more_than_was_free() {
        let slots = Slots::new(192, 1);
        let level =
            |depth| (0..1_000).filter_map(|it| slots.try_take(lane(it, it, depth), 15)).collect();
        let levels: Vec<Vec<Slot>> = (0..=DEPTH_MAX + 1).map(level).collect();
        assert_eq!(
            levels.iter().map(Vec::len).collect::<Vec<_>>(),
            [13, 1, 1, 1, 1, 1, 1, 1, 1, 0]
        );
        drop(levels);
        assert_eq!(fill(&slots, |it| lane(it, it, 0)).len(), 192);
    }

    #[test]
    fn no_request_waits_while_it_has_room_and_nothing_is_left_behind() {
        let (slots, mut rng) = (Slots::new(12, 1), Xoshiro256PlusPlus::seed_from_u64(0));
        let mut all: Vec<Slot> = Vec::new();
        for _ in 0..3_000 {
            if rng.random_range(0..60) < all.len() {
                all.remove(rng.random_range(0..all.len()));
            } else {
                let (service, peer) = (rng.random_range(0..3), rng.random_range(0..3));
                all.push(slots.request(
                    lane(service, peer, rng.random_range(0..2)),
                    1,
                    Instant::now(),
                ));
            }
            let state = slots.lock();
            assert_eq!(state.held, all.iter().filter(|slot| !is_waiting(slot)).count());
            assert!(state.held <= 12 + SLOTS_PER_DEPTH);
            assert!(!all.iter().any(|slot| is_waiting(slot) && state.has_room(&slot.lane)));
        }
        all.clear();
        let state = slots.lock();
        assert!(state.held == 0 && state.services.is_empty() && state.held_by_peer.is_empty());
    }
}
