//! The example `rooms` keeps its counts through a deploy, and resumes none after a stall.

#[path = "../../examples/rooms.rs"]
#[expect(dead_code, reason = "its `main`")]
mod example;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use headcount::ownership::OwnedMap;
use headcount::testing::Cluster;
use headcount::{CallError, Serving};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const MEMBERS: [&str; 3] = ["a", "b", "c"];
const ROOMS: usize = 30;

type Rooms = OwnedMap<u64>;

async fn start(cluster: &mut Cluster, name: &str) -> Rooms {
    let node = cluster.add(name, |it| it.tag("role", "worker").serving(Serving::Starting)).await;
    let rooms = example::rooms(&node);
    node.ready_with_data().await.expect("it runs");
    node.set_serving(Serving::Serving).await.expect("it runs");
    rooms
}

async fn count(rooms: &Rooms, room: usize, method: &'static str) -> Result<u64, CallError> {
    let answer = rooms.call(&room.to_string(), method, SECOND * 20).await?;
    Ok(String::from_utf8_lossy(&answer).trim().parse().expect("a number"))
}

async fn start_all() -> (Cluster, BTreeMap<&'static str, Rooms>) {
    let (mut cluster, mut members) = (Cluster::new(0), BTreeMap::new());
    for name in MEMBERS {
        members.insert(name, start(&mut cluster, name).await);
    }
    sleep(SECOND * 20).await;
    (cluster, members)
}

async fn add_to_all(rooms: &Rooms, added: u8) -> Vec<u64> {
    let mut counts = Vec::new();
    for room in 0..ROOMS {
        counts.push(
            count(rooms, room, if added == 0 { "GET" } else { "POST" })
                .await
                .expect("no request fails"),
        );
    }
    counts
}

#[tokio::test(start_paused = true)]
async fn a_deploy_under_load_fails_no_request_and_loses_no_message() {
    for delay_ms in [0, 5, 60] {
        let (mut cluster, members) = start_all().await;
        cluster.delay(Duration::from_millis(delay_ms), MEMBERS, MEMBERS);
        // Half of the rooms get no further request, so only their old owners can move them.
        add_to_all(&members["a"], 1).await;
        let members = Mutex::new(members);
        let is_done = std::cell::Cell::new(false);
        let deploy = async {
            for name in MEMBERS {
                members.lock().unwrap().remove(name);
                cluster.node(name).set_serving(Serving::Draining).await.unwrap();
                sleep(SECOND).await;
                assert!(cluster.node(name).leave(SECOND * 33).await.values_moved);
                cluster.kill(name).await;
                let rooms = start(&mut cluster, name).await;
                members.lock().unwrap().insert(name, rooms);
            }
            is_done.set(true);
        };
        let load = async |first: usize| {
            let mut counts = [1; 5];
            for turn in (0..).take_while(|_| !is_done.get()) {
                let rooms =
                    members.lock().unwrap().values().cycle().nth(turn % 7).cloned().unwrap();
                counts[turn % 5] += 1;
                let count = count(&rooms, first + turn % 5, "POST").await;
                assert_eq!(count.expect("no request fails"), counts[turn % 5], "{delay_ms} ms");
                sleep(SECOND / 200).await;
            }
            counts
        };
        let ((), one, two, three) = tokio::join!(deploy, load(0), load(5), load(10));
        let rooms = members.lock().unwrap()["a"].clone();
        assert_eq!(add_to_all(&rooms, 0).await, [&one[..], &two, &three, &[1; 15]].concat());
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_keeps_the_counts_although_the_successors_cannot_reach_each_other() {
    let (cluster, members) = start_all().await;
    add_to_all(&members["a"], 1).await;
    cluster.cut(["b"], ["c"]);
    assert!(cluster.node("a").leave(SECOND * 3).await.values_moved);
    cluster.heal();
    assert_eq!(add_to_all(&members["b"], 0).await, [1; ROOMS]);
}

#[tokio::test(start_paused = true)]
async fn no_count_from_before_a_stall_returns() {
    let (mut cluster, members) = start_all().await;
    for _ in 0..100 {
        add_to_all(&members["a"], 1).await;
    }
    cluster.freeze("c").await;
    sleep(SECOND * 10).await;
    let during = add_to_all(&members["a"], 1).await;
    assert!(during.contains(&1) && during.contains(&101));
    cluster.thaw("c");
    for _ in 0..30 {
        sleep(SECOND / 2).await;
        let counts = add_to_all(&members["a"], 0).await;
        assert_eq!(counts, during);
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_or_a_stall_of_one_of_two_members_keeps_every_count() {
    for seconds in [1, 3, 8, 20] {
        let (mut cluster, members) = start_all().await;
        add_to_all(&members["a"], 1).await;
        cluster.cut(MEMBERS, MEMBERS);
        sleep(SECOND * seconds).await;
        cluster.heal();
        sleep(SECOND * 15).await;
        assert_eq!(add_to_all(&members["a"], 0).await, [1; ROOMS], "an outage of {seconds} s");

        assert!(cluster.node("c").leave(SECOND * 33).await.values_moved);
        cluster.kill("c").await;
        sleep(SECOND * 15).await;
        cluster.freeze("b").await;
        sleep(SECOND * seconds).await;
        cluster.thaw("b");
        sleep(SECOND * 5).await;
        assert_eq!(add_to_all(&members["a"], 0).await, [1; ROOMS], "a stall of {seconds} s");
    }
}
