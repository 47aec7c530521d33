//! A live member whose release is too far from that of this node.

use std::convert::Infallible;
use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::testing::{Memory, Network};
use headcount::transport::Transport;
use headcount::{Name, Node, Problem, Status};
use headcount_state::{Attributes, Claim, Instance, Life, ProtocolRange, Update, Version};
use headcount_wire::{
    Body, ClusterId, DEFAULT_BUDGET, DatagramBuilder, Heartbeat, PROTOCOL, Target,
};
use tokio::time::sleep;

const CLUSTER: &str = "releases";

async fn start(name: &str, socket: Memory, seed: Option<&Node>) -> Node {
    let builder = Node::builder(CLUSTER).name(name).seeds(seed.map(Node::address));
    builder.start_on(socket).await.expect("it starts")
}

/// Gossips the record of the member `old`, which never answers, to `node`.
async fn announce(socket: &mut Memory, protocol: ProtocolRange, node: &Node) {
    gossip(socket, protocol, Status::Alive, node);
    sleep(Duration::from_secs(1)).await;
}

fn gossip(socket: &mut Memory, protocol: ProtocolRange, status: Status, node: &Node) {
    let name = Name::new("old").expect("a name");
    let life = Life { generation: 1, instance: Instance::from_u64(1).expect("not zero") };
    let claim = Claim { id: name.id(), version: Version::new(life, 0, status), over: None };
    let heartbeat = Heartbeat::new(Target::of(name.id(), life));
    let attributes = Attributes::new(name, socket.local(), life, protocol).with_digest();

    let (cluster, body) = (ClusterId::of(CLUSTER), Body::Gossip { table: None });
    let mut datagram = DatagramBuilder::new(cluster, DEFAULT_BUDGET, &heartbeat, &body);
    assert!(
        datagram.push(&Update { attributes: Some(Arc::new(attributes)), ..Update::claim(claim) })
    );
    socket.send(node.address(), &datagram.finish()).expect("sent");
}

fn problem(node: &Node) -> Option<Problem> {
    node.problems().into_iter().find(|problem| problem.kind == "old_release")
}

#[tokio::test(start_paused = true)]
async fn it_is_listed_and_named_and_holds_back_a_restart_until_it_is_upgraded_or_gone() {
    let later = PROTOCOL.max + 1;
    // The second range is that of release 0.1.12.
    for (min, max, is_upgraded) in [(1, 1, true), (1, 2, true), (later, later, false)] {
        let network = Network::new(0);
        let bind = |host: u8| network.bind(([127, 2, 0, host], 7_946).into());
        let a = start("a", bind(1), None).await;
        let b = start("b", bind(2), Some(&a)).await;
        sleep(Duration::from_secs(20)).await;

        let mut socket = bind(3);
        announce(&mut socket, ProtocolRange { min, max }, &a).await;
        // The second node knows the member only from the first.
        for node in [&a, &b] {
            assert!(node.member("old").is_some_and(|member| member.is_live()));
            let problem = problem(node).expect("it is a problem");
            assert!(problem.message.contains("the release of old, so"), "{problem}");
            assert_eq!(node.catching_up().await, Some(problem.text));
        }

        drop(socket);
        let _upgraded = match is_upgraded {
            true => Some(start("old", bind(3), Some(&a)).await),
            false => None,
        };
        sleep(Duration::from_secs(30)).await;
        for node in [&a, &b] {
            assert_eq!(node.member("old").expect("listed").is_live(), is_upgraded);
            assert_eq!((problem(node), node.catching_up().await), (None, None));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_release_needs_only_one_common_version() {
    let network = Network::new(0);
    let [own, mut other] = [1, 2].map(|host| network.bind(([127, 2, 0, host], 7_946).into()));
    let node = start("a", own, None).await;
    announce(&mut other, ProtocolRange { min: PROTOCOL.max, max: PROTOCOL.max + 1 }, &node).await;
    assert!(node.member("old").is_some_and(|member| member.is_live()));
    assert_eq!(problem(&node), None);
}

#[tokio::test(start_paused = true)]
async fn no_job_or_value_waits_for_a_member_that_does_not_ask_for_keys() {
    let network = Network::new(0);
    let node = start("a", network.bind(([127, 2, 0, 1], 7_946).into()), None).await;
    let keys = Vec::from_iter((0..24).map(|key| key.to_string()));
    let work = |_| pending::<Result<(), Infallible>>();
    let jobs = node.watch_ownership(|_| true).spawn_jobs(&keys, work);
    let (map, moved) =
        (node.watch_ownership(|_| true).into_named_map("map"), Arc::new(AtomicUsize::new(0)));
    let counter = Arc::clone(&moved);
    map.on_move(move |_, _: u8| _ = counter.fetch_add(1, Ordering::Relaxed));
    sleep(Duration::from_secs(20)).await;
    for key in &keys {
        map.get_or_load(key, || ready(Ok::<_, Infallible>(1))).await.unwrap();
    }

    let mut socket = network.bind(([127, 2, 0, 2], 7_946).into());
    announce(&mut socket, ProtocolRange { min: 2, max: 2 }, &node).await;
    let kept = keys
        .iter()
        .filter(|key| node.assignment(|_| true).owner(key).unwrap().name() == "a")
        .count();
    assert!(kept < keys.len() && moved.load(Ordering::Relaxed) == keys.len() - kept);
    assert_eq!((jobs.running().len(), map.len()), (kept, kept));
    let later = node.watch_ownership(|_| true).spawn_jobs(&keys, work);
    sleep(Duration::from_millis(10)).await;
    assert_eq!(later.running().len(), kept);

    // That member does not tell whether it has held the keys during a doubt.
    sleep(Duration::from_secs(5)).await;
    assert!(node.doubt().is_some() && map.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_member_that_does_not_ask_outdates_the_values_of_its_keys_even_if_it_leaves_at_once() {
    let network = Network::new(0);
    let node = start("a", network.bind(([127, 2, 0, 1], 7_946).into()), None).await;
    let map = node.watch_ownership(|_| true).into_map();
    sleep(Duration::from_secs(20)).await;
    for key in 0..24 {
        map.get_or_load(&key.to_string(), || ready(Ok::<_, Infallible>(1))).await.unwrap();
    }

    // The node gets both datagrams before the map sees the member.
    let mut socket = network.bind(([127, 2, 0, 2], 7_946).into());
    for status in [Status::Alive, Status::Left] {
        gossip(&mut socket, ProtocolRange { min: 2, max: 2 }, status, &node);
    }
    sleep(Duration::from_secs(1)).await;
    assert!((1..24).contains(&map.len()), "{}", map.len());
}
