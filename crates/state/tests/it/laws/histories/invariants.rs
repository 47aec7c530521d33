//! What holds for a table at any time.

use std::fmt::Debug;

use headcount_state::{Claim, Limits, Record, Status, Table, Time, Trust, Update, Version};

use crate::laws::fixture::{attributes, bare_update, life};

pub(crate) fn check(table: &Table, others: &[Table]) -> Result<(), String> {
    let (used, limits) = (table.occupancy(), table.limits());
    same("graves", used.graves.max(limits.graves), limits.graves)?;
    same("roster", used.roster.max(limits.roster), limits.roster)?;
    same("live members", used.live, table.live().count())?;
    if table.is_member() {
        let own = table
            .get(table.own_id())
            .map(|own| (own.claim.life(), own.claim.status(), &**own.attributes));
        same("own record", own, Some((table.own_life(), Status::Alive, table.own_attributes())))?;
    }
    table.records().try_for_each(|record| check_record(table, record))?;
    check_hashes(table, others)
}

pub(crate) fn same<T: PartialEq + Debug>(what: &str, found: T, expected: T) -> Result<(), String> {
    match found == expected {
        true => Ok(()),
        false => Err(format!("{what}\n  found:    {found:?}\n  expected: {expected:?}")),
    }
}

fn check_record(table: &Table, record: Record<'_>) -> Result<(), String> {
    let (id, claim, published) = (record.id(), record.claim, record.attributes.version.life);
    same("life of the attributes", published.max(claim.life()), claim.life())?;
    if record.is_live() {
        same("process of the attributes", published.instance, claim.life().instance)?;
    }
    let is_own = id == table.own_id();
    if !is_own {
        same(
            "the record expires",
            table.newest_tombstones().any(|it| it == id),
            !record.is_live(),
        )?;
    }
    let is_lost = !is_own && matches!(claim.status(), Status::Failed | Status::Closed);
    match table.random_lost_member(id.as_u64()).filter(|(found, _)| *found == id) {
        Some((_, address)) => {
            same("roster", Some(address), is_lost.then_some(record.attributes.address))
        }
        None => Ok(()),
    }
}

/// Hashes are equal exactly if the contents are, however these came about.
fn check_hashes(table: &Table, others: &[Table]) -> Result<(), String> {
    let hashes = table.summary();
    for other in others {
        let there = other.summary();
        same("sync", hashes.sync == there.sync, versions(table, true) == versions(other, true))?;
        same("dead", hashes.dead == there.dead, versions(table, false) == versions(other, false))?;
        same("view_id", hashes.view_id == there.view_id, view(table) == view(other))?;
    }
    let mut expected = rebuilt(table).summary();
    expected.dead = expected.dead.wrapping_sub(with_failed_owner().summary().dead);
    same("hashes", hashes, expected)
}

/// The versions of live or dead records. Those of the attributes count only in live ones.
fn versions(table: &Table, live: bool) -> impl PartialEq {
    let records = table.records().filter(|record| record.is_live() == live);
    records
        .map(|r| (r.id(), r.claim.version, live.then_some(r.attributes.version)))
        .collect::<Vec<_>>()
}

/// The live members, their lives and addresses.
fn view(table: &Table) -> impl PartialEq {
    table.live().map(|r| (r.id(), r.claim.life(), r.attributes.address)).collect::<Vec<_>>()
}

/// A new table with the same records, besides that of its own failed owner.
fn rebuilt(table: &Table) -> Table {
    let mut new = with_failed_owner();
    for record in table.records() {
        let update = record.update(Time::ZERO);
        // A dead claim about an unknown member makes no record, so the member has to live first.
        let version = Version::new(record.attributes.version.life, 0, Status::Alive);
        let first = Update { claim: Claim { version, ..record.claim }, ..update.clone() };
        new.merge(Time::ZERO, &first, Trust::Accept);
        new.merge(Time::ZERO, &update, Trust::Accept);
    }
    new
}

/// A table whose only record is that of its owner, which backs off.
fn with_failed_owner() -> Table {
    let life = life(u64::MAX, 1);
    let mut table = Table::new(attributes("observer", life, 0), Limits::default(), Time::ZERO);
    table.back_off(Time::ZERO, &bare_update("observer", life, 0, Status::Failed));
    table
}
