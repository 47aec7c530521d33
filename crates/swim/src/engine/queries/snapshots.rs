//! Keeps a snapshot of the members current, in time proportional to the changes.
//!
//! ```text
//!   a record or a missing member changed ──┐
//!   an event names a member ───────────────┼─> these members are read again ──> the next snapshot
//!   a review, for the volatile members ────┘
//! ```
//! An observation of this node, such as flap damping, begins with an event or a changed record. It
//! may end without either. So a member that has one is volatile, until a review finds that it has
//! none.

use std::collections::BTreeSet;

use headcount_state::{MemberId, Time};

use crate::engine::Engine;
use crate::event::Event;
use crate::member::{Member, Members};
use crate::view::ACCUSED_MAX;

/// The latest snapshot of one engine. An engine supports only one of these.
#[derive(Debug)]
pub struct Snapshots {
    latest: Members,
    /// The members to read again.
    stale: Vec<MemberId>,
    is_agreement_stale: bool,
    is_review_due: bool,
    volatile: BTreeSet<MemberId>,
    /// The members that the snapshot shows with accusations.
    accused: BTreeSet<MemberId>,
    stranger_changes: u64,
    /// The missing members that had a successor at the last update.
    replaced: Vec<MemberId>,
    replacement_changes: u64,
}

impl Snapshots {
    /// Takes the first snapshot.
    pub fn new(engine: &mut Engine, now: Time) -> Snapshots {
        let recorded = engine.table().records().map(|record| record.id());
        let mut snapshots = Snapshots {
            latest: Members::new([], engine.table(), engine.agreement(now)),
            stale: recorded.collect(),
            is_agreement_stale: false,
            is_review_due: false,
            volatile: BTreeSet::new(),
            accused: BTreeSet::new(),
            stranger_changes: 0,
            replaced: Vec::new(),
            replacement_changes: 0,
        };
        snapshots.update(engine, now);
        snapshots
    }

    /// The snapshot of the last update.
    pub fn latest(&self) -> &Members {
        &self.latest
    }

    /// Makes the next update show the effect of an event. Every event of the engine must pass here.
    pub fn note(&mut self, event: &Event) {
        match event.member() {
            Some(member) => self.stale.push(member.id()),
            None => self.is_agreement_stale = true,
        }
    }

    /// Makes the next update include what changes without an event. Call it at least once a period.
    pub fn review(&mut self) {
        (self.is_review_due, self.is_agreement_stale) = (true, true);
    }

    /// Updates the snapshot. Returns the members that may have changed, in the snapshot or as
    /// missing members.
    pub fn update(&mut self, engine: &mut Engine, now: Time) -> Vec<MemberId> {
        let ids = self.take_stale(engine);
        let mut changes = Vec::new();
        for &id in &ids {
            let member = engine.member(id).filter(|member| engine.is_listed(member, now));
            set(&mut self.volatile, id, member.as_ref().is_some_and(Member::is_volatile));
            set(
                &mut self.accused,
                id,
                member.as_ref().is_some_and(|it| !it.accusations().is_empty()),
            );
            if member.as_ref() != self.latest.shared(id).map(|shown| &**shown) {
                changes.push((id, member));
            }
        }
        let table = engine.table();
        let mut agreement = self.latest.agreement();
        // Counting takes a pass over the peers heard lately, and a tag does not change the result.
        if std::mem::take(&mut self.is_agreement_stale)
            || table.summary().view_id != self.latest.view_id()
            || engine.shared.lost.len() != agreement.failed
        {
            agreement = engine.agreement(now);
        }
        self.latest.update(changes, table, agreement);
        ids
    }

    fn take_stale(&mut self, engine: &mut Engine) -> Vec<MemberId> {
        let mut ids = std::mem::take(&mut self.stale);
        ids.append(&mut engine.shared.table.take_changed());
        ids.append(&mut engine.shared.lost.take_changed());
        let replacements = &engine.view.replacements;
        if self.replacement_changes != replacements.changes() {
            self.replacement_changes = replacements.changes();
            ids.extend(std::mem::replace(&mut self.replaced, replacements.replaced().collect()));
            ids.extend(&self.replaced);
        }
        let strangers = &engine.view.strangers;
        let own = engine.table().own_id();
        let have_strangers_changed =
            std::mem::replace(&mut self.stranger_changes, strangers.changes())
                != strangers.changes();
        // A node that stops being a member drops its observations.
        if std::mem::take(&mut self.is_review_due) || have_strangers_changed || ids.contains(&own) {
            ids.extend(self.volatile.iter().copied().chain(strangers.ids()).chain([own]));
            if self.accused.len() > ACCUSED_MAX {
                ids.extend(&self.accused);
            }
        }
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}

fn set(ids: &mut BTreeSet<MemberId>, id: MemberId, is_included: bool) {
    match is_included {
        true => ids.insert(id),
        false => ids.remove(&id),
    };
}
