//! A newcomer whose name a live process has already.
//!
//! ```text
//!   newcomer ── introduces itself ──> a member that knows the owner of the name refuses, and answers
//!                                     with the owner's record
//!   newcomer stands aside and pings the owner
//!       an answer ────────────────> it waits until the owner is dead
//!       none, or from another one ─> it takes the name
//! ```
//! `headcount-state` resolves the conflicts of a process that has known other members. If that
//! process loses and has no peers that could observe the winner, it checks the winner in the same
//! way.
//!
//! The newcomer pings, because a seed would need state for each newcomer. The merge rule cannot
//! prefer the older process, because it must not depend on the order of claims.

use headcount_state::{Time, Update};

use crate::engine::Engine;

impl Engine {
    /// Leaves the name to the process that the update is about, if it has the name already and this
    /// node has never known another member.
    pub(in crate::engine) fn stands_aside(&mut self, now: Time, update: &Update) -> bool {
        let is_newcomer = !self.met_others && !self.shared.leaving;
        let change = if is_newcomer { self.shared.table.stand_aside(now, update) } else { None };
        if let Some(change) = change {
            self.own_changed(now, change);
        }
        change.is_some()
    }
}
