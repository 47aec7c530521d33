//! Whether this node is isolated: it expects other members, and hears none.
//!
//! ```text
//!   no heartbeat for 3 periods ──> Isolated ─┬─ a heartbeat ──────────────────> Reconnected
//!                                            └─ no member or seed is missing ─> no longer isolated
//! ```
//! With `swim` and `lifeguard`, the periods are the longest adaptive ones, and a probe must have
//! failed in the silence. After a stall of this node, the peers get one more period. An agent that
//! hears its own sessions is not isolated, because it still judges members.

use std::time::Duration;

use headcount_state::{MemberId, Time};

use super::{CRASH_DETECTION_TIMES, silence_limit};
use crate::event::Event;
use crate::optional_time::OptionalTime;
use crate::shared::SharedState;
use crate::shared::context::Context;
use crate::timers::Timer;

/// Many parts read `isolated` and `last_heard`, so the engine keeps these two in [`SharedState`].
#[derive(Debug, Default)]
pub(crate) struct Isolation {
    /// [`Event::Isolated`] has not been followed by [`Event::Reconnected`] yet.
    is_reported: bool,
    /// Until then the current silence is no isolation, because this node stood still itself.
    grace: Option<Time>,
}

impl Isolation {
    /// After a stall of this node. The peers may have been paused too, so they get a period to
    /// answer. That happens once in each silence, so that a node that keeps stalling still reports
    /// its isolation.
    pub(crate) fn postpone(&mut self, shared: &SharedState, now: Time) {
        if !shared.isolated {
            self.grace.get_or_insert(now + shared.config.period);
        }
    }

    /// Whether this node is isolated now. `misses_others`: a member other than a session is missing,
    /// or a seed.
    pub(crate) fn is_isolated(
        &self,
        cx: &Context<'_>,
        has_probed_in_vain: bool,
        misses_others: impl FnOnce() -> bool,
    ) -> bool {
        let is_postponed = self.grace.is_at_or_after(cx.now);
        let is_silent = cx.now.since(cx.last_heard) > silence_limit(cx.config);
        let expects_others =
            !cx.peers.is_empty() || (cx.table.occupancy().roster > 0 && misses_others());
        cx.table.is_member() && is_silent && has_probed_in_vain && !is_postponed && expects_others
    }

    /// This node is isolated. Returns an event once in each silence.
    pub(crate) fn report(&mut self) -> Option<Event> {
        (!std::mem::replace(&mut self.is_reported, true)).then_some(Event::Isolated)
    }

    /// A frame of another process has arrived. Returns an event if the isolation was reported.
    pub(crate) fn end_silence(&mut self) -> Option<Event> {
        self.grace = None;
        std::mem::take(&mut self.is_reported).then_some(Event::Reconnected)
    }
}

/// Sets the next check of the view earlier if an isolation can begin before it. So the isolation is
/// reported as soon as it begins, not up to a period later.
pub(crate) fn schedule_check(cx: &mut Context<'_>) {
    let isolated_at = cx.last_heard + silence_limit(cx.config) + Duration::from_micros(1);
    let is_earlier = cx.timers.get(Timer::ViewCheck).is_after(isolated_at);
    if isolated_at > cx.now && is_earlier {
        cx.timers.set(Timer::ViewCheck, Some(isolated_at));
    }
}

/// Whether a refused connection shows that a process has ended. For an isolated node, it may come
/// from a firewall. The exception is a silence that began with a proven crash, because the crashes
/// just after it get no proof.
pub(crate) fn trusts_refusals(
    shared: &SharedState,
    is_proven_dead: impl Fn(MemberId) -> bool,
) -> bool {
    let lately = shared.last_heard - shared.config.detection_time * CRASH_DETECTION_TIMES;
    let mut lost = shared.lost.latest().take_while(|(_, at)| *at >= lately);
    !shared.isolated || lost.any(|(id, _)| is_proven_dead(id))
}
