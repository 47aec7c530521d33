//! Each oracle fails if something is done behind its back.

use std::convert::Infallible;
use std::future::ready;
use std::rc::Rc;
use std::time::Duration;

use headcount::Serving;
use headcount::config::Detector;
use headcount::internal::Link;
use tokio::time::sleep;

use crate::jobs::Mode;
use crate::members::is_host;
use crate::setup::{Maps, Random, Seeds, Setup};
use crate::steps::between;
use crate::world::World;
use crate::wrong::Wrong::{self, *};
use crate::{SECOND, facts, maps, owned};

const CUT: Link =
    Link { cut: true, rejects: false, loss: 0.0, delay: Duration::ZERO, bytes_per_s: None };

/// Cuts the first host off, and tells no oracle.
fn cut_secretly(world: &World) {
    let ip = |host: usize| world.hosts.borrow()[host].ip;
    let links = between(&[0], &[1, 2]).into_iter().map(|(from, to)| ((ip(from), ip(to)), CUT));
    world.simulation.set_links(links.collect());
}

async fn cause(wrong: Wrong, world: &Rc<World>) {
    let (all, random) = (world.running(), &mut Random::new(0));
    let (first, node, map) = (&all[0], &all[0].node, maps::map(&all[0].node));
    let entry = maps::put(world, first, "e", Some(0)).expect("there is room");
    let value = map.get("e").expect("it is written");
    facts::change_ban(world, first, random).await;
    sleep(world.settle_time() + SECOND).await;
    match wrong {
        Broken => node.shutdown().await,
        MembersDiffer | DoubtInContact => cut_secretly(world),
        ParametersDiffer | BansDiffer | MapsDiffer => {
            cut_secretly(world);
            match wrong {
                ParametersDiffer => _ = node.set_parameters(Detector::Observers, 9 * SECOND).await,
                BansDiffer => facts::change_ban(world, first, random).await,
                _ => _ = maps::put(world, first, "v0", Some(0)),
            }
            let (wrong, text) = world.data_difference(&all).expect("the cut lasts");
            world.report(wrong, text);
        }
        Stream => {
            first.members.borrow_mut().ownerships = node.watch_ownership(is_host);
            world.crash(&all[1], false).await;
        }
        Keys => _ = node.store().set("k/0", "0 0 "),
        Messages => _ = node.store().publish("topic", "0 1 "),
        Calls => {
            let body = world.calls.begin(node, &["n1"], 0);
            _ = tokio::join!(node.call("n1", "echo", body.clone()), node.call("n1", "echo", body));
        }
        Leave => {
            cut_secretly(world);
            world.leave_with_writes(first, random).await;
        }
        FactLost => _ = node.unban(node.bans()[0].name.as_str()).await,
        EntryDropped => _ = map.delete("e"),
        EntryRevived => {
            maps::put(world, first, "e", None);
            sleep(SECOND).await;
            _ = map.put("e", value);
        }
        ConfirmedWithoutCopy => {
            let number = world.ledger.borrow_mut().add("entry unwritten", false);
            maps::confirm(world, first, "unwritten", number).await;
        }
        CompleteWithoutData => {
            world.crash(first, false).await;
            all.iter()
                .for_each(|it| _ = it.holdings.borrow_mut().shown.insert("entry z".into(), entry));
            world.start(0).await;
        }
        JobInDoubt | JobRunsTwice => {
            let (journal, weak) = (world.jobs.clone(), node.downgrade());
            let work = move |job| journal.clone().work(weak.clone(), 0, Mode::Plain, job);
            let changes = node.watch_ownership(|it| it.name() == "n0").go_on_alone_after(SECOND);
            let _jobs = changes.spawn_jobs(["job-00"], work);
            sleep(2 * SECOND).await;
            cut_secretly(world);
            sleep(10 * SECOND).await;
        }
        KeyWithoutJob => first.jobs.as_ref().expect("a runner").stop(SECOND).await,
        ValueDropped | StaleValue => {
            let owned = first.owned.as_ref().expect("a map").borrow().map.clone();
            let key = owned::KEYS.into_iter().find(|key| node.owns(key, is_host)).expect("a key");
            let old = owned.remove(key).await.expect("a value");
            if wrong == StaleValue {
                _ = node.set_serving(Serving::Draining).await;
                sleep(SECOND * 21 / 20).await;
                _ = node.set_serving(Serving::Serving).await;
                _ = owned.get_or_load(key, || ready(Ok::<_, Infallible>(old))).await;
            }
        }
        TwoHolders => {
            let changes = node.watch_ownership(|it| it.name() == "n0");
            let moves = first.moves.as_ref().expect("a map");
            moves.side_map.replace(changes.into_map());
        }
        NoDoubtBehindCut => {
            world.add_fault((between(&[0], &[1, 2]), CUT));
            world.simulation.set_links([].into());
        }
        DoubtOfSurvivor => {
            world.leave(&all[1], 3 * SECOND).await;
            sleep(world.settle_time()).await;
            world.crash(&all[2], false).await;
            cut_secretly(world);
        }
        _ => {}
    }
}

#[test]
fn each_oracle_has_a_control_that_fails() {
    let setup = Setup {
        seeds: Seeds::Fixed(3),
        voters: 3,
        maps: Maps::Tiny,
        has_messages: true,
        has_calls: true,
        jobs: Some(Mode::Plain),
        has_owned_map: true,
        ..Setup::plain(3, Detector::Observers)
    };
    let found = |wrong| {
        let history = async |world: &Rc<World>| {
            world.settle().await;
            cause(wrong, world).await;
            sleep(2 * world.settle_time()).await;
            world.settle().await;
        };
        World::run_settled(1, setup.clone(), history).found
    };
    assert_eq!(found(NoCommonSeed), [].into(), "without a cause");

    let data = [
        MembersDiffer,
        ParametersDiffer,
        BansDiffer,
        MapsDiffer,
        FactLost,
        EntryDropped,
        EntryRevived,
    ];
    let promises =
        [Broken, Stream, Keys, Messages, Calls, Leave, ConfirmedWithoutCopy, CompleteWithoutData];
    let keys = [JobInDoubt, JobRunsTwice, KeyWithoutJob, TwoHolders, ValueDropped, StaleValue];
    let doubts = [NoDoubtBehindCut, DoubtInContact, DoubtOfSurvivor];
    let mut unnoticed = [&data[..], &promises, &keys, &doubts].concat();
    unnoticed.retain(|wrong| !found(*wrong).contains(wrong));
    assert_eq!(unnoticed, []);
}

#[test]
fn a_count_that_is_lost_or_old_is_found() {
    for (wrong, value) in [(ValueDropped, 0), (StaleValue, 1)] {
        let setup = Setup { has_owned_map: true, ..Setup::plain(1, Detector::Observers) };
        let history = async |world: &Rc<World>| {
            world.settle().await;
            sleep(SECOND).await;
            let counts = world.running()[0].moves.as_ref().expect("a map").counts.clone();
            counts.retain(|_, count| std::mem::replace(count, value) > 0).await;
            sleep(SECOND).await;
        };
        assert!(World::run_settled(1, setup, history).found.contains(&wrong));
    }
}
