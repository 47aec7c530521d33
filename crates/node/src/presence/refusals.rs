//! Tells a crashed peer from a rejecting firewall, by the streams of fast crash detection (wills).
//!
//! Both refuse connections, but only the peer's host can close a stream in order. So a stream stays
//! open after the engine's verdict, until the next ack of any host: a process that hangs may be
//! killed later.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{Instance, MemberId, Time};
use headcount_swim::{Detector, Engine, Will, WillId};

use super::ContactState;
use super::peers::Peers;

/// A new peer gives its will within this many periods.
const WILL_PERIODS: u32 = 2;

/// Ports are probed for this long after the end of the contact or of a will. The engine's slow
/// retries then take over.
const PROBE_TIME: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(super) struct Refusals {
    /// Fast crash detection is not turned off.
    takes_wills: bool,
    /// The wills that have been open since the latest ack.
    wills: BTreeMap<MemberId, HeldWill>,
}

#[derive(Debug)]
struct HeldWill {
    id: WillId,
    /// The process that gave the will.
    instance: Option<Instance>,
    /// When the stream ended, or the engine was done with it.
    ended: Option<Time>,
    is_closed_in_order: bool,
    /// Both ports of the process have refused a probe.
    has_refused: bool,
}

impl Refusals {
    pub(super) fn new(takes_wills: bool) -> Refusals {
        Refusals { takes_wills, wills: BTreeMap::new() }
    }

    /// Returns the member's earlier will.
    pub(super) fn will_taken(&mut self, will: Will, id: WillId) -> Option<WillId> {
        let held = HeldWill {
            id,
            instance: will.instance(),
            ended: None,
            is_closed_in_order: false,
            has_refused: false,
        };
        self.wills.insert(will.member(), held).map(|earlier| earlier.id)
    }

    /// Returns whether the will is held here.
    pub(super) fn will_ended(&mut self, now: Time, id: WillId, in_order: bool) -> bool {
        let Some(will) = self.wills.values_mut().find(|will| will.id == id) else { return false };
        will.ended = Some(now);
        will.is_closed_in_order |= in_order;
        true
    }

    /// Keeps the refusal, because a container's address may be gone by the time of the verdict.
    pub(super) fn ports_refused(&mut self, id: WillId) {
        if let Some(will) = self.wills.values_mut().find(|will| will.id == id) {
            will.has_refused = true;
        }
    }

    /// Whether the ports of the member's latest known process have refused a probe.
    pub(super) fn has_refused(&self, engine: &Engine, member: MemberId) -> bool {
        let latest = engine.table().get(member).map(|record| record.claim.life().instance);
        self.wills.get(&member).is_some_and(|will| will.has_refused && will.instance == latest)
    }

    /// Drops the wills that ended before an acknowledged ping was sent.
    pub(super) fn drop_spent_wills(&mut self, acked: Time, mut close: impl FnMut(WillId)) {
        self.wills.retain(|_, will| {
            let is_spent = will.ended.is_some_and(|ended| ended < acked);
            if is_spent {
                close(will.id);
            }
            !is_spent
        });
    }

    /// Returns a predicate: whether a refused connection shows that a peer's process has ended.
    pub(super) fn shows_end<'a>(
        &'a self,
        engine: &Engine,
        contact: ContactState,
        peers: &Peers,
    ) -> impl Fn(MemberId) -> bool + use<'a> {
        let has_closed = |id| self.wills.get(&id).map(|will| will.is_closed_in_order);
        let without_will = match contact {
            // A node holds only about three wills, so their streams decide for the other peers too.
            ContactState::Ended { .. } if !self.wills.is_empty() => {
                peers.expected().all(|peer| has_closed(peer.saved.id()) != Some(false))
            }
            ContactState::Ended { began, .. } if self.ended_before_wills(engine, began) => true,
            _ => engine.trusts_refusals(),
        };
        move |id| has_closed(id).unwrap_or(without_will)
    }

    /// Whether to probe the ports of failed peers. Without wills, a probe would only get a
    /// firewall's refusal sooner.
    pub(super) fn needs_probes(&self, now: Time, engine: &Engine, contact: ContactState) -> bool {
        let ContactState::Ended { began, at } = contact else { return false };
        let latest_end = self.wills.values().filter_map(|will| will.ended).fold(at, Time::max);
        (!self.wills.is_empty() || self.ended_before_wills(engine, began))
            && now < latest_end + PROBE_TIME
    }

    /// A process that crashes just after the contact `began` has given no will yet.
    fn ended_before_wills(&self, engine: &Engine, began: Time) -> bool {
        let config = engine.config();
        let uses_wills = self.takes_wills && config.detector == Detector::Observers;
        uses_wills && engine.host_acked() < began + config.period * WILL_PERIODS
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::publisher::tests::engine_with_peers;

    #[test]
    fn ports_are_probed_only_with_wills_and_for_two_minutes() {
        let engine = engine_with_peers(1, Time::ZERO);
        let contact = ContactState::Ended { began: Time::ZERO, at: Time::ZERO };
        for (takes_wills, seconds, expected) in
            [(true, 119, true), (true, 120, false), (false, 0, false)]
        {
            let now = Time::ZERO + Duration::from_secs(seconds);
            assert_eq!(
                Refusals::new(takes_wills).needs_probes(now, &engine, contact),
                expected,
                "{seconds}"
            );
        }
    }
}
