//! The map for the state of owned keys.

mod named;

use std::convert::Infallible;
use std::future::{pending, ready};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount::Serving;
use headcount::config::Detector;
use headcount::ownership::{LoadError, OwnedMap, OwnedValue};
use headcount::testing::Cluster;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

type Moved = Arc<Mutex<Vec<(String, u64)>>>;

/// The map of n0, and the values that have moved away.
async fn map_among(nodes: usize) -> (Cluster, OwnedMap<u64>, Moved) {
    let cluster = Cluster::start(nodes).await;
    sleep(SECOND * 20).await;
    let (map, moved) = (cluster.node("n0").watch_ownership(|_| true).into_map(), Moved::default());
    let list = Arc::clone(&moved);
    map.on_move(move |key, value| list.lock().expect("no panic").push((key.to_owned(), value)));
    (cluster, map, moved)
}

/// The value of a key, which is `value` if it is loaded now.
async fn get(
    map: &OwnedMap<u64>,
    key: &str,
    value: u64,
) -> Result<OwnedValue<u64>, LoadError<Infallible>> {
    map.get_or_load(key, || ready(Ok(value))).await
}

fn key_of(map: &OwnedMap<u64>, member: &str) -> String {
    let is_owner = |key: &String| map.owner(key).is_some_and(|it| it.name() == member);
    (0..100).map(|key| key.to_string()).find(is_owner).expect("a key")
}

#[tokio::test(start_paused = true)]
async fn a_key_loads_once_and_different_keys_load_in_parallel() {
    let (_cluster, map, _) = map_among(1).await;
    let (loads, began, mut callers) =
        (Arc::new(AtomicUsize::new(0)), Instant::now(), JoinSet::new());
    for number in 0..100 {
        let (map, loads) = (map.clone(), Arc::clone(&loads));
        callers.spawn(async move {
            let load = async || {
                loads.fetch_add(1, Ordering::Relaxed);
                sleep(SECOND).await;
                Ok::<_, Infallible>(0)
            };
            *map.get_or_load(&(number % 10).to_string(), load).await.unwrap() += 1;
        });
    }
    callers.join_all().await;
    assert_eq!((loads.load(Ordering::Relaxed), began.elapsed().as_secs()), (10, 1));
    assert_eq!((*get(&map, "3", 0).await.unwrap(), map.len()), (10, 10));
}

#[tokio::test(start_paused = true)]
async fn a_load_that_fails_or_is_cancelled_leaves_nothing_and_the_next_caller_loads() {
    let (_cluster, map, _) = map_among(1).await;
    let failed = map.get_or_load("k", || ready(Err("no database"))).await;
    assert_eq!((failed.unwrap_err(), map.len()), (LoadError::Failed("no database"), 0));
    let endless = || timeout(SECOND, map.get_or_load::<Infallible, _>("k", pending));
    assert!(endless().await.is_err() && map.is_empty());
    let (cancelled, next) = tokio::join!(biased; endless(), get(&map, "k", 7));
    assert_eq!((cancelled.is_err(), *next.unwrap()), (true, 7));
}

#[tokio::test(start_paused = true)]
async fn a_key_of_another_member_names_its_owner() {
    let (_cluster, map, _) = map_among(2).await;
    let error = get(&map, &key_of(&map, "n1"), 0).await.unwrap_err();
    assert!(matches!(error, LoadError::NotOwner { owner: Some(name) } if name == "n1"));
    assert!(map.is_empty() && map.takes_requests());
}

#[tokio::test(start_paused = true)]
async fn remove_and_retain_take_values_without_a_move_and_retain_skips_one_in_use() {
    let (_cluster, map, moved) = map_among(1).await;
    for number in 0..10 {
        get(&map, &number.to_string(), number).await.unwrap();
    }
    assert_eq!((map.remove("9").await, map.remove("9").await), (Some(9), None));
    let in_use = get(&map, "0", 0).await.unwrap();
    map.retain(|_, value| *value > 5).await;
    assert!(in_use.is_owned() && timeout(SECOND, map.remove("0")).await.is_err());
    assert_eq!((map.len(), moved.lock().unwrap().len()), (4, 0));
}

/// The runtime polls the main future as seldom as its sockets and timers.
#[tokio::test(start_paused = true)]
async fn a_pass_lets_the_runtime_poll_its_sockets_after_each_few_values() {
    let (_cluster, map, _) = map_among(1).await;
    for number in 0..30_000 {
        get(&map, &number.to_string(), number).await.unwrap();
    }
    let visited = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&visited);
    let keep = move |_: &str, _: &mut u64| counter.fetch_add(1, Ordering::Relaxed) < usize::MAX;
    let pass = tokio::spawn(async move { map.retain(keep).await });
    while !pass.is_finished() {
        tokio::spawn(ready(())).await.unwrap();
        let in_one_turn = visited.swap(0, Ordering::Relaxed);
        assert!(in_one_turn < 1_000, "{in_one_turn}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_join_moves_only_the_keys_of_the_new_member_and_a_drain_the_rest() {
    let (mut cluster, map, moved) = map_among(1).await;
    for number in 0..1_000 {
        get(&map, &number.to_string(), number).await.unwrap();
    }
    cluster.add("n1", |it| it).await;
    sleep(SECOND * 5).await;
    let is_given = |(key, value): &(String, u64)| {
        *key == value.to_string() && map.owner(key).unwrap().name() == "n1"
    };
    assert!(moved.lock().unwrap().iter().all(is_given) && (400..600).contains(&map.len()));
    assert_eq!(moved.lock().unwrap().len() + map.len(), 1_000);

    let key = key_of(&map, "n0");
    let mut in_use = get(&map, &key, 0).await.unwrap();
    cluster.node("n0").set_serving(Serving::Draining).await.unwrap();
    sleep(SECOND).await;
    assert!(!in_use.is_owned() && map.len() == 1 && !map.takes_requests());
    *in_use = 5_000;
    drop(in_use);
    assert_eq!((moved.lock().unwrap().last(), map.len()), (Some(&(key, 5_000)), 0));
}

#[tokio::test(start_paused = true)]
async fn a_stall_drops_the_values_without_a_move_also_one_that_is_in_use_or_loading() {
    let (mut cluster, map, moved) = map_among(3).await;
    let stand_in = cluster.node("n1").watch_ownership(|_| true).into_map();
    get(&stand_in, &key_of(&map, "n1"), 0).await.unwrap();
    let owned =
        (0..).map(|key| key.to_string()).filter(|key| map.owner(key).unwrap().name() == "n0");
    let [idle, used, loading] = &owned.take(3).collect::<Vec<_>>()[..] else { unreachable!() };
    get(&map, idle, 1).await.unwrap();
    let in_use = get(&map, used, 1).await.unwrap();
    let stall = async || {
        cluster.freeze("n0").await;
        sleep(SECOND * 10).await;
        assert!(map.owner(idle).is_none() && !map.takes_requests());
        cluster.thaw("n0");
        sleep(SECOND * 20).await;
        Ok::<_, Infallible>(1)
    };
    let error = map.get_or_load(loading, stall).await.unwrap_err();
    assert!(matches!(error, LoadError::NotOwner { owner: Some(name) } if name == "n0"));
    assert!(!in_use.is_owned());
    drop(in_use);
    for key in [idle, used, loading] {
        assert_eq!(*get(&map, key, 2).await.unwrap(), 2);
    }
    assert_eq!(*moved.lock().unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_value_that_has_moved_while_in_use_is_dropped_after_a_stall() {
    let (mut cluster, map, moved) = map_among(3).await;
    let in_use = get(&map, &key_of(&map, "n0"), 1).await.unwrap();
    cluster.node("n0").set_serving(Serving::Draining).await.unwrap();
    sleep(SECOND).await;
    cluster.freeze("n0").await;
    sleep(SECOND * 10).await;
    cluster.thaw("n0");
    sleep(SECOND * 10).await;
    drop(in_use);
    assert!(map.is_empty() && moved.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_new_owner_waits_for_a_value_in_use_which_reaches_on_move_also_after_the_grace() {
    for (used_s, waited_s) in [(2, 2), (20, 3)] {
        let (cluster, map, moved) = map_among(2).await;
        let other = cluster.node("n1").watch_ownership(|_| true).into_map();
        let key = key_of(&map, "n0");
        let in_use = get(&map, &key, 7).await.unwrap();
        cluster.node("n0").set_serving(Serving::Draining).await.unwrap();
        let began = Instant::now();
        let using = async {
            sleep(SECOND * used_s).await;
            drop(in_use);
        };
        let taking = async {
            while get(&other, &key, 0).await.is_err() {
                sleep(SECOND / 100).await;
            }
            began.elapsed().as_secs()
        };
        assert_eq!(tokio::join!(using, taking).1, waited_s);
        assert_eq!(*moved.lock().unwrap(), [(key, 7)]);
    }
}

#[tokio::test(start_paused = true)]
async fn remove_and_retain_also_drop_hidden_values() {
    let (cluster, map, _) = map_among(2).await;
    let owned =
        (0..).map(|key| key.to_string()).filter(|key| map.owner(key).unwrap().name() == "n0");
    let keys = Vec::from_iter(owned.take(3));
    for key in &keys {
        get(&map, key, 1).await.unwrap();
    }
    cluster.cut(["n0"], ["n1"]);
    cluster.until(|| map.owner("").is_none()).await;
    assert_eq!(map.remove(&keys[0]).await, None);
    map.retain(|key, _| key != keys[1]).await;
    cluster.heal();
    sleep(SECOND * 5).await;
    for (key, value) in keys.iter().zip([2, 2, 1]) {
        assert_eq!(*get(&map, key, 2).await.unwrap(), value);
    }
}

#[tokio::test(start_paused = true)]
async fn a_loop_of_accesses_lets_other_tasks_run() {
    let (_cluster, map, _) = map_among(1).await;
    let other = tokio::spawn(ready(()));
    for _ in 0..1_000 {
        get(&map, "k", 0).await.unwrap();
    }
    assert!(other.is_finished());
}

#[tokio::test(start_paused = true)]
async fn an_access_notices_a_loss_before_any_other_task_runs() {
    let (mut cluster, map, _) = map_among(2).await;
    let key = key_of(&map, "n0");
    let in_use = get(&map, &key, 1).await.unwrap();
    cluster.freeze("n0").await;
    sleep(SECOND / 10).await;
    // Its first poll moves the clock, and yields to no task.
    let _ = std::pin::pin!(tokio::time::advance(SECOND * 10))
        .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
    assert!(!in_use.is_owned() && map.owner(&key).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_pass_over_many_keys_lets_other_tasks_run_and_survives_a_panic_of_on_move() {
    let (mut cluster, map, _) = map_among(1).await;
    for number in 0..50_000 {
        get(&map, &number.to_string(), number).await.unwrap();
    }
    let moves = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&moves);
    map.on_move(move |_, _| assert_ne!(counter.fetch_add(1, Ordering::Relaxed), 0, "expected"));
    cluster.add("n1", |it| it.serving(Serving::Starting)).await;
    sleep(SECOND * 5).await;
    cluster.node("n1").set_serving(Serving::Serving).await.unwrap();
    while moves.load(Ordering::Relaxed) == 0 {
        tokio::time::advance(SECOND / 1_000).await;
    }
    assert!(moves.load(Ordering::Relaxed) < 12_000, "{moves:?}");
    sleep(SECOND).await;
    assert_eq!(moves.load(Ordering::Relaxed) + map.len(), 50_000);
    assert!(map.len() < 26_000);
}

#[tokio::test(start_paused = true)]
async fn the_values_end_with_the_node_or_with_the_map() {
    for stops in [true, false] {
        let (cluster, value) = (Cluster::start(1).await, Arc::new(()));
        let map = cluster.node("n0").watch_ownership(|_| true).into_map();
        map.get_or_load("k", || ready(Ok::<_, Infallible>(Arc::clone(&value)))).await.unwrap();
        let map = stops.then_some(map);
        if let Some(map) = &map {
            let held = (map.clone(), Arc::clone(&value));
            map.on_move(move |_, _| drop(held.clone()));
            cluster.node("n0").shutdown().await;
        }
        sleep(SECOND).await;
        assert_eq!(Arc::strong_count(&value), 1);
    }
}

const VOTERS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Five voters, and a map with a required quorum on each.
async fn maps_with_quorum(seed: u64) -> (Cluster, [OwnedMap<u64>; 5]) {
    let mut cluster = Cluster::new(seed);
    for name in VOTERS {
        cluster.add(name, |builder| builder.voters(VOTERS)).await;
    }
    sleep(SECOND * 20).await;
    let map = |name| cluster.node(name).watch_ownership(|_| true).require_quorum().into_map();
    let maps = VOTERS.map(map);
    (cluster, maps)
}

#[tokio::test(start_paused = true)]
async fn a_minority_takes_no_key_of_the_majority_as_a_partition_begins_or_heals() {
    for seed in 0..8 {
        let (cluster, [a, b, ..]) = maps_with_quorum(seed).await;
        let is_of_majority = |key: &String| a.owner(key).is_some_and(|it| it.name().as_str() > "b");
        let keys = Vec::from_iter((0..32).map(|key| key.to_string()).filter(is_of_majority));
        cluster.cut(["a", "b"], ["c", "d", "e"]);
        for tick in 0..700 {
            if tick == 500 {
                cluster.heal();
            }
            sleep(SECOND / 50).await;
            for key in &keys {
                let is_taken = get(&a, key, 0).await.is_ok() || get(&b, key, 0).await.is_ok();
                assert!(!is_taken, "seed {seed}, tick {tick}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn with_a_quorum_a_silent_member_keeps_its_keys_for_a_detection_time_after_the_verdict() {
    let (mut cluster, [map, ..]) = maps_with_quorum(0).await;
    let (own, of_silent) = (key_of(&map, "a"), key_of(&map, "e"));
    drop(get(&map, &own, 1).await);
    cluster.freeze("e").await;
    cluster.until(|| cluster.node("a").member("e").is_some_and(|it| !it.is_live())).await;

    sleep(SECOND * 4).await;
    assert!(map.owner(&of_silent).is_none() && map.takes_requests());
    sleep(SECOND).await;
    assert!(map.owner(&of_silent).is_some());
    assert_eq!(*get(&map, &own, 2).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_map_that_begins_in_a_minority_waits_a_detection_time_for_the_keys_of_failed_members() {
    let (mut cluster, [first, ..]) = maps_with_quorum(0).await;
    let key = key_of(&first, "e");
    cluster.freeze("e").await;
    sleep(SECOND * 20).await;
    cluster.cut(["a"], ["b", "c", "d"]);
    sleep(SECOND * 20).await;
    let node = cluster.node("a");
    let map = node.watch_ownership(|_| true).require_quorum().into_map::<u64>();
    assert!(!map.takes_requests());

    cluster.heal();
    cluster.until(|| map.takes_requests()).await;
    sleep(SECOND * 3).await;
    assert!(map.owner(&key).is_none());
    sleep(SECOND * 10).await;
    assert!(map.owner(&key).is_some());
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_a_crashed_member_move_at_once_even_with_a_quorum() {
    let (mut cluster, [map, ..]) = maps_with_quorum(0).await;
    let key = key_of(&map, "e");
    cluster.kill("e").await;
    sleep(SECOND).await;
    assert!(map.owner(&key).is_some_and(|owner| owner.name() != "e"));
}

#[tokio::test(start_paused = true)]
async fn an_old_failure_delays_no_key_after_a_restart_or_with_a_longer_detection_time() {
    let (mut cluster, [old, ..]) = maps_with_quorum(0).await;
    let key = key_of(&old, "e");
    cluster.freeze("e").await;
    sleep(SECOND * 15).await;
    cluster.kill("b").await;
    let restarted = cluster.add("b", |builder| builder.voters(VOTERS)).await;
    let new = restarted.watch_ownership(|_| true).require_quorum().into_map::<u64>();
    cluster.until(|| restarted.quorum().is_majority()).await;
    assert!(new.owner(&key).is_some());

    restarted.set_parameters(Detector::Observers, SECOND * 30).await.unwrap();
    sleep(SECOND * 2).await;
    cluster.node("c").set_serving(Serving::Draining).await.unwrap();
    sleep(SECOND).await;
    assert!(old.owner(&key).is_some() && new.owner(&key).is_some());
}
