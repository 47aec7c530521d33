//! The outcome of each merge: which change it is, and whether the sender gets an answer.

use headcount_state::{Change, ChangeKind, Outcome, Status, Table, Trust, Update};

use crate::laws::fixture::{NOW, bare_update, full_update, id, life, merge, recorded, table};

fn changed(kind: ChangeKind) -> Outcome {
    Outcome::Changed(Change { id: id("a"), kind })
}

/// A table with a record of `a` in this status.
fn table_with(status: Status) -> Table {
    let mut table = table();
    merge(&mut table, &full_update("a", life(2, 2), 1, Status::Alive));
    merge(&mut table, &bare_update("a", life(2, 2), 1, status));
    table
}

#[test]
fn every_change_is_reported_by_its_kind() {
    let same = |incarnation, status| full_update("a", life(2, 2), incarnation, status);
    let next = |instance| full_update("a", life(3, instance), 0, Status::Alive);
    for (before, received, kind) in [
        (Status::Alive, same(1, Status::Suspect), ChangeKind::Suspected),
        (Status::Alive, same(1, Status::Failed), ChangeKind::Failed),
        (Status::Alive, same(0, Status::Closed), ChangeKind::Failed),
        (Status::Alive, same(0, Status::Left), ChangeKind::Left),
        (Status::Alive, same(0, Status::Evicted), ChangeKind::Evicted),
        (Status::Alive, same(2, Status::Alive), ChangeKind::Renewed),
        (Status::Alive, next(2), ChangeKind::Renewed),
        (Status::Alive, next(3), ChangeKind::Restarted),
        (Status::Suspect, same(2, Status::Alive), ChangeKind::Refuted),
        (Status::Suspect, same(2, Status::Suspect), ChangeKind::Suspected),
        (Status::Suspect, next(3), ChangeKind::Restarted),
        (Status::Failed, next(2), ChangeKind::Recovered),
        (Status::Failed, same(2, Status::Alive), ChangeKind::Recovered),
        (Status::Failed, next(3), ChangeKind::Restarted),
        (Status::Failed, same(0, Status::Left), ChangeKind::DeadUpdated),
        (Status::Left, next(3), ChangeKind::Joined),
        (Status::Left, same(0, Status::Evicted), ChangeKind::DeadUpdated),
        (Status::Evicted, next(2), ChangeKind::Joined),
    ] {
        let mut table = table_with(before);
        assert_eq!(merge(&mut table, &received), changed(kind), "{before}, then {received:?}");
        assert_eq!(recorded(&table, "a"), Some(received.claim.version));
    }
}

#[test]
fn an_unknown_live_member_joins() {
    let joined = merge(&mut table(), &full_update("a", life(1, 1), 0, Status::Alive));
    assert_eq!(joined, changed(ChangeKind::Joined));
}

#[test]
fn a_forgotten_process_recovers_and_a_new_process_joins() {
    for (instance, kind) in [(2, ChangeKind::Recovered), (3, ChangeKind::Joined)] {
        let mut table = table();
        merge(&mut table, &bare_update("a", life(2, 2), 0, Status::Failed));
        let back = full_update("a", life(3, instance), 0, Status::Alive);
        assert_eq!(merge(&mut table, &back), changed(kind));
    }
}

#[test]
fn a_repeated_claim_is_known() {
    for status in Status::ALL {
        let mut table = table_with(status);
        assert_eq!(merge(&mut table, &full_update("a", life(2, 2), 1, status)), Outcome::Known);
    }
}

#[test]
fn an_outdated_live_claim_is_answered_with_the_latest_one() {
    for status in Status::ALL {
        let mut table = table_with(status);
        let stale = merge(&mut table, &full_update("a", life(2, 2), 0, Status::Alive));
        assert_eq!(stale, Outcome::Answer, "a live claim below {status}");
        let answer = table.answer(id("a"), NOW).unwrap();
        assert_eq!(Some(answer.claim.version), recorded(&table, "a"));
        assert!(answer.attributes.is_some());
    }
}

#[test]
fn an_outdated_dead_claim_is_answered_only_if_the_member_is_dead() {
    let old = bare_update("a", life(1, 1), 0, Status::Failed);
    assert_eq!(merge(&mut table_with(Status::Alive), &old), Outcome::Outdated);
    assert_eq!(merge(&mut table_with(Status::Suspect), &old), Outcome::Outdated);
    assert_eq!(merge(&mut table_with(Status::Failed), &old), Outcome::Answer);
    assert_eq!(merge(&mut table_with(Status::Left), &old), Outcome::Answer);
}

#[test]
fn an_outdated_claim_about_a_forgotten_member_is_answered_from_the_graveyard() {
    let mut table = table();
    merge(&mut table, &bare_update("a", life(2, 2), 0, Status::Left));
    let refused = merge(&mut table, &full_update("a", life(2, 2), 5, Status::Alive));
    assert_eq!(refused, Outcome::Answer);
    let answer = table.answer(id("a"), NOW).unwrap();
    assert_eq!(answer.claim.version, bare_update("a", life(2, 2), 0, Status::Closed).claim.version);
    assert_eq!(answer.attributes, None);
}

#[test]
fn a_dead_claim_about_an_unknown_member_goes_into_the_graveyard() {
    for status in [Status::Failed, Status::Closed, Status::Left, Status::Evicted] {
        let mut table = table();
        let dead = full_update("a", life(2, 2), 1, status);
        assert_eq!(merge(&mut table, &dead), Outcome::Buried);
        assert_eq!(table.len(), 1, "no record, so no gossip");
        let grave = table.latest_claim(id("a")).unwrap().version;
        let kept = if status == Status::Failed {
            dead
        } else {
            bare_update("a", life(2, 2), 0, Status::Closed)
        };
        assert_eq!(grave, kept.claim.version);
    }
}

#[test]
fn a_failure_in_the_graveyard_can_be_refuted() {
    let mut table = table();
    merge(&mut table, &bare_update("a", life(2, 2), 1, Status::Failed));
    let alive = |incarnation| full_update("a", life(2, 2), incarnation, Status::Alive);
    assert_eq!(merge(&mut table, &alive(1)), Outcome::Answer);
    assert_eq!(merge(&mut table, &alive(2)), changed(ChangeKind::Recovered));
}

#[test]
fn a_failure_that_needs_verification_changes_nothing() {
    for status in [Status::Failed, Status::Closed] {
        let mut table = table_with(Status::Alive);
        let before = table.summary();
        let dead = bare_update("a", life(2, 2), 1, status);
        assert_eq!(table.merge(NOW, &dead, Trust::VerifyFirst).outcome, Outcome::Check);
        assert_eq!(table.summary(), before);
        let accepted = table.merge(NOW, &dead, Trust::Accept).outcome;
        assert_eq!(accepted, changed(ChangeKind::Failed));
    }
}

#[test]
fn goodbyes_evictions_and_claims_about_the_dead_need_no_verification() {
    let update = |status| bare_update("a", life(2, 2), 0, status);
    let merge =
        |table: &mut Table, update: &Update| table.merge(NOW, update, Trust::VerifyFirst).outcome;
    let left = merge(&mut table_with(Status::Alive), &update(Status::Left));
    assert_eq!(left, changed(ChangeKind::Left));
    let evicted = merge(&mut table_with(Status::Alive), &update(Status::Evicted));
    assert_eq!(evicted, changed(ChangeKind::Evicted));
    let closed = merge(&mut table_with(Status::Failed), &update(Status::Closed));
    assert_eq!(closed, changed(ChangeKind::DeadUpdated));
}
