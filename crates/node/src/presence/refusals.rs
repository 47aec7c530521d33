//! Tells a crashed peer from a rejecting firewall, by the streams of fast crash detection (wills).
//!
//! Both refuse connections, but only the peer's host can close a stream in order. So a stream stays open after the engine's
//! verdict, until the next ack of any host: a process that hangs may be killed later.

use std::collections::BTreeMap;

use headcount_state::{MemberId, Time};
use headcount_swim::{Detector, Engine, WillId};

use super::Contact;
use super::peers::Peers;

/// A new peer gives its will within this many periods.
const WILL_PERIODS: u32 = 2;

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
    /// When the stream ended, or the engine was done with it.
    ended: Option<Time>,
    is_closed_in_order: bool,
}

impl Refusals {
    pub(super) fn new(takes_wills: bool) -> Refusals {
        Refusals { takes_wills, wills: BTreeMap::new() }
    }

    /// Returns the member's earlier will.
    pub(super) fn will_taken(&mut self, member: MemberId, id: WillId) -> Option<WillId> {
        let will = HeldWill { id, ended: None, is_closed_in_order: false };
        self.wills.insert(member, will).map(|earlier| earlier.id)
    }

    /// Returns whether the will is held here.
    pub(super) fn will_ended(&mut self, now: Time, id: WillId, in_order: bool) -> bool {
        let Some(will) = self.wills.values_mut().find(|will| will.id == id) else { return false };
        will.ended = Some(now);
        will.is_closed_in_order |= in_order;
        true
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
        contact: Contact,
        peers: &Peers,
    ) -> impl Fn(MemberId) -> bool + use<'a> {
        let has_closed = |id| self.wills.get(&id).map(|will| will.is_closed_in_order);
        let config = engine.config();
        let uses_wills = self.takes_wills && config.detector == Detector::Observers;

        let without_will = match contact {
            // A node holds only about three wills, so their streams decide for the other peers too.
            Contact::Ended { .. } if !self.wills.is_empty() => {
                peers.expected().all(|peer| has_closed(peer.saved.id()) != Some(false))
            }
            // A process that crashes just after its start has given no will yet.
            Contact::Ended { began, .. }
                if uses_wills && engine.host_acked() < began + config.period * WILL_PERIODS =>
            {
                true
            }
            _ => engine.trusts_refusals(),
        };
        move |id| has_closed(id).unwrap_or(without_will)
    }
}
