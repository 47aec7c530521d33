//! How the owner of a table reacts to claims about itself.

use std::assert_matches;
use std::time::Duration;

use headcount_state::{
    Instance, Life, Outcome, OwnChange, Standing, Status, Table, Trust, Update, Version,
};

use crate::laws::fixture::{
    NOW, attributes, bare_update, claim, full_update, id, life, limited, merge, recorded, table,
    with_attributes,
};

const ME: u64 = 5;

fn mine(table: &Table) -> Version {
    recorded(table, "me").unwrap()
}

fn own(generation: u64, incarnation: u32, status: Status) -> Update {
    bare_update("me", life(generation, ME), incarnation, status)
}

/// A live claim of another process of the same name, which knows of instance `over`.
fn conflicting(generation: u64, instance: u64, over: u64) -> Update {
    let mut update = full_update("me", life(generation, instance), 0, Status::Alive);
    update.claim.over = Instance::from_u64(over);
    update
}

fn alive(life: Life, incarnation: u32) -> Version {
    Version::new(life, incarnation, Status::Alive)
}

#[test]
fn suspect_is_refuted_by_a_higher_incarnation() {
    let mut table = table();
    let outcome = merge(&mut table, &own(10, 3, Status::Suspect));
    assert_eq!(outcome, Outcome::Own(OwnChange::Refuted));
    assert_eq!(mine(&table), alive(life(10, ME), 4));
    assert_eq!(merge(&mut table, &own(10, 3, Status::Suspect)), Outcome::Answer);
}

#[test]
fn failed_and_closed_are_refuted_by_a_higher_generation() {
    for status in [Status::Failed, Status::Closed] {
        let mut table = table();
        let outcome = merge(&mut table, &own(10, 3, status));
        assert_eq!(outcome, Outcome::Own(OwnChange::NewGeneration));
        assert_eq!(mine(&table), alive(life(11, ME), 0));
        assert_eq!(table.own_life(), life(11, ME));
        assert_eq!(table.get(id("me")).unwrap().attributes.version.life, life(11, ME));
    }
}

#[test]
fn an_incarnation_that_cannot_be_raised_takes_a_new_generation() {
    let mut table = table();
    let outcome = merge(&mut table, &own(10, u32::MAX, Status::Suspect));
    assert_eq!(outcome, Outcome::Own(OwnChange::NewGeneration));
    assert_eq!(mine(&table), alive(life(11, ME), 0));
}

#[test]
fn a_smaller_claim_is_answered() {
    let mut table = table();
    assert_eq!(merge(&mut table, &own(10, 0, Status::Alive)), Outcome::Known);
    assert_eq!(merge(&mut table, &own(9, 7, Status::Left)), Outcome::Answer);
    let earlier_process = bare_update("me", life(10, 4), 7, Status::Evicted);
    assert_eq!(merge(&mut table, &earlier_process), Outcome::Answer);
    assert_eq!(mine(&table), alive(life(10, ME), 0));
}

#[test]
fn the_owner_supersedes_a_larger_life_and_names_its_instance() {
    for status in Status::ALL {
        let mut table = table();
        let outcome = merge(&mut table, &bare_update("me", life(20, 9), 0, status));
        assert_eq!(outcome, Outcome::Own(OwnChange::NewGeneration), "{status}");
        assert_eq!(mine(&table), alive(life(if status.is_live() { 21 } else { 22 }, ME), 0));
        let over = table.get(id("me")).unwrap().claim.over;
        assert_eq!(over, Instance::from_u64(9));
    }
}

#[test]
fn the_owner_supersedes_the_same_generation_of_a_larger_instance() {
    let mut table = table();
    merge(&mut table, &full_update("me", life(10, 9), 0, Status::Alive));
    assert_eq!(mine(&table), alive(life(11, ME), 0));
}

#[test]
fn the_owner_is_displaced_by_a_larger_instance_that_knows_of_it() {
    let mut table = table();
    let by = Instance::from_u64(9).unwrap();
    let outcome = merge(&mut table, &conflicting(12, 9, ME));
    assert_eq!(outcome, Outcome::Own(OwnChange::Displaced { by }));
    assert_eq!(table.standing(), Standing::Displaced { by });
    assert_eq!(mine(&table), alive(life(12, 9), 0), "the winner is the member");
}

#[test]
fn the_owner_is_not_displaced_by_a_smaller_or_dead_process_or_one_that_does_not_know_it() {
    let dead = Update {
        claim: conflicting(12, 9, ME).claim.with_status(Status::Failed),
        ..conflicting(12, 9, ME)
    };
    for update in [conflicting(12, 4, ME), conflicting(12, 9, 8), dead] {
        let mut table = table();
        let outcome = merge(&mut table, &update);
        assert_eq!(outcome, Outcome::Own(OwnChange::NewGeneration), "{update:?}");
        assert_eq!(table.standing(), Standing::Member);
        assert_eq!(mine(&table), alive(life(if update.claim.is_live() { 13 } else { 14 }, ME), 0));
    }
}

/// A table whose owner has been out of contact until just now.
fn out_of_contact() -> Table {
    let mut table = table();
    table.expect_successor(NOW + Duration::from_secs(1));
    table
}

#[test]
fn an_owner_that_was_out_of_contact_yields_to_any_larger_live_life_at_another_address() {
    for update in [conflicting(12, 4, 0), conflicting(12, 4, ME), conflicting(12, 9, 8)] {
        let mut table = out_of_contact();
        let by = update.claim.life().instance;
        assert_eq!(merge(&mut table, &update), Outcome::Own(OwnChange::Displaced { by }));
    }
    let bare = bare_update("me", life(12, 4), 0, Status::Suspect);
    assert_eq!(merge(&mut out_of_contact(), &bare), Outcome::NeedsAttributes);
}

#[test]
fn an_owner_that_was_out_of_contact_does_not_yield_to_a_predecessor_or_forever() {
    let mut at_own_address = attributes("me", life(12, 4), 0);
    at_own_address.address = table().own_attributes().address;
    let predecessors = [
        with_attributes(conflicting(12, 4, 0), at_own_address),
        full_update("me", life(12, 4), 0, Status::Failed),
        conflicting(9, 4, 0),
    ];
    for update in predecessors {
        let mut table = out_of_contact();
        merge(&mut table, &update);
        assert_eq!(table.standing(), Standing::Member, "{update:?}");
    }
    let mut table = out_of_contact();
    table.merge(NOW + Duration::from_secs(1), &conflicting(12, 4, 0), Trust::Accept);
    assert_eq!(table.standing(), Standing::Member);
}

#[test]
fn a_failed_process_does_not_overtake_its_successor_by_refuting_the_failure() {
    let failed = bare_update("me", life(12, 9), 0, Status::Failed);
    let mut old = Table::new(attributes("me", life(12, 9), 0), Default::default(), NOW);
    let mut successor = table();
    merge(&mut old, &failed);
    merge(&mut successor, &failed);
    assert!(mine(&old) < mine(&successor));
}

#[test]
fn the_owner_is_displaced_only_with_the_attributes_of_the_winner() {
    let mut table = table();
    let mut unknown = conflicting(12, 9, ME);
    unknown.attributes = None;
    assert_eq!(merge(&mut table, &unknown), Outcome::NeedsAttributes);
    unknown.attributes = Some(crate::laws::fixture::attributes("me", life(11, 8), 0).into());
    assert_eq!(
        merge(&mut table, &unknown),
        Outcome::NeedsAttributes,
        "attributes of a third process"
    );
    assert_eq!(table.standing(), Standing::Member);
}

#[test]
fn the_larger_instance_wins_a_name_conflict() {
    let mut small = table();
    let mut large =
        Table::new(crate::laws::fixture::attributes("me", life(10, 9), 0), Default::default(), NOW);
    for _ in 0..4 {
        let claim = small.answer(id("me"), NOW).unwrap();
        merge(&mut large, &claim);
        let claim = large.answer(id("me"), NOW).unwrap();
        merge(&mut small, &claim);
    }
    assert_eq!(large.standing(), Standing::Member);
    assert_matches!(small.standing(), Standing::Displaced { .. });
    assert_eq!(mine(&small), mine(&large));
    assert!(large.own_life().generation <= 13, "resolved after a few generations");
}

#[test]
fn a_displaced_owner_returns_when_the_winner_is_dead() {
    for status in [Status::Failed, Status::Closed, Status::Left, Status::Evicted] {
        let mut table = table();
        merge(&mut table, &conflicting(12, 9, ME));
        let dead = bare_update("me", life(12, 9), 0, status);
        assert_eq!(merge(&mut table, &dead), Outcome::Own(OwnChange::Returned), "{status}");
        assert_eq!(table.standing(), Standing::Member);
        assert_eq!(mine(&table), alive(life(14, ME), 0));
        assert_eq!(table.get(id("me")).unwrap().attributes.name.as_str(), "me");
        assert_eq!(table.get(id("me")).unwrap().attributes.version.life, life(14, ME));
    }
}

#[test]
fn a_displaced_owner_stays_out_while_the_winner_is_suspect_or_being_verified() {
    let mut table = table();
    merge(&mut table, &conflicting(12, 9, ME));
    merge(&mut table, &bare_update("me", life(12, 9), 0, Status::Suspect));
    let failed = bare_update("me", life(12, 9), 0, Status::Failed);
    assert_eq!(table.merge(NOW, &failed, Trust::VerifyFirst).outcome, Outcome::Check);
    assert_matches!(table.standing(), Standing::Displaced { .. });
}

#[test]
fn a_goodbye_is_final() {
    let mut table = table();
    table.leave(NOW);
    assert_eq!(table.standing(), Standing::Left);
    assert_eq!(mine(&table).status(), Status::Left);
    assert_eq!(table.live_len(), 0);
    assert_eq!(merge(&mut table, &own(10, 3, Status::Failed)), Outcome::Answer);
    assert_eq!(merge(&mut table, &own(10, 3, Status::Alive)), Outcome::Answer);
    assert_eq!(mine(&table).status(), Status::Left);
    table.expire(NOW + Duration::from_secs(100_000));
    assert_eq!(mine(&table).status(), Status::Left, "the tombstone of the owner does not expire");
}

#[test]
fn larger_claims_after_the_goodbye_are_ignored() {
    let mut table = table();
    table.leave(NOW);
    for larger in [own(10, 0, Status::Evicted), bare_update("me", life(11, 9), 0, Status::Failed)] {
        assert_eq!(merge(&mut table, &larger), Outcome::Outdated);
        assert_eq!(mine(&table).status(), Status::Left);
    }
}

#[test]
fn an_evicted_owner_stays_out_until_the_eviction_expires() {
    let ttl = Duration::from_secs(100);
    let limits = headcount_state::Limits { tombstone_ttl: ttl, ..Default::default() };
    let mut table = limited(limits);
    let outcome = merge(&mut table, &own(10, 0, Status::Evicted));
    assert_eq!(outcome, Outcome::Own(OwnChange::Evicted));
    assert_eq!(table.standing(), Standing::Evicted);
    assert_eq!((table.live_len(), mine(&table).status()), (0, Status::Evicted));
    assert_eq!(merge(&mut table, &own(10, 1, Status::Failed)), Outcome::Answer);
    table.leave(NOW);
    assert_eq!(table.standing(), Standing::Evicted, "only a member can leave");

    assert_eq!(table.expire(NOW + ttl / 2).own, None);
    let expired = table.expire(NOW + ttl);
    assert_eq!((expired.own, expired.forgotten), (Some(OwnChange::Returned), vec![]));
    assert_eq!(table.standing(), Standing::Member);
    assert_eq!(mine(&table), alive(life(11, ME), 0));
}

#[test]
fn an_evicted_owner_adopts_claims_about_other_lives_of_its_name() {
    let mut table = table();
    merge(&mut table, &own(10, 0, Status::Evicted));
    let failed = bare_update("me", life(15, 9), 0, Status::Failed);
    assert_matches!(merge(&mut table, &failed), Outcome::Changed(_));
    assert_eq!(mine(&table), failed.claim.version);
    assert_eq!(table.standing(), Standing::Evicted);
    assert_eq!(table.occupancy().roster, 0, "the owner is never on its own roster");
    let expired = table.expire(NOW + Duration::from_secs(300));
    assert_eq!(expired.own, Some(OwnChange::Returned));
    assert_eq!(mine(&table), alive(life(16, ME), 0));

    let mut table = crate::laws::fixture::table();
    merge(&mut table, &own(10, 0, Status::Evicted));
    merge(&mut table, &full_update("me", life(15, 9), 0, Status::Alive));
    assert_eq!(mine(&table), alive(life(15, 9), 0), "another process took the name");
}

#[test]
fn a_new_table_has_a_single_record_of_its_owner() {
    let table = table();
    assert_eq!(table.get(id("me")).unwrap().claim, claim("me", life(10, ME), 0, Status::Alive));
    assert_eq!((table.own_id(), table.own_life()), (id("me"), life(10, ME)));
    assert_eq!((table.len(), table.live_len(), table.is_empty()), (1, 1, false));
}

#[test]
fn peers_accept_the_own_record_of_an_isolated_owner_in_back_off() {
    let mut table = table();
    assert!(table.back_off(NOW, &own(10, 0, Status::Failed)));
    table.drop_stale_records(NOW);
    merge(&mut table, &own(10, 0, Status::Closed));
    let mut other = Table::new(attributes("other", life(1, 1), 0), Default::default(), NOW);
    let answer = table.answer(id("me"), NOW).unwrap();
    assert_eq!(merge(&mut other, &answer), Outcome::Buried);
}

#[test]
fn an_owner_that_leaves_or_returns_from_back_off_supersedes_all_claims_about_its_name() {
    let ttl = Duration::from_secs(100);
    let limits = headcount_state::Limits { tombstone_ttl: ttl, ..Default::default() };
    for expires in [false, true] {
        let mut leaving = limited(limits);
        assert!(leaving.back_off(NOW, &own(10, 0, Status::Failed)));
        let later = bare_update("me", life(15, 9), 0, Status::Failed);
        assert_matches!(merge(&mut leaving, &later), Outcome::Changed(_));
        if expires {
            leaving.expire(NOW + ttl);
            assert_eq!(mine(&leaving), later.claim.version, "the own record never expires");
        }
        let mut returning = leaving.clone();
        leaving.leave(NOW + ttl);
        assert_eq!(mine(&leaving), Version::new(life(16, ME), 0, Status::Left));
        assert_eq!(returning.end_backoff(NOW + ttl), Some(OwnChange::Returned));
        assert_eq!(mine(&returning), alive(life(16, ME), 0));
    }
}

/// The instance that the owner's claim says it knew of.
fn over(table: &Table) -> Option<u64> {
    table.get(id("me")).unwrap().claim.over.map(Instance::as_u64)
}

/// The update with attributes of the owner's life that it never published.
fn forged(update: Update, generation: u64) -> Update {
    with_attributes(update, attributes("me", life(generation, ME), 7))
}

#[test]
fn the_owner_keeps_naming_the_process_that_it_superseded() {
    let mut table = table();
    merge(&mut table, &conflicting(11, 3, 0));
    for (received, generation, incarnation) in [
        (own(12, 0, Status::Suspect), 12, 1),
        (own(12, 1, Status::Failed), 13, 0),
        (own(20, 0, Status::Failed), 21, 0),
        (forged(own(30, 0, Status::Failed), 21), 31, 0),
    ] {
        merge(&mut table, &received);
        assert_eq!(
            (mine(&table), over(&table)),
            (alive(life(generation, ME), incarnation), Some(3))
        );
    }
    let failed = table.get(id("me")).unwrap().claim.with_status(Status::Failed);
    assert!(table.back_off(NOW, &Update::claim(failed)));
    table.end_backoff(NOW);
    assert_eq!((mine(&table), over(&table)), (alive(life(32, ME), 0), Some(3)));
}

#[test]
fn an_owner_that_takes_its_name_back_names_the_dead_winner() {
    let mut table = table();
    merge(&mut table, &conflicting(11, 9, ME));
    merge(&mut table, &bare_update("me", life(11, 9), 0, Status::Failed));
    assert_eq!((mine(&table), over(&table)), (alive(life(13, ME), 0), Some(9)));
}

#[test]
fn an_owner_that_meets_its_clone_takes_a_new_instance() {
    let mut table = table();
    merge(&mut table, &own(15, 0, Status::Alive));
    let Life { generation, instance } = mine(&table).life();
    assert_ne!(instance.as_u64(), ME);
    assert_eq!((generation, over(&table)), (16, Some(ME)));
}

#[test]
fn back_off_starts_once_and_only_for_an_unrefuted_failure_of_the_current_life() {
    let mut table = table();
    merge(&mut table, &own(10, 0, Status::Suspect));
    for other in
        [own(10, 0, Status::Failed), own(10, 1, Status::Suspect), own(11, 1, Status::Failed)]
    {
        assert!(!table.back_off(NOW, &other), "{other:?}");
    }
    assert!(table.back_off(NOW, &own(10, 1, Status::Failed)));
    assert!(!table.back_off(NOW, &own(10, 2, Status::Failed)));
}

#[test]
fn an_owner_in_back_off_adopts_only_deaths_of_its_life_and_returns_with_a_higher_generation() {
    let failed = own(10, 0, Status::Failed);
    for (received, is_adopted, returns_in) in [
        (own(10, 0, Status::Closed), true, 11),
        (own(10, 1, Status::Alive), false, 11),
        (own(15, 0, Status::Alive), false, 16),
        (own(15, 0, Status::Failed), false, 16),
        (forged(failed.clone(), 10), false, 11),
    ] {
        let mut table = table();
        assert!(table.back_off(NOW, &failed));
        assert_eq!(merge(&mut table, &received) == Outcome::Known, !is_adopted, "{received:?}");
        let shown = if is_adopted { &received } else { &failed };
        assert_eq!(mine(&table), shown.claim.version);
        table.end_backoff(NOW);
        assert_eq!(mine(&table), alive(life(returns_in, ME), 0), "{received:?}");
    }
}
