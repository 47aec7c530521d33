//! Whatever arrives on a connection, the node never panics, and answers the next call.
//!
//! The first byte of an input is the size of the pieces in which the rest arrives.

#![no_main]

use std::time::Duration;

use headcount::testing::Network;
use headcount::transport::Transport;
use headcount::{Builder, Node};
use headcount_fuzz::{seed, wire};
use headcount_wire::ClusterId;
use tokio::io::AsyncWriteExt;
use tokio::task::yield_now;
use tokio::time::timeout;

const CLUSTER: &str = "fuzz";

fn seeds() -> Vec<Vec<u8>> {
    let requests = wire::whole_requests(ClusterId::of(CLUSTER));
    let streams = requests.iter().cloned().chain([requests.concat()]);
    streams.flat_map(|stream| [3, 255].map(|size| [&[size][..], &stream].concat())).collect()
}

async fn check(size: usize, bytes: &[u8]) {
    let network = Network::new(0);
    let bind = |port: u16| network.bind(([127, 0, 0, 1], port).into());
    let builder = |name: &str| -> Builder { Node::builder(CLUSTER).name(name) };
    let node = builder("a").start_on(bind(1)).await.unwrap();
    node.serve("service", |body| async move { body });
    let caller = builder("b").start_on(bind(2)).await.unwrap();
    assert!(caller.join([node.address()], Duration::from_secs(5)).await.joined());

    let client = bind(3);
    let (mut replies, mut requests) =
        tokio::io::split(client.connect(node.address()).await.unwrap());
    let send = async {
        for piece in bytes.chunks(size) {
            requests.write_all(piece).await?;
            yield_now().await;
        }
        requests.shutdown().await
    };
    let mut sink = tokio::io::sink();
    let exchange = async { tokio::join!(send, tokio::io::copy(&mut replies, &mut sink)) };
    // The node may close the connection at any time, but must do so after the end of the input.
    let _ = timeout(Duration::from_secs(60), exchange).await.expect("the connection is closed");

    // An input may be a valid order, such as an eviction. The node must then still run.
    let is_alone = node.members().len() < 2 || caller.members().len() < 2;
    assert!(caller.call("a", "service", "body").await.is_ok() || is_alone);
    caller.shutdown().await;
    node.shutdown().await;
}

libfuzzer_sys::fuzz_target!(
    init: seed("port", seeds()),
    |input: &[u8]| {
        let [size @ 1..=255, bytes @ ..] = input else { return };
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(check(usize::from(*size), bytes));
    }
);
