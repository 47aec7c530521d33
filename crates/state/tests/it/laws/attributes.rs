//! Claims and attributes are separate lattices: neither replaces the other.

use headcount_state::{
    Attributes, AttributesError, AttributesVersion, Change, ChangeKind, Limits, MemberId, Outcome,
    OwnAttributes, OwnChange, Serving, Status, Table, Tags, Trust,
};

use crate::laws::fixture::{
    NOW, address, attributes, bare_update, full_update, id, life, merge, recorded, table,
    with_attributes,
};

#[test]
fn an_attribute_change_does_not_refute_a_suspicion() {
    let mut table = table();
    merge(&mut table, &full_update("a", life(1, 1), 0, Status::Alive));
    merge(&mut table, &bare_update("a", life(1, 1), 0, Status::Suspect));
    let alive = full_update("a", life(1, 1), 0, Status::Alive);
    let update = with_attributes(alive, attributes("a", life(1, 1), 3));
    let merged = table.merge(NOW, &update, Trust::Accept);

    assert!(merged.attributes_changed);
    assert_eq!(merged.outcome, Outcome::Answer, "the sender must learn of the suspicion");
    let record = table.get(id("a")).unwrap();
    assert_eq!(record.claim.status(), Status::Suspect);
    assert_eq!(record.attributes.version.counter, 3);
}

#[test]
fn only_older_attributes_of_the_live_process_are_reported_as_outdated() {
    let current = life(2, 2);
    let alive = |life, counter| {
        with_attributes(full_update("a", life, 0, Status::Alive), attributes("a", life, counter))
    };
    for (status, offered, is_outdated) in [
        (Status::Alive, alive(current, 2), true),
        (Status::Alive, alive(current, 3), false),
        (Status::Alive, alive(current, 4), false),
        (Status::Alive, alive(life(1, 1), 2), false),
        (Status::Failed, alive(current, 2), false),
    ] {
        let mut table = table();
        merge(&mut table, &alive(current, 3));
        merge(&mut table, &bare_update("a", current, 0, status));
        let merged = table.merge(NOW, &offered, Trust::Accept);
        assert_eq!(merged.attributes_outdated, is_outdated, "{status}, {offered:?}");
    }
}

#[test]
fn a_suspicion_does_not_hide_an_attribute_change() {
    let mut table = table();
    merge(&mut table, &full_update("a", life(1, 1), 0, Status::Alive));
    let suspicion = bare_update("a", life(1, 1), 0, Status::Suspect);
    let update = with_attributes(suspicion, attributes("a", life(1, 1), 1));
    let merged = table.merge(NOW, &update, Trust::Accept);

    assert!(merged.attributes_changed);
    let change = Change { id: id("a"), kind: ChangeKind::Suspected };
    assert_eq!(merged.outcome, Outcome::Changed(change));
    assert_eq!(table.get(id("a")).unwrap().attributes.version.counter, 1);
}

#[test]
fn a_refutation_with_old_attributes_keeps_the_new_ones() {
    let mut table = table();
    let newer = bare_update("a", life(1, 1), 0, Status::Suspect);
    merge(&mut table, &with_attributes(newer, attributes("a", life(1, 1), 2)));
    merge(&mut table, &full_update("a", life(1, 1), 1, Status::Alive));
    let record = table.get(id("a")).unwrap();
    assert_eq!(record.claim.version.incarnation(), 1);
    assert_eq!(record.attributes.version.counter, 2);
}

#[test]
fn equal_and_older_attributes_change_nothing() {
    let mut table = table();
    let update = |counter| {
        let claim = bare_update("a", life(1, 1), 0, Status::Alive);
        with_attributes(claim, attributes("a", life(1, 1), counter))
    };
    merge(&mut table, &update(1));
    for counter in [0, 1] {
        assert!(!table.merge(NOW, &update(counter), Trust::Accept).attributes_changed);
    }
    assert!(table.merge(NOW, &update(2), Trust::Accept).attributes_changed);
}

#[test]
fn a_live_record_never_takes_attributes_of_another_process() {
    let mut table = table();
    let earlier = attributes("a", life(6, 1), 0);
    let mut winner = bare_update("a", life(8, 1), 0, Status::Alive);
    winner.attributes = Some(earlier.into());
    merge(&mut table, &winner);
    // The other process has a smaller life, but attributes with a larger version.
    let loser = full_update("a", life(7, 2), 0, Status::Alive);
    assert!(!table.merge(NOW, &loser, Trust::Accept).attributes_changed);
    assert_eq!(table.get(id("a")).unwrap().attributes.version.life, life(6, 1));
}

#[test]
fn newer_attributes_of_another_process_do_not_block_a_live_claim() {
    let mut table = table();
    merge(&mut table, &full_update("a", life(7, 2), 0, Status::Alive));
    let mut winner = bare_update("a", life(8, 1), 0, Status::Alive);
    winner.attributes = Some(attributes("a", life(6, 1), 0).into());
    let restarted = Change { id: id("a"), kind: ChangeKind::Restarted };
    assert_eq!(merge(&mut table, &winner), Outcome::Changed(restarted));
    assert_eq!(table.get(id("a")).unwrap().attributes.version.life, life(6, 1));
}

#[test]
fn attributes_of_an_unverified_claim_are_not_taken_over() {
    let mut table = table();
    merge(&mut table, &full_update("a", life(6, 1), 0, Status::Alive));
    let later = full_update("a", life(7, 1), 0, Status::Failed);
    let merged = table.merge(NOW, &later, Trust::VerifyFirst);
    assert_eq!((merged.outcome, merged.attributes_changed), (Outcome::Check, false));
    assert_eq!(table.get(id("a")).unwrap().attributes.version.life, life(6, 1));
}

#[test]
fn a_dead_claim_brings_its_attributes() {
    let mut table = table();
    merge(&mut table, &full_update("a", life(6, 1), 0, Status::Alive));
    let failed = full_update("a", life(7, 2), 0, Status::Failed);
    merge(&mut table, &failed);
    let vector = table.version_vector();
    assert_eq!(vector.get(id("a")).unwrap().1.life, life(7, 2));
    merge(&mut table, &failed);
    assert_eq!(table.version_vector(), vector, "a repeated update changes nothing");
}

#[test]
fn a_dead_record_has_the_newest_attributes_in_any_order() {
    let vectors = [[1, 2], [2, 1]].map(|order| {
        let mut table = table();
        merge(&mut table, &full_update("a", life(6, 1), 0, Status::Alive));
        for step in order {
            merge(
                &mut table,
                &match step {
                    1 => full_update("a", life(7, 1), 0, Status::Alive),
                    _ => bare_update("a", life(8, 2), 0, Status::Failed),
                },
            );
        }
        table.version_vector()
    });
    assert_eq!(vectors[0], vectors[1]);
}

#[test]
fn the_owner_changes_its_attributes() {
    let mut table = table();
    let before = table.summary();
    let draining = OwnAttributes::Serving(Serving::Draining);
    assert_eq!(table.set_own(NOW, &draining), Ok(true));
    assert_eq!(table.set_own(NOW, &draining), Ok(false), "the same value again");
    let tags = Tags::from([("role".to_owned(), "api".to_owned())]);
    assert_eq!(table.set_own(NOW, &OwnAttributes::Tags(tags.clone())), Ok(true));

    let own = table.get(id("me")).unwrap();
    assert_eq!(own.attributes.version.counter, 2);
    assert_eq!((own.attributes.serving, &own.attributes.tags), (Serving::Draining, &tags));
    assert_eq!(recorded(&table, "me").map(|v| v.incarnation()), Some(0), "no refutation");
    assert_eq!(table.summary().view_id, before.view_id, "the members are the same");
    assert_ne!(table.summary().sync, before.sync);
    table.set_own(NOW, &OwnAttributes::Address(address(99))).unwrap();
    assert_ne!(table.summary().view_id, before.view_id, "an address changed");
}

#[test]
fn attributes_beyond_a_bound_are_refused() {
    let mut table = table();
    let large = Tags::from([("key".to_owned(), "v".repeat(300))]);
    let refused = table.set_own(NOW, &OwnAttributes::Tags(large));
    assert_eq!(refused, Err(AttributesError::TagsTooLarge(303)));
    assert_eq!(table.own_attributes().version.counter, 0);
}

#[test]
fn unreachable_members_are_bounded_sorted_and_unique() {
    let ids: Vec<MemberId> = (1..=9).filter_map(MemberId::from_u64).collect();
    let check = |unreachable: &[MemberId]| {
        let unreachable = unreachable.to_vec();
        Attributes { unreachable, ..attributes("a", life(1, 1), 0) }.check()
    };
    assert_eq!(check(&ids[..8]), Ok(()));
    assert_eq!(check(&ids), Err(AttributesError::TooManyUnreachable(9)));
    for wrong in [[ids[0], ids[0]], [ids[1], ids[0]]] {
        assert_eq!(check(&wrong), Err(AttributesError::UnreachableOrder));
    }
}

#[test]
fn an_owner_whose_attribute_counter_is_used_up_takes_a_new_generation() {
    let mut table = Table::new(attributes("me", life(10, 5), u32::MAX), Limits::default(), NOW);
    let before = table.summary();
    assert_eq!(table.set_own(NOW, &OwnAttributes::Serving(Serving::Draining)), Ok(true));
    assert_ne!(table.summary(), before, "other members can see the difference");
    let record = table.get(id("me")).unwrap();
    assert_eq!(record.attributes.serving, Serving::Draining);
    let AttributesVersion { life: published, counter, .. } = record.attributes.version;
    assert_eq!((record.claim.life(), published, counter), (life(11, 5), life(11, 5), 0));
}

#[test]
fn an_owner_replaces_attributes_that_are_not_its_own() {
    let mut table = table();
    let forged = attributes("me", life(10, 5), u32::MAX);
    let update = with_attributes(bare_update("me", life(10, 5), 0, Status::Alive), forged);
    let mut other = Table::new(attributes("other", life(1, 1), 0), Limits::default(), NOW);
    merge(&mut other, &update);

    assert_eq!(merge(&mut table, &update), Outcome::Own(OwnChange::NewGeneration));
    merge(&mut other, &table.answer(id("me"), NOW).unwrap());
    let (mine, theirs) = (table.get(id("me")).unwrap(), other.get(id("me")).unwrap());
    assert_eq!(theirs.attributes.tags, mine.attributes.tags);
    assert_eq!((theirs.claim, theirs.claim.life()), (mine.claim, life(11, 5)));
}
