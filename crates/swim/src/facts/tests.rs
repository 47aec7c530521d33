//! The laws of the merge, its limits, and a model of three nodes with state files.

mod fetches;
mod one_node;
mod whole_list;

use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Claim, Name, Status, Update, Version};
use headcount_wire::{BanFact, Frame, FrameMessage, Hello, PROTOCOL, Parameters, Purpose};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use stateright::{Checker, Model, Property};

use super::members::CLAIMS_MAX;
use super::setting_facts::{BAN_FACTS_MAX, SettingFacts};
use super::settings::Clocks;
use super::whole_list::settings as list_of;
use super::*;
use crate::shared::fixture::{START, after, attributes, heartbeat, id, life, name, shared_state};

const FOREVER: u64 = u64::MAX;

fn at(ms: u64) -> Clocks {
    Clocks { own_ms: ms, most_ms: ms, earliest_ms: ms }
}

fn ban(place: usize, until_ms: u64) -> Ban {
    Ban { name: name(place), until_ms, reason: String::new() }
}

fn fact(stamp_ms: u64, ban: Ban) -> BanFact {
    BanFact { stamp_ms, epoch: 0, keep_until_ms: FOREVER, ban }
}

fn parameters(seconds: u64) -> Parameters {
    let detection_time = Duration::from_secs(seconds);
    Parameters {
        epoch: 0,
        detector: 3,
        detection_time,
        period: detection_time / 5,
        changed_by: None,
    }
}

fn claim(place: usize, generation: usize, status: Status, age_ms: u64) -> Update {
    let claim =
        Claim { id: id(place), version: Version::new(life(generation), 0, status), over: None };
    let attributes =
        (status == Status::Failed).then(|| Arc::new(attributes(place, 1).with_digest()));
    Update { attributes, age: Duration::from_millis(age_ms), ..Update::claim(claim) }
}

fn fetch(to: &mut Settings, clocks: Clocks, from: &Settings) {
    let message = FactsMessage {
        facts: from.ordinary().list(),
        settings_hash: from.hash(),
        ..FactsMessage::default()
    };
    to.merge(clocks, from.epoch(), &message);
}

/// Few distinct values, so that ties are frequent.
fn any_facts() -> impl Strategy<Value = Facts> {
    let bans = || (0..3_usize, 0..3_u64).prop_map(|(place, until_ms)| ban(place, until_ms));
    let sets =
        || (0..3_u32, 1..3_u64).prop_map(|(epoch, time)| Parameters { epoch, ..parameters(time) });
    let facts =
        (0..3_u64, 0..3_u32, bans(), 0..5_u64).prop_map(|(stamp_ms, epoch, ban, keep_until_ms)| {
            BanFact { stamp_ms, epoch, ban, keep_until_ms }
        });
    let statuses = prop::sample::select(vec![Status::Alive, Status::Failed, Status::Left]);
    let claims = (0..3_usize, 0..2_usize, statuses, 0..3_u64)
        .prop_map(|(place, life, status, age)| claim(place, life, status, age));
    let older = (prop::option::of(sets()), vec(bans(), 0..3), 0..3_u32);
    (vec(facts, 0..4), prop::option::of((0..3_u64, sets())), older, vec(claims, 0..4)).prop_map(
        |(bans, set, (older_parameters, older_bans, older_epoch), members)| Facts {
            bans,
            set,
            older_parameters,
            older_bans,
            older_epoch,
            members,
        },
    )
}

/// The merged list, and the hash of its claims.
fn merged(lists: &[&Facts]) -> (Facts, u32) {
    let (mut settings, mut members) = (SettingFacts::default(), MemberFacts::default());
    for list in lists {
        settings.merge(list);
        list.members.iter().for_each(|update| _ = members.merge(START, update));
    }
    let claims = (0..3).filter_map(|place| members.get(START, id(place))).collect();
    (Facts { members: claims, ..settings.list() }, members.hash(Scope::All))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_merge_is_commutative_associative_and_idempotent(a in any_facts(), b in any_facts(), c in any_facts()) {
        prop_assert_eq!(merged(&[&a, &b]), merged(&[&b, &a]));
        prop_assert_eq!(merged(&[&merged(&[&a, &b]).0, &c]), merged(&[&a, &merged(&[&b, &c]).0]));
        prop_assert_eq!(merged(&[&a, &b, &a]), merged(&[&a, &b]));
    }

    #[test]
    fn facts_survive_the_wire(facts in any_facts(), buckets in vec(any::<u32>(), 0..3)) {
        let message = FactsMessage { facts, buckets, cursor: 7, ..FactsMessage::default() };
        prop_assert_eq!(sent_with_hello(&message), message);
    }
}

fn largest_ban(number: usize) -> Ban {
    Ban {
        name: Name::new(&format!("{number:0255}")).unwrap(),
        until_ms: FOREVER,
        reason: "x".repeat(100),
    }
}

fn sent_with_hello(message: &FactsMessage) -> FactsMessage {
    let cluster = shared_state(1).config.cluster;
    let hello = Hello {
        purpose: Purpose::Join,
        protocol: PROTOCOL,
        own: None,
        parameters: None,
        after: None,
        unix_ms: 0,
    };
    let mut frame = FrameMessage::new(heartbeat(0), Frame::Hello(hello));
    frame.facts = Some(message.clone());
    FrameMessage::decode(cluster, &frame.encode(cluster)[4..], None).unwrap().facts.unwrap()
}

#[test]
fn a_fetch_transfers_all_facts_in_pages_and_then_only_the_buckets_that_differ() {
    let [mut from, mut to] = [(); 2].map(|()| ClusterFacts::new(&shared_state(1).config));
    let bans = (0..BAN_FACTS_MAX).map(|number| fact(FOREVER, largest_ban(number))).collect();
    let list = list_of(1, (0..64).map(largest_ban).collect(), None);
    from.settings.restore(at(0), 0, &Facts { bans, ..list }, &Facts::default());
    (0..2_000).for_each(|place| _ = from.members.merge(START, &claim(place, 0, Status::Failed, 0)));
    let mut cursor = Some(0);
    while let Some(first) = cursor {
        let page =
            sent_with_hello(&from.answer(START, &to.request(START, first, Scope::All), Scope::All));
        to.settings.merge(at(0), 0, &page);
        page.facts.members.iter().for_each(|update| _ = to.members.merge(START, update));
        cursor = Some(page.cursor).filter(|next| *next > first);
    }
    assert_eq!(to.hash(), from.hash());
    from.members.merge(START, &claim(7, 0, Status::Left, 0));
    let facts = from.answer(START, &to.request(START, 0, Scope::All), Scope::All).facts;
    assert!(facts.bans.is_empty() && (1..2_000 / 32).contains(&facts.members.len()));
}

#[test]
fn beyond_the_limits_the_oldest_facts_go_and_bans_and_failures_go_last() {
    let mut settings = SettingFacts::default();
    settings.merge_ban(&fact(0, ban(0, FOREVER)));
    (1..=BAN_FACTS_MAX).for_each(|place| settings.merge_ban(&fact(place as u64, ban(place, 0))));
    settings.expire(1);
    assert_eq!([0, 1, 2].map(|place| settings.bans.contains_key(&id(place))), [true, false, true]);

    let mut members = MemberFacts::default();
    members.merge(START, &claim(0, 0, Status::Failed, 2));
    for place in 1..=CLAIMS_MAX {
        members.merge(START, &claim(place, 0, Status::Left, (place == 1).into()));
    }
    assert_eq!([0, 1, 2].map(|place| members.claim(id(place)).is_some()), [true, false, true]);
    members.expire(START, Duration::ZERO);
    assert_eq!(members.hash(Scope::All), 0);
}

#[test]
fn a_failure_that_is_reported_twice_expires_by_the_earlier_time() {
    for ages_ms in [[9_000, 2_000], [2_000, 9_000]] {
        let mut members = MemberFacts::default();
        let is_news = ages_ms.map(|ms| members.merge(START, &claim(1, 0, Status::Failed, ms)));
        assert_eq!(is_news, [true, false]);
        let age_ms = |ms| {
            members.expire(after(ms), Duration::from_secs(10));
            members.get(after(ms), id(1)).map(|fact| fact.age.as_millis())
        };
        assert_eq!([999, 1_000].map(age_ms), [Some(9_999), None]);
    }
}

#[test]
fn a_session_fetches_only_the_leave_that_ends_a_failure() {
    let [mut agent, mut session] = [(); 2].map(|()| ClusterFacts::new(&shared_state(1).config));
    session.members.merge(START, &claim(1, 0, Status::Failed, 0));
    (1..=2).for_each(|place| _ = agent.members.merge(START, &claim(place, 0, Status::Left, 0)));
    assert_ne!(agent.hash_of(Scope::Failures), 0, "the session would ignore this hash");
    let page = agent.answer(START, &session.request(START, 0, Scope::Failures), Scope::Failures);
    assert_eq!(page.facts.members, [claim(1, 0, Status::Left, 0)]);
    session.members.merge(START, &page.facts.members[0]);
    assert_eq!(session.hash_of(Scope::Failures), agent.hash_of(Scope::Failures));
}

#[test]
fn a_short_ban_that_has_ended_still_outranks_the_long_ban_that_it_replaced() {
    let mut node = Settings::new(parameters(5));
    node.ban(at(50), 1, ban(1, 1_000)).unwrap();
    let file = node.clone();
    // The clock has gone back.
    node.ban(at(10), 1, ban(1, 100)).unwrap();
    fetch(&mut node, at(200), &file);
    assert_eq!(node.bans(), []);
    let epoch = node.epoch();
    fetch(&mut node, at(1_000), &file);
    assert_eq!((node.hash(), node.epoch()), (0, epoch));
}

#[test]
fn changes_with_equal_epochs_merge_under_a_larger_epoch_that_then_stays() {
    let [mut a, mut b] = [1, 2].map(|place| {
        let mut node = Settings::new(parameters(5));
        node.ban(at(0), 1, ban(place, FOREVER)).unwrap();
        node
    });
    for _ in 0..3 {
        fetch(&mut a, at(0), &b);
        fetch(&mut b, at(0), &a);
        assert_eq!([&a, &b].map(|node| (node.bans().len(), node.epoch())), [(2, 2); 2]);
    }
}

#[test]
fn a_whole_list_overrides_only_facts_with_smaller_epochs() {
    let mut node = Settings::new(parameters(5));
    node.set(at(0), 1, parameters(7));
    node.ban(at(0), 1, ban(1, FOREVER)).unwrap();
    node.ban(at(0), 1, ban(2, FOREVER)).unwrap();
    node.restore(at(0), 3, &list_of(3, vec![ban(3, FOREVER)], None), &Facts::default());
    assert_eq!(node.bans(), [ban(3, FOREVER), ban(2, FOREVER)]);
    assert_eq!(node.parameters().detection_time.as_secs(), 7);
    assert!(node.unban(at(0), 1, &name(3)));
    assert_eq!(node.bans(), [ban(2, FOREVER)]);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Ban(usize),
    Unban(usize),
    Set(u64),
    FetchFrom(usize),
    Save,
    Restart,
}

/// A node or its file, and one bit for each command that has reached it.
type Holder = (Settings, u8);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: [Holder; 3],
    files: [Holder; 3],
    commands: Vec<Action>,
    has_saved: bool,
    has_restarted: bool,
}

/// Two commands, one write of a file, one crash and any number of fetches, in every order. The last
/// node has an unconfirmed ban.
struct ThreeNodes;

const UNCONFIRMED: usize = 9;

impl Model for ThreeNodes {
    type State = World;
    type Action = (usize, Action);

    fn init_states(&self) -> Vec<World> {
        let mut nodes = [(); 3].map(|()| (Settings::new(parameters(5)), 0));
        let unconfirmed =
            Facts { bans: vec![fact(0, ban(UNCONFIRMED, FOREVER))], ..Facts::default() };
        nodes[2].0.restore(at(0), 0, &Facts::default(), &unconfirmed);
        vec![World {
            files: nodes.clone(),
            nodes,
            commands: Vec::new(),
            has_saved: false,
            has_restarted: false,
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<(usize, Action)>) {
        let commands: &[Action] = match world.commands.len() {
            0 => &[Action::Ban(1), Action::Set(7)],
            1 => &[Action::Ban(2), Action::Unban(1), Action::Set(6)],
            _ => &[],
        };
        for node in 0..3 {
            actions.extend(commands.iter().map(|command| (node, *command)));
            actions.extend([1, 2].map(|step| (node, Action::FetchFrom((node + step) % 3))));
            actions
                .extend((!world.has_saved && !world.has_restarted).then_some((node, Action::Save)));
            actions.extend((!world.has_restarted).then_some((node, Action::Restart)));
        }
    }

    fn next_state(&self, before: &World, (place, action): (usize, Action)) -> Option<World> {
        let (mut world, clocks) = (before.clone(), at(before.commands.len() as u64));
        let (node, reached) = &mut world.nodes[place];
        match action {
            Action::Ban(member) => node.ban(clocks, 1, ban(member, FOREVER)).ok()?,
            Action::Unban(member) => node.unban(clocks, 1, &name(member)).then_some(())?,
            Action::Set(seconds) => node.set(clocks, 1, parameters(seconds)),
            Action::FetchFrom(peer) => {
                fetch(node, clocks, &before.nodes[peer].0);
                *reached |= before.nodes[peer].1;
            }
            Action::Save => {
                (world.files[place], world.has_saved) = (before.nodes[place].clone(), true)
            }
            Action::Restart => {
                let (file, stored) = &before.files[place];
                (*node, *reached, world.has_restarted) =
                    (Settings::new(parameters(5)), *stored, true);
                node.restore(
                    clocks,
                    file.epoch(),
                    &file.ordinary().list(),
                    &file.unconfirmed().list(),
                );
                // No file is read again, so states that differ only in their files are the same.
                world.files.fill((Settings::new(parameters(5)), 0));
            }
        }
        if matches!(action, Action::Ban(_) | Action::Unban(_) | Action::Set(_)) {
            *reached |= 1 << world.commands.len();
            world.commands.push(action);
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<ThreeNodes>> {
        vec![
            Property::always(
                "each command that has reached a node is in force",
                |_, world: &World| {
                    world.nodes.iter().all(|holder| follows_commands(holder, &world.commands))
                },
            ),
            Property::always("the same commands give the same hash", |_, world: &World| {
                let agree = |a: &Holder, b: &Holder| a.1 != b.1 || a.0.hash() == b.0.hash();
                world.nodes.iter().all(|a| world.nodes.iter().all(|b| agree(a, b)))
            }),
            Property::always("an unconfirmed fact stays at its node", |_, world: &World| {
                world.nodes.each_ref().map(|it| it.0.is_banned(id(UNCONFIRMED)))
                    == [false, false, true]
            }),
            Property::sometimes(
                "both commands reach all nodes after a crash",
                |_, world: &World| world.has_restarted && world.nodes.iter().all(|it| it.1 == 0b11),
            ),
        ]
    }
}

fn follows_commands((node, reached): &Holder, commands: &[Action]) -> bool {
    let (mut banned, mut seconds) = ([false; 3], 5);
    for (_, command) in commands.iter().enumerate().filter(|(bit, _)| reached & (1 << bit) != 0) {
        match *command {
            Action::Ban(member) => banned[member] = true,
            Action::Unban(member) => banned[member] = false,
            Action::Set(value) => seconds = value,
            _ => {}
        }
    }
    [0, 1, 2].map(|member| node.is_banned(id(member))) == banned
        && node.parameters().detection_time.as_secs() == seconds
}

/// The search ends only if fetches stop raising the epoch.
#[test]
fn no_order_of_commands_fetches_and_restarts_loses_a_change() {
    const STATES_MAX: usize = 2_000_000;
    let checker = ThreeNodes.checker().target_state_count(STATES_MAX).spawn_dfs().join();
    assert!(checker.state_count() < STATES_MAX);
    checker.assert_properties();
}
