//! Name conflicts: two live processes of one name, of which this one is displaced.
//!
//! ```text
//!   displaced without any peer      ──> ping the owner of the name each period ── no answer for 3 periods,
//!                                       or for half of one if its port refuses ──> take the name
//!   displaced, members heard lately ──> they observe the owner of the name; their claims count
//!   displaced, nobody heard lately  ──> ping the owner each period ── silent as long as a suspicion
//!                                       lasts ──> forget all members, and take the name back
//! ```
//! Without this the name would be extinct when its owner and all others die. The table does not
//! tell whether anybody is left: a displaced process judges no member, so it shows the dead ones as
//! alive. That is also why it forgets them. It still contacts their addresses, as those of failed
//! members.

use headcount_state::{Standing, Time};

use super::suspicion::SuspicionTimeout;
use crate::detector::{Conclusion, FailureDetector};
use crate::shared::context::Context;
use crate::shared::pings::Purpose;

/// A newcomer takes its name if the owner has not answered for this many periods.
const NEWCOMER_PERIODS: u32 = 3;

/// The watch over the process that owns this node's name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NameConflict {
    /// When the owner last answered, or the watch began.
    last_ack: Time,
    /// This node had no peers when it was displaced, and the owner has not answered it yet.
    unproven: bool,
    /// The owner's port refused a stream.
    refused: bool,
}

impl NameConflict {
    /// The owner answered a ping, or another process in its place. True if that shows that the name
    /// is free.
    fn answered(&mut self, now: Time, by_owner: bool) -> bool {
        if by_owner {
            self.last_ack = now;
            self.unproven = false;
        }
        self.unproven
    }

    /// The port of the owner refused a stream. A firewall can do that, too, but then datagrams may
    /// pass.
    pub(super) fn port_refused(&mut self) {
        self.refused = true;
    }
}

impl FailureDetector {
    /// This node was displaced, and has no peer to ask: checks whether the owner of its name is
    /// alive.
    pub(crate) fn begin_name_check(&mut self, cx: &mut Context<'_>) {
        self.name_conflict =
            Some(NameConflict { last_ack: cx.now, unproven: true, refused: false });
        self.ping_name_owner(cx);
    }

    /// Once per period. True if this node is displaced, and the owner of the name and all members
    /// are gone.
    pub(crate) fn watch_name_owner(&mut self, cx: &mut Context<'_>) -> bool {
        let hears_nobody = cx.heartbeats.is_empty();
        let unproven = self.name_conflict.is_some_and(|conflict| conflict.unproven);
        let displaced = matches!(cx.table.standing(), Standing::Displaced { .. });
        if !displaced || !hears_nobody && !unproven {
            self.name_conflict = None;
            return false;
        }

        let begun = NameConflict { last_ack: cx.now, unproven: false, refused: false };
        let conflict = *self.name_conflict.get_or_insert(begun);
        let patience = match cx.has_observers() {
            _ if unproven => cx.config.period * NEWCOMER_PERIODS,
            true => cx.config.detection_time,
            false => SuspicionTimeout::new(cx.config, cx.table.live_len()).least(),
        };

        let silent = cx.now.since(conflict.last_ack) >= patience;
        match silent {
            false => self.ping_name_owner(cx),
            true if unproven => self.name_is_free(),
            true => {}
        }
        silent && !unproven
    }

    /// Pings the owner by datagram and by stream: one of the two may be blocked.
    fn ping_name_owner(&mut self, cx: &mut Context<'_>) {
        let id = cx.table.own_id();
        let patience = cx.config.detection_time;
        cx.ping(id, Purpose::NameConflict, cx.config.period / 2, patience);
        self.ping_by_stream(cx, id, Purpose::NameConflict);
    }

    /// The owner answered a ping, or another process in its place.
    pub(super) fn name_owner_pinged(&mut self, now: Time, by_owner: bool) {
        if self.name_conflict.as_mut().is_some_and(|conflict| conflict.answered(now, by_owner)) {
            self.name_is_free();
        }
    }

    /// A datagram to the owner was not answered in time.
    pub(super) fn name_owner_late(&mut self) {
        if self.name_conflict.is_some_and(|conflict| conflict.unproven && conflict.refused) {
            self.name_is_free();
        }
    }

    fn name_is_free(&mut self) {
        self.name_conflict = None;
        self.conclude(Conclusion::NameIsFree);
    }
}
