//! The bans and parameters of a single node: commands, epochs and the facts of its state file.

use super::*;
use crate::facts::settings::{BanError, EPOCH_STEP_MAX};

fn node() -> Settings {
    Settings::new(parameters(5))
}

fn banning(place: usize, epoch: u32) -> Facts {
    Facts { bans: vec![BanFact { epoch, ..fact(0, ban(place, FOREVER)) }], ..Facts::default() }
}

fn restored(ordinary: &Facts, unconfirmed: &Facts) -> Settings {
    let mut node = node();
    node.restore(at(0), 3, ordinary, unconfirmed);
    node
}

#[test]
fn a_ban_ends_at_its_time_but_is_sent_until_it_has_ended_for_all_peers() {
    let mut node = node();
    node.ban(at(0), 1, ban(1, 100)).unwrap();
    let clocks = Clocks { earliest_ms: 99, ..at(100) };
    node.refresh(clocks);
    assert_eq!(node.bans(), []);
    assert!(node.ordinary().list().bans.iter().map(|fact| &fact.ban).eq([&ban(1, 100)]));
}

#[test]
fn at_the_limit_a_just_expired_ban_is_dropped_before_newer_unbans() {
    let mut facts = SettingFacts::default();
    facts.merge_ban(&fact(0, ban(0, 5)));
    (1..=BAN_FACTS_MAX).for_each(|place| facts.merge_ban(&fact(1, ban(place, 0))));
    facts.expire(5);
    assert!(!facts.bans.contains_key(&id(0)));
}

#[test]
fn a_full_ban_list_refuses_new_names_and_updates_existing_bans() {
    let mut node = node();
    (0..64).for_each(|place| node.ban(at(0), 1, ban(place, 9)).unwrap());
    assert_eq!(node.ban(at(0), 1, ban(64, 9)), Err(BanError::TooMany));
    assert_eq!(node.ban(at(0), 1, ban(0, 10)), Ok(()));
    assert!(!node.unban(at(0), 1, &name(64)));
}

#[test]
fn the_epoch_follows_the_clock_and_leaves_room_for_further_commands() {
    let mut node = node();
    node.raise_epoch(at(7_500), 2);
    assert_eq!(node.epoch(), 9);
    node.raise_epoch(at(FOREVER), 0);
    assert_eq!((u32::MAX - node.epoch()) / EPOCH_STEP_MAX, 65_536);
}

#[test]
fn a_merge_adopts_the_epoch_of_a_peer_only_if_it_is_larger_and_the_result_equals_its_facts() {
    for (own, theirs, expected) in
        [(Facts::default(), 4, 4), (Facts::default(), 3, 4), (banning(2, 0), 4, 5)]
    {
        let (mut node, facts) = (restored(&own, &Facts::default()), banning(1, 0));
        let message =
            FactsMessage { settings_hash: facts.hash(), facts, ..FactsMessage::default() };
        node.merge(at(0), theirs, &message);
        assert_eq!(node.epoch(), expected);
    }
}

#[test]
fn agreed_parameters_apply_until_an_operator_sets_others() {
    let mut node = restored(&Facts::default(), &Facts::default());
    node.agree_on(parameters(6));
    let agreed = Parameters { epoch: 3, ..parameters(6) };
    assert_eq!([node.parameters(), node.parameters_to_send()], [agreed; 2]);
    node.set(at(0), 1, parameters(7));
    assert_eq!(node.parameters(), Parameters { epoch: 4, ..parameters(7) });
}

#[test]
fn a_ban_is_unconfirmed_only_if_no_ordinary_fact_names_the_member() {
    let unconfirmed = Facts { older_bans: vec![ban(2, FOREVER), ban(3, FOREVER)], ..banning(1, 0) };
    let node = restored(&banning(3, 0), &unconfirmed);
    assert_eq!(
        [1, 2, 3, 4].map(|place| node.is_ban_unconfirmed(id(place))),
        [true, true, false, false]
    );
}

#[test]
fn unconfirmed_facts_are_accepted_once_under_a_new_epoch_or_dropped() {
    let mut node = restored(&Facts::default(), &banning(1, 8));
    let mut other = node.clone();
    for _ in 0..2 {
        node.accept_unconfirmed(at(0));
        assert_eq!((node.ordinary().list(), node.epoch()), (banning(1, 8), 9));
    }
    assert_eq!(other.drop_unconfirmed(at(0)), (vec![ban(1, FOREVER)], None));
    assert_eq!(other.bans(), []);
}

#[test]
fn a_node_drops_a_ban_of_itself_only_if_the_ban_comes_from_its_file() {
    let list = |place| list_of(1, vec![ban(place, FOREVER)], None);
    for (ordinary, unconfirmed, kept) in [(list(0), banning(1, 2), 1), (banning(0, 2), list(2), 2)]
    {
        let mut node = restored(&ordinary, &unconfirmed);
        node.drop_stored_ban_of(id(0));
        node.refresh(at(0));
        assert_eq!(node.bans(), [ban(kept, FOREVER)]);
        node.ban(at(0), 1, ban(0, FOREVER)).unwrap();
        node.drop_stored_ban_of(id(0));
        node.refresh(at(0));
        assert!(node.is_banned(id(0)));
    }
}

#[test]
fn a_missing_ban_of_an_evicted_node_is_reported_once_after_five_periods() {
    let period = Duration::from_secs(1);
    for (banned, expected) in [(1, [false, true, false]), (0, [false; 3])] {
        let mut node = restored(&banning(banned, 0), &Facts::default());
        node.expect_own_ban(START);
        let lacks = |periods: u32| node.eviction_lacks_ban(START + period * periods, period, id(0));
        assert_eq!([4, 5, 6].map(lacks), expected);
    }
}

#[test]
fn a_second_set_wins_although_the_clock_has_gone_back() {
    let mut node = node();
    node.set(at(50), 1, parameters(7));
    let peer = node.clone();
    node.set(at(10), 1, parameters(6));
    fetch(&mut node, at(10), &peer);
    assert_eq!(node.parameters().detection_time.as_secs(), 6);
}

#[test]
fn an_unconfirmed_ban_that_is_lifted_stays_lifted_when_the_file_is_accepted() {
    // The file was written by a clock that was ahead.
    let unconfirmed = Facts { bans: vec![fact(50, ban(1, FOREVER))], ..Facts::default() };
    let mut node = restored(&Facts::default(), &unconfirmed);
    assert!(node.unban(at(10), 1, &name(1)));
    node.accept_unconfirmed(at(10));
    assert_eq!(node.bans(), []);
}
