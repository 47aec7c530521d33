//! The exact bounds at which updates are refused.

use std::assert_matches;
use std::time::Duration;

use headcount_state::{Limits, MAX_GENERATION_LEAD, Outcome, Refusal, Status, Table, Trust};

use crate::laws::fixture::{
    NOW, attributes, bare_update, full_update, id, life, limited, merge, recorded, table,
    with_attributes,
};

/// 1 January 2030, in Unix milliseconds.
const START: u64 = 1_893_456_000_000;

#[test]
fn a_generation_is_refused_if_it_is_too_far_ahead_of_the_clock() {
    let mut table = Table::new(attributes("me", life(START, 5), 0), Limits::default(), NOW);
    let later = NOW + Duration::from_millis(700);
    let mut at = |now, generation| {
        let update = full_update("a", life(generation, 1), 0, Status::Alive);
        table.merge(now, &update, Trust::Accept).outcome
    };
    let latest = START + MAX_GENERATION_LEAD;
    assert_eq!(at(NOW, latest + 1), Outcome::Refused(Refusal::Generation));
    assert_matches!(at(NOW, latest), Outcome::Changed(_));
    assert_eq!(at(later, latest + 701), Outcome::Refused(Refusal::Generation));
    assert_matches!(at(later, latest + 700), Outcome::Changed(_));
}

#[test]
fn a_node_whose_clock_shows_1970_accepts_the_generations_of_today() {
    let mut table = table();
    let today = full_update("a", life(START, 1), 0, Status::Alive);
    assert_matches!(merge(&mut table, &today), Outcome::Changed(_));
}

#[test]
fn the_owner_does_not_follow_a_forged_generation() {
    let mut table = table();
    let forged = bare_update("me", life(table.max_generation(NOW) + 1, 9), 0, Status::Failed);
    assert_eq!(merge(&mut table, &forged), Outcome::Refused(Refusal::Generation));
    assert_eq!(table.own_life(), life(10, 5));
}

#[test]
fn attributes_of_a_later_life_or_of_another_name_are_refused() {
    for attributes in [attributes("a", life(2, 1), 0), attributes("a", life(1, 2), 0)] {
        let update = with_attributes(bare_update("a", life(1, 1), 0, Status::Alive), attributes);
        assert_eq!(merge(&mut table(), &update), Outcome::Refused(Refusal::Attributes));
    }
    let other = attributes("b", life(1, 1), 0);
    let update = with_attributes(bare_update("a", life(1, 1), 0, Status::Alive), other);
    assert_eq!(merge(&mut table(), &update), Outcome::Refused(Refusal::Attributes));
}

#[test]
fn an_unknown_live_member_needs_attributes() {
    let mut table = table();
    let claim = bare_update("a", life(1, 1), 0, Status::Alive);
    assert_eq!(merge(&mut table, &claim), Outcome::NeedsAttributes);
    assert_eq!(table.len(), 1);
}

#[test]
fn a_new_process_needs_attributes_and_a_new_life_of_a_known_process_does_not() {
    let mut table = table();
    merge(&mut table, &full_update("a", life(1, 1), 0, Status::Alive));
    let other = bare_update("a", life(2, 2), 0, Status::Alive);
    assert_eq!(merge(&mut table, &other), Outcome::NeedsAttributes);
    assert_eq!(recorded(&table, "a").map(|v| v.life()), Some(life(1, 1)));
    let same = bare_update("a", life(2, 1), 0, Status::Alive);
    assert_matches!(merge(&mut table, &same), Outcome::Changed(_));
}

#[test]
fn a_full_table_refuses_new_members_and_updates_known_ones() {
    let mut table = limited(Limits { records: 2, ..Limits::default() });
    merge(&mut table, &full_update("a", life(1, 1), 0, Status::Alive));
    let new_member = full_update("b", life(1, 1), 0, Status::Alive);
    assert_eq!(merge(&mut table, &new_member), Outcome::Refused(Refusal::Full));
    assert_eq!(table.get(id("b")), None);
    let member = full_update("a", life(1, 1), 1, Status::Alive);
    assert_matches!(merge(&mut table, &member), Outcome::Changed(_));
}

#[test]
fn a_full_table_refuses_returning_members_and_answers_outdated_claims() {
    let mut table = limited(Limits { records: 1, ..Limits::default() });
    merge(&mut table, &bare_update("a", life(2, 1), 0, Status::Left));
    let returned = full_update("a", life(3, 1), 0, Status::Alive);
    assert_eq!(merge(&mut table, &returned), Outcome::Refused(Refusal::Full));
    assert_eq!(table.len(), 1);
    let outdated = full_update("a", life(2, 1), 0, Status::Alive);
    assert_eq!(merge(&mut table, &outdated), Outcome::Answer);
}
