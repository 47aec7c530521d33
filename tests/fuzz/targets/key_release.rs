//! Whatever a peer asks or replies about sharded keys, the node never panics, and holds all keys once that
//! peer has left.
//!
//! An input is a list of steps. Each has a byte for its kind, a byte for its length, and a message. The target
//! sets the instances in a question, which a fuzzer cannot guess.

#![no_main]

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount::testing::Network;
use headcount::{Node, Serving};
use headcount_fuzz::seed;
use headcount_wire::keys::{
    KeyHolder, KeyOverride, KeyQuestion, KeyReply, Message, MovedValue, RecordVersion,
};
use tokio::time::sleep;

const SERVICE: &str = "(headcount keys)";
const KEYS: [&str; 6] = ["0", "1", "2", "3", "4", "5"];
const STEPS_MAX: usize = 24;
const SECOND: Duration = Duration::from_secs(1);

const QUESTION: u8 = 0;
/// The peer keeps the message for the node's next question.
const REPLY: u8 = 1;
const DRAIN_OR_UNDRAIN_NODE: u8 = 2;
const DRAIN_OR_UNDRAIN_PEER: u8 = 3;
/// For 100 ms times the first byte of the message.
const WAIT: u8 = 4;

fn step(kind: u8, message: &[u8]) -> Vec<u8> {
    [&[kind, message.len().try_into().unwrap()], message].concat()
}

fn seeds() -> Vec<Vec<u8>> {
    let version = Some(RecordVersion::default());
    let question = |group: &str, number, r#override| {
        let question = KeyQuestion {
            group: group.to_owned(),
            version,
            serves: true,
            number,
            kept: number - 1,
            undecodable: vec![1],
            waits: true,
            page_bytes: 20,
            r#override,
            silence_us: 1,
            ..KeyQuestion::default()
        };
        step(QUESTION, &question.encode_to_vec())
    };
    let reply = |reply: KeyReply| step(REPLY, &KeyReply { version, ..reply }.encode_to_vec());
    let r#override = Some(KeyOverride { until_us: 9, age_us: 1 });
    // The number 7 in MessagePack.
    let page = KEYS.map(|key| MovedValue { key: key.to_owned(), value: vec![7].into() }).into();
    let replies = [
        reply(KeyReply::default()),
        reply(KeyReply { page, ..KeyReply::default() }),
        reply(KeyReply { is_released: true, ..KeyReply::default() }),
        reply(KeyReply {
            holders: vec![KeyHolder { id: 5, version }],
            r#override,
            ..KeyReply::default()
        }),
    ];
    vec![
        [1, 2, 3, 4].map(|number| question("map counts", number, None)).concat(),
        [question("jobs", 1, None), question("map counts", 1, r#override), replies.concat()]
            .concat(),
        [replies[1].repeat(4), step(DRAIN_OR_UNDRAIN_PEER, &[]), step(WAIT, &[30])].concat(),
        [step(DRAIN_OR_UNDRAIN_NODE, &[]), replies.concat(), step(DRAIN_OR_UNDRAIN_NODE, &[])]
            .concat(),
    ]
}

async fn drain_or_undrain(node: &Node) {
    let serves = node.own().unwrap().serving() == Serving::Serving;
    node.set_serving(if serves { Serving::NotServing } else { Serving::Serving }).await.unwrap();
}

async fn ask(peer: &Node, node: &Node, message: &[u8]) {
    let instance = |node: &Node| node.own().unwrap().life().instance.as_u64();
    let (asker_instance, peer_instance) = (instance(peer), instance(node));
    let with_instances = |it| KeyQuestion { asker_instance, peer_instance, ..it }.encode_to_vec();
    let body = KeyQuestion::decode(message).map_or(message.to_vec(), with_instances);
    let _ = peer.call("node", SERVICE, body).await;
}

async fn check(mut input: &[u8]) {
    let network = Network::new(0);
    let start = async |name: &str, port: u16| {
        let transport = network.bind(([127, 0, 0, 1], port).into());
        Node::builder("fuzz").name(name).start_on(transport).await.unwrap()
    };
    let node = start("node", 1).await;
    let map = node.watch_ownership(|_| true).into_named_map::<u32>("counts");
    let jobs = node.watch_ownership(|_| true).spawn_jobs(KEYS, async |job| {
        job.stopping().await;
        Ok::<_, Infallible>(())
    });
    let load_all = async || {
        for key in KEYS {
            map.get_or_load(key, async || Ok::<_, Infallible>(1)).await.expect("it holds the key");
        }
    };
    load_all().await;

    let peer = start("peer", 2).await;
    // The peer counts as a member that asks for keys, but the input has its replies.
    let _changes = peer.watch_ownership(|_| true);
    let replies = Arc::new(Mutex::new(VecDeque::<Vec<u8>>::new()));
    let queue = Arc::clone(&replies);
    peer.serve(SERVICE, move |_| {
        let reply = queue.lock().unwrap().pop_front().unwrap_or_default();
        async { reply.into() }
    });
    assert!(peer.join([node.address()], 5 * SECOND).await.joined());

    for _ in 0..STEPS_MAX {
        let [kind, length, rest @ ..] = input else { break };
        let message;
        (message, input) = rest.split_at(rest.len().min(usize::from(*length)));
        match kind % (WAIT + 1) {
            QUESTION => ask(&peer, &node, message).await,
            REPLY => replies.lock().unwrap().push_back(message.to_vec()),
            DRAIN_OR_UNDRAIN_NODE => drain_or_undrain(&node).await,
            DRAIN_OR_UNDRAIN_PEER => drain_or_undrain(&peer).await,
            _ => sleep(SECOND / 10 * message.first().map_or(0, |it| u32::from(*it))).await,
        }
    }

    sleep(SECOND).await;
    node.set_serving(Serving::Serving).await.unwrap();
    peer.leave(5 * SECOND).await;
    sleep(10 * SECOND).await;
    load_all().await;
    assert_eq!(BTreeSet::from_iter(jobs.running()), KEYS.map(str::to_owned).into());
    node.shutdown().await;
}

libfuzzer_sys::fuzz_target!(
    init: seed("key_release", seeds()),
    |input: &[u8]| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(check(input));
    }
);
