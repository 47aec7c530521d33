//! This node's own links: which live members are *unreachable* from here, and so get no work from
//! this node.
//!
//! ```text
//!   sweep.rs ── pings the members that this node does not observe
//!     │
//!     v
//!   silence.rs ────── no ack or vouch for almost three detection times ──┐
//!   measurement.rs ── fewer than five acks for ten pings ────────────────┼──> unreachable
//!   reach.rs ──────── nobody was heard for the detection time ───────────┘
//! ```
//! `reach.rs` also reports long silences and bad links in this node's attributes.
//!
//! # Rules
//! - Only `silence.rs`, `measurement.rs` and `reach.rs` make a member unreachable.
//!   `../records/link_state.rs` holds the result for each link, and says when it ends. A member
//!   stays unreachable until it answers, even if it moves or the cluster's parameters change.
//! - `sweep.rs` marks no member itself. But once it has tried a link, another member's vouch no
//!   longer ends the silence, so `silence.rs` marks the member unless it answers.
//! - This part fails no member. Two things lead back to the verdicts: the detector takes the result
//!   of a measurement to a link test, and `silence.rs` may repeat a scheduled ping, whose loss
//!   opens an investigation.
//! - It borrows a [`Base`], and cannot reach the rest of the detector.
//! - The head of each file has its rules, with their reasons and tests.

mod measurement;
mod reach;
mod silence;
mod sweep;

use headcount_state::{MemberId, Time};

use self::measurement::Measurements;
pub(super) use self::measurement::PINGS;
#[cfg(test)]
pub(super) use self::measurement::is_behind_full_queue;
use self::reach::Reach;
use self::silence::Healing;
use self::sweep::Sweep;
use super::base::Base;
use super::records::{MemberRecord, Records};
use crate::lifecycle::{LifeCycle, life_cycle_of};
use crate::shared::context::Context;

/// What this node is finding out about its links, and what other members report about theirs.
#[derive(Debug, Default)]
pub(super) struct Links {
    measurements: Measurements,
    reach: Reach,
    healing: Healing,
    sweep: Sweep,
}

life_cycle_of!(Links: measurements, reach);

impl Links {
    /// Drops all records, because they depend on the previous configuration. An unreachable member
    /// must still answer before it gets work. The reports of other members stay.
    pub(super) fn reset(&mut self, cx: &Context<'_>, base: &mut Base<'_>) {
        let unreachable = base.records.select(MemberRecord::is_unreachable);
        *base.records = Records::new(cx.config);
        self.require_acks(cx, base, unreachable);
        self.healing = Healing::default();
        self.sweep = Sweep::default();
    }

    /// Drops what this node found at a member's old address. An unreachable member must still
    /// answer before it gets work.
    pub(super) fn member_moved(&mut self, now: Time, base: &mut Base<'_>, id: MemberId) {
        let was_unreachable = base.records.get(id).is_unreachable();
        base.records.forget(id);
        if was_unreachable {
            base.records.await_ack(now, id);
        }
        self.measurements.forget(id);
    }

    pub(super) fn drop_measurements(&mut self) {
        self.measurements.clear();
    }

    /// The members that report that they cannot reach this one.
    pub(super) fn reporters(&self, id: MemberId) -> impl Iterator<Item = MemberId> {
        self.reach.reporters(id)
    }
}
