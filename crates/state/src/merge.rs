//! Merges one received claim into a table.
//!
//! ```text
//! latest(x) = the larger of x's record and x's grave
//!
//!   c <= latest(x)         nothing changes; ANSWER with latest(x) if the sender needs it
//!   c live                 the record becomes c
//!   c dead, x unknown      c goes into the graveyard: no record, no event, no gossip
//!   c dead, x a member     trust = VerifyFirst: CHECK with x first; Accept: the record becomes c
//! ```
//! Attributes join by their own version, independently of the claim.
//!
//! Two rules connect the two parts: a live record never shows the attributes of another process,
//! and a table accepts the attributes of a life only if it has a claim about that life.
//!
//! # Why these rules
//! - **An outdated claim is answered with the newer one**, if it is live or the newer one is dead.
//!   This is how a live member learns that others have forgotten it. Each answer is larger than the
//!   claim that it answers, so an exchange of answers ends once the versions stop changing.
//! - **The death of an unknown member creates no record.** Otherwise nodes that never knew the
//!   member would announce its death. The claim goes into the *graveyard*, a local cache of expired
//!   tombstones.
//! - **Verification keeps the sides of a healed partition from removing each other's members.** The
//!   engine asks for it if a failure of a live member is older than five periods, closes a
//!   generation, or is older than the member's last answer. The failure detector adds more cases.
//!   The member is shown as suspect, and is sent the claim. The claim is held outside the table for
//!   up to three periods, so that gossip cannot spread it ahead of its refutation.
//!
//! # Forgetting dead members
//! - **A tombstone** is the record of a dead member. It is kept for `tombstone_ttl` from the time
//!   of the claim, and for at least half of that from its arrival. The claim then moves to the
//!   graveyard.
//! - **Forgetting a member closes its generation.** A delayed `alive(5, incarnation 1)` would
//!   override `failed(5, incarnation 0)`, so the graveyard stores `closed(5)` instead. If the
//!   member turns out to be alive, it takes generation 6.
//! - **The graveyard** is neither gossiped nor hashed. A joining node receives the latest 256
//!   entries, so that a rolling restart does not make the cluster forget its dead members.
//! - **A node is stale** if it has been alone for longer than graveyard entries are kept. The
//!   members in its table may have been dead for a long time. It drops their records, keeps their
//!   addresses, takes a new generation, and joins again. Only a lone node becomes stale, so a group
//!   of nodes that returns this late can bring back a dead member's record.

use std::sync::Arc;

use crate::attributes::Attributes;
use crate::claim::{Claim, Life, Status};
use crate::id::MemberId;
use crate::own::OwnChange;
use crate::provenance::Provenance;
use crate::record::Record;
use crate::table::Table;
use crate::time::Time;
use crate::update::Update;

/// Whether to accept at once that a live member is dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// The claim is old, or contradicts a newer ack of the member. Ping the member first.
    VerifyFirst,
    /// Accept the claim.
    Accept,
}

/// The result of a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Merged {
    /// What happened to the claim.
    pub outcome: Outcome,
    /// Whether the table took over newer attributes.
    pub attributes_changed: bool,
    /// Whether the table has newer attributes of the same process. The sender needs them: send
    /// [`Table::answer`].
    pub attributes_outdated: bool,
}

/// What happened to a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The table has this claim already.
    Known,
    /// The table has a larger claim, which the sender does not need.
    Outdated,
    /// The table has a larger claim, and the sender needs it: send [`Table::answer`].
    Answer,
    /// The record became the claim.
    Changed(Change),
    /// A dead claim about an unknown member went into the graveyard.
    Buried,
    /// The member must be pinged before the claim is accepted. Nothing changed.
    Check,
    /// The claim is about a new member or a new process, and came without its attributes. Nothing
    /// changed.
    NeedsAttributes,
    /// The claim is about the owner of the table.
    Own(OwnChange),
    /// The update breaks a bound. Nothing changed.
    Refused(Refusal),
}

/// A change of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The member.
    pub id: MemberId,
    /// What the change means.
    pub kind: ChangeKind,
}

/// What a change of a record means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// An unknown member joined, or one that had left or was evicted came back.
    Joined,
    /// Another process took over the name.
    Restarted,
    /// The same process is back after it was declared dead.
    Recovered,
    /// The member refuted a suspicion.
    Refuted,
    /// The member raised its version without a change of status.
    Renewed,
    /// The member is suspected.
    Suspected,
    /// The member was declared dead.
    Failed,
    /// The member said goodbye.
    Left,
    /// An operator removed the member.
    Evicted,
    /// A larger dead claim about a member that was dead before.
    DeadUpdated,
}

/// Which bound an update breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The generation is too far in the future: see [`Table::max_generation`].
    #[error("the generation is too far in the future")]
    Generation,
    /// The attributes are of a later life than the claim, or of another name.
    #[error("the attributes do not belong to the claim")]
    Attributes,
    /// The name differs from the known one with the same id.
    #[error("two names have the same id")]
    NameCollision,
    /// The table is full.
    #[error("the table is full")]
    Full,
}

impl Table {
    /// Merges a received update.
    ///
    /// `trust` matters only for a failed or closed claim about a live member.
    pub fn merge(&mut self, now: Time, update: &Update, trust: Trust) -> Merged {
        let mut merged = Merged {
            outcome: Outcome::Known,
            attributes_changed: false,
            attributes_outdated: false,
        };

        let recorded = self.get(update.claim.id);
        let latest = self.latest_of(update.claim.id, recorded);
        let checked = check_bounds(update, recorded, self.max_generation(now));
        merged.attributes_outdated =
            checked.is_ok() && recorded.is_some_and(|record| has_older_attributes(update, record));

        if let Err(refusal) = checked {
            merged.outcome = Outcome::Refused(refusal);
        } else if update.claim.id == self.own.id && !self.own.is_displaced() {
            merged.outcome = self.merge_own(now, update);
        } else {
            let newer = recorded.and_then(|record| newer_attributes(update, record));
            merged.attributes_changed = newer.is_some();
            merged.outcome = self.merge_claim(now, update, latest, trust);
            // A changed claim has brought its attributes along. To write the old claim with them
            // first would put a member that returns on the roster, and drop another from a full
            // one.
            if !matches!(merged.outcome, Outcome::Changed(_))
                && let Some((record, newer)) = self.get(update.claim.id).zip(newer)
            {
                let newer = Arc::clone(newer);
                self.put(now, record.claim, newer, Provenance::recorded(record));
            }
            if let Some(change) = self.return_if_winner_is_dead(now, update.claim.id) {
                merged.outcome = Outcome::Own(change);
            }
        }

        merged
    }

    fn merge_claim(
        &mut self,
        now: Time,
        update: &Update,
        latest: Option<Claim>,
        trust: Trust,
    ) -> Outcome {
        let claim = update.claim;
        if let Some(latest) = latest
            && claim.version <= latest.version
        {
            return match claim.version == latest.version {
                true => Outcome::Known,
                false if claim.is_live() || !latest.is_live() => Outcome::Answer,
                false => Outcome::Outdated,
            };
        }
        if claim.is_live() {
            self.apply_live(now, update)
        } else {
            self.apply_dead(now, update, trust)
        }
    }

    fn apply_live(&mut self, now: Time, update: &Update) -> Outcome {
        let claim = update.claim;
        let before = self.get(claim.id);
        if before.is_none() && self.len() >= self.limits.records {
            return Outcome::Refused(Refusal::Full);
        }
        // Attributes of another process of the name must not block the claim, however new they are.
        let published = newest_attributes(before, update, |a| is_published_by(a, claim.life()));
        let Some(attributes) = published else {
            return Outcome::NeedsAttributes;
        };
        let kind = self.kind_of_live_change(before, claim);
        self.put(now, claim, attributes, Provenance::received(now, update));
        Outcome::Changed(Change { id: claim.id, kind })
    }

    fn kind_of_live_change(&self, before: Option<Record<'_>>, claim: Claim) -> ChangeKind {
        let instance = claim.life().instance;
        let Some(before) = before else {
            let grave = self.grave(claim.id);
            let same_process = grave.is_some_and(|grave| grave.life().instance == instance);
            return if same_process { ChangeKind::Recovered } else { ChangeKind::Joined };
        };
        let same_process = before.claim.life().instance == instance;
        match (before.claim.status(), claim.status()) {
            (Status::Left | Status::Evicted, _) => ChangeKind::Joined,
            (_, _) if !same_process => ChangeKind::Restarted,
            (Status::Failed | Status::Closed, _) => ChangeKind::Recovered,
            (_, Status::Suspect) => ChangeKind::Suspected,
            (Status::Suspect, _) => ChangeKind::Refuted,
            _ => ChangeKind::Renewed,
        }
    }

    fn apply_dead(&mut self, now: Time, update: &Update, trust: Trust) -> Outcome {
        let claim = update.claim;
        let Some(record) = self.get(claim.id) else {
            return self.cache_unknown_tombstone(now, update);
        };
        let refutable = matches!(claim.status(), Status::Failed | Status::Closed);
        if record.is_live() && refutable && trust == Trust::VerifyFirst {
            return Outcome::Check;
        }
        let kind = match claim.status() {
            _ if !record.is_live() => ChangeKind::DeadUpdated,
            Status::Left => ChangeKind::Left,
            Status::Evicted => ChangeKind::Evicted,
            _ => ChangeKind::Failed,
        };
        let known = Arc::clone(record.attributes);
        let attributes = newest_attributes(Some(record), update, |_| true).unwrap_or(known);
        self.put(now, claim, attributes, Provenance::received(now, update));
        Outcome::Changed(Change { id: claim.id, kind })
    }
}

/// Checks an update against the member's record and the largest generation.
fn check_bounds(
    update: &Update,
    recorded: Option<Record<'_>>,
    max_generation: u64,
) -> Result<(), Refusal> {
    let claim = update.claim;
    if claim.life().generation > max_generation {
        return Err(Refusal::Generation);
    }
    if let Some(attributes) = &update.attributes {
        if attributes.version.life > claim.life() {
            return Err(Refusal::Attributes);
        }
        let recorded = recorded.map(|record| record.attributes);
        if recorded.is_some_and(|recorded| Arc::ptr_eq(recorded, attributes)) {
            return Ok(());
        }
        if attributes.name.id() != claim.id {
            return Err(Refusal::Attributes);
        }
        if recorded.is_some_and(|recorded| recorded.name != attributes.name) {
            return Err(Refusal::NameCollision);
        }
    }
    Ok(())
}

/// The attributes of an update, if they are newer than the record's. A live record shows only those
/// of its own process.
fn newer_attributes<'a>(update: &'a Update, record: Record<'_>) -> Option<&'a Arc<Attributes>> {
    let offered = update.attributes.as_ref()?;
    let life = record.claim.life();
    let known = record.attributes.version;
    let shown = match record.is_live() {
        true => is_published_by(offered, life),
        false => offered.version.life <= life,
    };
    (shown && offered.version > known).then_some(offered)
}

/// Whether an update of a live member has older attributes than the record, from the same process.
fn has_older_attributes(update: &Update, record: Record<'_>) -> bool {
    let known = record.attributes;
    update.attributes.as_ref().is_some_and(|offered| {
        record.is_live()
            && offered.version < known.version
            && is_published_by(offered, known.version.life)
    })
}

/// The newest of the recorded and the offered attributes that pass the filter.
fn newest_attributes(
    recorded: Option<Record<'_>>,
    update: &Update,
    filter: impl Fn(&Attributes) -> bool,
) -> Option<Arc<Attributes>> {
    let recorded = recorded.map(|record| record.attributes);
    let either = recorded.into_iter().chain(&update.attributes);
    either.filter(|a| filter(a)).max_by_key(|a| a.version).cloned()
}

/// Whether the process of `life` published these attributes, in this life or an earlier one.
pub(crate) fn is_published_by(attributes: &Attributes, life: Life) -> bool {
    attributes.version.life.instance == life.instance && attributes.version.life <= life
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attributes::{AttributesVersion, ProtocolRange, Serving, Tags};
    use crate::claim::Version;
    use crate::id::{Instance, Name};
    use crate::keys::KeyIds;
    use crate::table::Limits;

    fn attributes(name: &str) -> Attributes {
        let life = Life { generation: 1, instance: Instance::from_u64(1).unwrap() };
        Attributes {
            version: AttributesVersion::new(life, 0),
            name: Name::new(name).unwrap(),
            address: ([127, 0, 0, 1], 7_000).into(),
            serving: Serving::Serving,
            zone: String::new(),
            tags: Tags::new(),
            protocol: ProtocolRange { min: 1, max: 1 },
            unreachable: Vec::new(),
            keys: KeyIds::PLAIN,
        }
    }

    #[test]
    fn a_second_name_with_the_same_id_is_refused() {
        let now = Time::from_millis(1);
        let mut table = Table::new(attributes("me"), Limits::default(), now);
        let second = Arc::new(attributes("second"));
        let version = Version::new(second.version.life, 0, Status::Alive);
        let claim = Claim { id: second.name.id(), version, over: None };
        // No two short names with the same hash are known, so the test stores the first name under
        // the id of the second.
        table.put(now, claim, Arc::new(attributes("first")), Provenance::own(now));

        let suspect = claim.with_status(Status::Suspect);
        let update = Update { attributes: Some(second), ..Update::claim(suspect) };
        let outcome = table.merge(now, &update, Trust::Accept).outcome;
        assert_eq!(outcome, Outcome::Refused(Refusal::NameCollision));
        assert_eq!(table.get(claim.id).map(|record| record.claim), Some(claim));
    }
}
