//! Tombstones, the graveyard and the roster: how dead members are kept and forgotten.

use std::assert_matches;
use std::time::Duration;

use headcount_state::{Limits, Outcome, Standing, Status, Table, Time, Trust};

use crate::laws::fixture::{
    NOW, address, attributes, bare_update, full_update, id, life, limited, merge, recorded, table,
    with_attributes,
};

const SECOND: Duration = Duration::from_secs(1);

fn limits() -> Limits {
    Limits {
        tombstone_ttl: 100 * SECOND,
        grave_ttl: 1_000 * SECOND,
        roster_ttl: 2_000 * SECOND,
        ..Limits::default()
    }
}

/// A table in which `a` got this dead status at [`NOW`].
fn table_with_dead(status: Status) -> Table {
    let mut table = limited(limits());
    merge(&mut table, &full_update("a", life(1, 1), 4, Status::Alive));
    merge(&mut table, &bare_update("a", life(1, 1), 4, status));
    table
}

fn expire(table: &mut Table, after: Duration) -> usize {
    table.expire(NOW + after).forgotten.len()
}

#[test]
fn a_tombstone_expires_after_its_ttl() {
    let mut table = table_with_dead(Status::Failed);
    assert_eq!(table.next_expiry(), Some(NOW + 100 * SECOND));
    assert_eq!(expire(&mut table, 100 * SECOND - Duration::from_micros(1)), 0);
    assert_eq!(table.occupancy().tombstones, 1);
    let expired = table.expire(NOW + 100 * SECOND);
    assert_eq!(expired.forgotten, [id("a")]);
    assert_eq!(table.get(id("a")), None);
    assert_eq!((table.occupancy().tombstones, table.occupancy().graves), (0, 1));
}

#[test]
fn an_old_dead_claim_is_kept_for_at_least_half_of_the_ttl() {
    for (age, kept) in [(0, 100), (30, 70), (50, 50), (90, 50), (100_000, 50)] {
        let mut table = limited(limits());
        merge(&mut table, &full_update("a", life(1, 1), 0, Status::Alive));
        let mut update = bare_update("a", life(1, 1), 0, Status::Failed);
        update.age = age * SECOND;
        merge(&mut table, &update);
        assert_eq!(table.next_expiry(), Some(NOW + kept * SECOND), "{age} s old");
    }
}

#[test]
fn the_age_of_a_claim_grows_in_the_table() {
    let table = table_with_dead(Status::Failed);
    let answer = table.answer(id("a"), NOW + 7 * SECOND).unwrap();
    assert_eq!(answer.age, 7 * SECOND);
}

#[test]
fn forgetting_closes_the_whole_generation() {
    let mut table = table_with_dead(Status::Failed);
    expire(&mut table, 100 * SECOND);
    let late = full_update("a", life(1, 1), 1_000, Status::Alive);
    assert_eq!(merge(&mut table, &late), Outcome::Answer);
    let answer = table.answer(id("a"), NOW).unwrap();
    assert_eq!(answer.claim.status(), Status::Closed);
    let returned = full_update("a", life(2, 1), 0, Status::Alive);
    assert_matches!(merge(&mut table, &returned), Outcome::Changed(_));
}

#[test]
fn a_grave_expires_after_its_ttl() {
    let mut table = table_with_dead(Status::Left);
    expire(&mut table, 100 * SECOND);
    assert_eq!(table.next_expiry(), Some(NOW + 1_100 * SECOND));
    expire(&mut table, 1_099 * SECOND);
    assert!(table.latest_claim(id("a")).is_some());
    expire(&mut table, 1_100 * SECOND);
    assert_eq!(table.latest_claim(id("a")), None);
    assert_eq!(table.next_expiry(), None);
}

#[test]
fn a_smaller_claim_does_not_replace_a_larger_one_in_the_graveyard() {
    let mut table = table();
    merge(&mut table, &bare_update("a", life(2, 1), 0, Status::Left));
    assert_eq!(merge(&mut table, &bare_update("a", life(1, 1), 0, Status::Left)), Outcome::Answer);
    assert_eq!(table.latest_claim(id("a")).map(|claim| claim.life()), Some(life(2, 1)));
    assert_eq!(merge(&mut table, &bare_update("a", life(3, 1), 0, Status::Left)), Outcome::Buried);
    assert_eq!(table.latest_claim(id("a")).map(|claim| claim.life()), Some(life(3, 1)));
}

#[test]
fn a_repeated_claim_does_not_prolong_a_grave() {
    let mut table = limited(limits());
    let closed = bare_update("a", life(2, 1), 0, Status::Left);
    merge(&mut table, &closed);
    let due = table.next_expiry();
    let again = table.merge(NOW + 500 * SECOND, &closed, Trust::Accept).outcome;
    assert_eq!((again, table.next_expiry()), (Outcome::Buried, due));
}

#[test]
fn a_full_graveyard_drops_the_oldest_entry() {
    let mut table = limited(Limits { graves: 2, ..limits() });
    for (second, of) in ["a", "b", "c"].into_iter().enumerate() {
        let now = NOW + u32::try_from(second).unwrap() * SECOND;
        table.merge(now, &bare_update(of, life(1, 1), 0, Status::Left), Trust::Accept);
    }
    assert_eq!(table.occupancy().graves, 2);
    assert_eq!(table.latest_claim(id("a")), None);
    assert!(table.latest_claim(id("b")).is_some() && table.latest_claim(id("c")).is_some());
}

#[test]
fn the_roster_has_failed_members_but_none_that_left_or_were_evicted() {
    for (status, kept) in [
        (Status::Failed, true),
        (Status::Closed, true),
        (Status::Left, false),
        (Status::Evicted, false),
    ] {
        let mut table = table_with_dead(status);
        let picked = table.random_lost_member(0).map(|(member, _)| member);
        assert_eq!(picked, kept.then_some(id("a")), "{status}");
        expire(&mut table, 100 * SECOND);
        assert_eq!(table.random_lost_member(0).is_some(), kept, "longer than the tombstone");
        expire(&mut table, 2_000 * SECOND);
        assert_eq!(table.random_lost_member(0), None, "until its ttl");
    }
}

#[test]
fn a_member_that_returns_or_leaves_is_removed_from_the_roster() {
    let mut table = table_with_dead(Status::Failed);
    merge(&mut table, &full_update("a", life(2, 1), 0, Status::Alive));
    assert_eq!(table.random_lost_member(0), None);

    let mut table = table_with_dead(Status::Failed);
    expire(&mut table, 100 * SECOND);
    merge(&mut table, &bare_update("a", life(1, 2), 0, Status::Left));
    assert_eq!(
        table.random_lost_member(0),
        None,
        "a goodbye that arrives after the tombstone expired"
    );
}

#[test]
fn a_full_roster_drops_the_oldest_address() {
    let mut table = limited(Limits { roster: 2, ..limits() });
    for (second, of) in ["a", "b", "c"].into_iter().enumerate() {
        let now = NOW + u32::try_from(second).unwrap() * SECOND;
        table.merge(now, &full_update(of, life(1, 1), 0, Status::Alive), Trust::Accept);
        table.merge(now, &bare_update(of, life(1, 1), 0, Status::Failed), Trust::Accept);
    }
    assert_eq!(table.occupancy().roster, 2);
    let mut picked = [id("b"), id("c")].map(|of| table.random_lost_member(of.as_u64()).unwrap().0);
    picked.sort();
    let mut expected = [id("b"), id("c")];
    expected.sort();
    assert_eq!(picked, expected);
    assert_eq!(
        table.random_lost_member(u64::MAX).map(|(member, _)| member),
        Some(expected[0]),
        "wraps"
    );
}

#[test]
fn a_member_that_returns_with_new_attributes_leaves_others_on_a_full_roster() {
    let mut table = limited(Limits { roster: 1, ..limits() });
    for (second, of) in ["a", "b"].into_iter().enumerate() {
        let now = NOW + u32::try_from(second).unwrap() * SECOND;
        table.merge(now, &full_update(of, life(1, 1), 0, Status::Alive), Trust::Accept);
        table.merge(now, &bare_update(of, life(1, 1), 0, Status::Failed), Trust::Accept);
    }
    let refuted = bare_update("a", life(1, 1), 1, Status::Alive);
    let refuted = with_attributes(refuted, attributes("a", life(1, 1), 1));
    table.merge(NOW + 2 * SECOND, &refuted, Trust::Accept);
    assert_eq!(table.random_lost_member(0).map(|(member, _)| member), Some(id("b")));
}

#[test]
fn a_stale_table_drops_live_records_and_keeps_tombstones() {
    let mut table = limited(limits());
    merge(&mut table, &full_update("a", life(1, 1), 0, Status::Alive));
    merge(&mut table, &full_update("b", life(1, 2), 0, Status::Suspect));
    merge(&mut table, &full_update("c", life(1, 3), 0, Status::Alive));
    merge(&mut table, &bare_update("c", life(1, 3), 0, Status::Left));
    let mut forgotten = table.drop_stale_records(NOW);
    forgotten.sort();
    let mut others = vec![id("a"), id("b")];
    others.sort();
    assert_eq!(forgotten, others);
    assert_eq!((table.live_len(), table.len()), (1, 2));
    assert!(recorded(&table, "c").is_some());
    assert_eq!(table.own_life(), life(11, 5), "a new generation");
    assert_eq!(recorded(&table, "me").map(|v| v.life()), Some(life(11, 5)));
    let found = table.random_lost_member(id("a").as_u64()).map(|(_, address)| address);
    assert_eq!(found, Some(address(1)), "dropped members go to the roster");
    assert_eq!(table.occupancy().roster, 2);
}

#[test]
fn a_displaced_owner_with_a_stale_table_returns_with_its_last_version() {
    let mut table = table();
    merge(&mut table, &bare_update("me", life(10, 5), 3, Status::Suspect));
    let last = recorded(&table, "me");
    let mut winner = full_update("me", life(12, 9), 0, Status::Alive);
    winner.claim.over = Some(life(10, 5).instance);
    merge(&mut table, &winner);
    assert_matches!(table.standing(), Standing::Displaced { .. });
    table.drop_stale_records(NOW);
    assert_eq!(table.standing(), Standing::Member);
    assert_eq!(recorded(&table, "me"), last, "it stays below the winner");
}

#[test]
fn a_table_without_dead_members_has_no_next_expiry() {
    let mut table = table();
    merge(&mut table, &full_update("a", life(1, 1), 0, Status::Alive));
    assert_eq!(table.next_expiry(), None);
    assert_eq!(table.expire(Time::MAX), headcount_state::Expired::default());
    assert_eq!(table.live_len(), 2);
}

#[test]
fn a_forgotten_member_stays_on_the_roster_when_it_fails_again() {
    for status in [Status::Failed, Status::Closed] {
        let mut table = table();
        merge(&mut table, &full_update("a", life(1, 1), 0, Status::Alive));
        merge(&mut table, &bare_update("a", life(1, 1), 0, Status::Failed));
        let later = NOW + table.limits().tombstone_ttl;
        table.expire(later);
        let merged = table.merge(later, &bare_update("a", life(2, 1), 0, status), Trust::Accept);
        assert_eq!((merged.outcome, table.occupancy().roster), (Outcome::Buried, 1));
    }
}
