//! Nodes and voters leave the application's log alone. These tests need a global subscriber, and so
//! a binary of their own.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Once;
use std::time::Duration;

use headcount::testing::Cluster;
use headcount_arbiter::{Elections, Voters};
use headcount_lead::ledger::{Keeper, Order};
use tokio::time::sleep;
use tracing::span::Id;
use tracing::{Event, Instrument, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::Context;
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{Layer, registry};

const APPLICATION: &str = "application";

thread_local! {
    static LINES: Cell<usize> = const { Cell::new(0) };
    static CLOSED_SPANS: Cell<usize> = const { Cell::new(0) };
}

/// Counts the application's lines and closed spans.
struct Counter;

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Counter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        LINES.set(LINES.get() + usize::from(event.metadata().target() == APPLICATION));
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let is_counted = context.metadata(&id).is_some_and(|span| span.target() == APPLICATION);
        CLOSED_SPANS.set(CLOSED_SPANS.get() + usize::from(is_counted));
    }
}

/// Stands for a layer that exports traces.
struct Unfiltered;

impl<S: Subscriber> Layer<S> for Unfiltered {}

/// One layer has a filter of its own, and the global filter disables the node's span.
fn install_subscriber() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let global = Targets::new().with_default(Level::TRACE);
        let global = global.with_target("headcount::span", LevelFilter::OFF);
        registry()
            .with(Counter.with_filter(LevelFilter::INFO))
            .with(Unfiltered)
            .with(global)
            .init();
    });
}

/// Logs a line after each poll of `work`, and asserts that all lines arrive.
async fn assert_no_line_is_lost(work: impl Future<Output = ()>) {
    let (mut work, mut expected) = (pin!(work), LINES.get());
    let logging = poll_fn(|cx| {
        let poll = work.as_mut().poll(cx);
        tracing::info!(target: APPLICATION, "a line");
        expected += 1;
        poll
    });
    logging.await;
    assert_eq!(LINES.get(), expected);
}

#[tokio::test(start_paused = true)]
async fn gossip_drops_no_line() {
    install_subscriber();
    let cluster = Cluster::start(3).await;
    let gossip = async {
        for round in 0..200 {
            if round % 10 == 0 {
                cluster.node("n0").set_tag("round", round.to_string()).await.unwrap();
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    assert_no_line_is_lost(gossip).await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_drops_no_line() {
    install_subscriber();
    let (cluster, directory) = (Cluster::start(1).await, tempfile::tempdir().unwrap());
    let voting = async {
        let voters = Voters::new(["n0"]).unwrap();
        let elections = Elections::voter(cluster.node("n0"), voters, &directory).await.unwrap();
        elections.group("db").try_campaign().await.unwrap().resign().await;
        elections.order("db", &Order::Set("key".into(), "value".into())).await.unwrap();
    };
    assert_no_line_is_lost(voting).await;
}

#[tokio::test(start_paused = true)]
async fn followers_drop_no_line() {
    install_subscriber();
    let (cluster, directory) = (Cluster::start(3).await, tempfile::tempdir().unwrap());
    let (names, mut voters) = (["n0", "n1", "n2"], Vec::new());
    for name in names {
        let (all, path) = (Voters::new(names).unwrap(), directory.path().join(name));
        voters.push(Elections::voter(cluster.node(name), all, &path).await.unwrap());
    }
    let heartbeats = async {
        for _ in 0..10_000 {
            sleep(Duration::from_millis(1)).await;
            tokio::task::yield_now().await;
        }
        voters[0].group("db").try_campaign().await.unwrap().resign().await;
    };
    assert_no_line_is_lost(heartbeats).await;
}

#[tokio::test(start_paused = true)]
async fn the_span_of_the_caller_closes_while_a_node_a_voter_and_a_lease_run() {
    install_subscriber();
    let caller = || tracing::info_span!(target: APPLICATION, "caller");
    let cluster = Cluster::start(2).instrument(caller()).await;
    assert_eq!(CLOSED_SPANS.get(), 1, "the node keeps the span");

    let (voters, directory) = (Voters::new(["n0"]).unwrap(), tempfile::tempdir().unwrap());
    let voter = Elections::voter(cluster.node("n0"), voters, &directory);
    let elections = voter.instrument(caller()).await.unwrap();
    assert_eq!(CLOSED_SPANS.get(), 2, "the voter keeps the span");

    let _seat = elections.group("db").try_campaign().instrument(caller()).await.unwrap();
    assert_eq!(CLOSED_SPANS.get(), 3, "the lease keeps the span");
}
