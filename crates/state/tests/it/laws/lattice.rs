//! A table is a join: the order, repetition and grouping of updates do not matter.

use headcount_state::{Outcome, Table, Update};
use proptest::prelude::*;

use crate::laws::fixture::{
    NOW, any_update, any_updates, exchange, live_claims, live_updates, merge, table,
};

fn after(updates: &[Update]) -> Table {
    let mut table = table();
    for update in updates {
        merge(&mut table, update);
    }
    table
}

proptest! {
    #[test]
    fn the_order_of_updates_does_not_matter(
        (updates, shuffled) in any_updates()
            .prop_flat_map(|updates| (Just(updates.clone()), Just(updates).prop_shuffle())),
    ) {
        prop_assert_eq!(live_claims(&after(&updates)), live_claims(&after(&shuffled)));
    }

    #[test]
    fn the_order_of_updates_does_not_matter_for_attributes(
        (updates, shuffled) in live_updates()
            .prop_flat_map(|updates| (Just(updates.clone()), Just(updates).prop_shuffle())),
    ) {
        let (a, b) = (after(&updates), after(&shuffled));
        prop_assert_eq!(a.version_vector(), b.version_vector());
        prop_assert_eq!(a.summary(), b.summary());
    }

    #[test]
    fn a_repeated_update_changes_nothing(updates in any_updates(), again in any_update()) {
        let mut table = after(&updates);
        merge(&mut table, &again);
        let (vector, summary) = (table.version_vector(), table.summary());
        let outcome = merge(&mut table, &again);
        prop_assert!(
            !matches!(outcome, Outcome::Changed(_) | Outcome::Refused(_) | Outcome::Own(_)),
            "{:?}",
            outcome
        );
        prop_assert_eq!(table.version_vector(), vector);
        prop_assert_eq!(table.summary(), summary);
    }

    #[test]
    fn an_exchange_makes_both_tables_the_join_of_all_updates(
        here in any_updates(), there in any_updates(),
    ) {
        let (mut a, mut b) = (after(&here), after(&there));
        exchange(&mut a, &mut b);
        let both = after(&[here, there].concat());
        prop_assert_eq!(live_claims(&a), live_claims(&both));
        prop_assert_eq!(live_claims(&b), live_claims(&both));
        prop_assert_eq!(a.live_version_vector(), b.live_version_vector());
        prop_assert_eq!(a.summary().sync, b.summary().sync);
        prop_assert_eq!(a.summary().view_id, b.summary().view_id);
    }

    #[test]
    fn the_order_of_exchanges_does_not_matter(
        updates in prop::collection::vec(any_updates(), 3..=3),
        exchanges in Just([(0, 1), (0, 2), (1, 2)]).prop_shuffle(),
    ) {
        let all = live_claims(&after(&updates.concat()));
        let mut tables = updates.iter().map(|updates| after(updates)).collect::<Vec<_>>();
        // Graves are not gossiped, so an early exchange may miss one. A second pass makes up for
        // it.
        for (a, b) in exchanges.into_iter().chain(exchanges) {
            let (left, right) = tables.split_at_mut(b);
            exchange(&mut left[a], &mut right[0]);
        }
        for table in &tables {
            prop_assert_eq!(live_claims(table), all.clone());
        }
    }

    #[test]
    fn the_latest_claim_never_gets_smaller(updates in any_updates()) {
        let mut table = table();
        for update in &updates {
            let before = table.latest_claim(update.claim.id).map(|claim| claim.version);
            merge(&mut table, update);
            let after = table.latest_claim(update.claim.id).map(|claim| claim.version);
            prop_assert!(before <= after);
            // Only within a closed life may a larger claim be dropped.
            let received = update.claim.version;
            let same_life = after.map(|v| v.life()) == Some(received.life());
            prop_assert!(after >= Some(received) || same_life);
        }
    }

    #[test]
    fn an_answer_is_larger_than_the_claim_it_answers(updates in any_updates()) {
        let mut table = table();
        for update in &updates {
            let claim = update.claim;
            // An outdated death of a live member gets no answer.
            let expected = table.latest_claim(claim.id).filter(|latest| {
                latest.version > claim.version && (claim.is_live() || !latest.is_live())
            });
            let is_answered = merge(&mut table, update) == Outcome::Answer;
            let answer = is_answered.then(|| table.answer(claim.id, NOW).unwrap().claim);
            prop_assert_eq!(answer, expected);
        }
    }
}
