//! The application builds and ends the runtime, and its code may panic.

use std::net::{TcpListener, UdpSocket};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use anyhow::{Result, ensure};
use headcount::{CallError, CallFailure};
use tokio::runtime::{Builder, Runtime};

use crate::{LIMIT, builder, pair, until};

/// An error is right, and so is tokio's panic in the caller. A node that has started, but does not
/// work, is wrong.
#[test]
fn start_fails_without_io_or_timers() -> Result<()> {
    let without_io = Builder::new_multi_thread().enable_time().build()?;
    let without_timers = Builder::new_multi_thread().enable_io().build()?;
    for (lacking, runtime, node) in [
        ("I/O", &without_io, builder("r1")),
        ("timers", &without_timers, builder("r1")),
        ("timers", &without_timers, builder("r1").dedicated_thread()),
    ] {
        let started = catch_unwind(AssertUnwindSafe(|| runtime.block_on(node.start())));
        ensure!(!matches!(started, Ok(Ok(_))), "`start` succeeds without {lacking}");
    }
    Ok(())
}

#[test]
fn runtime_may_outlive_the_node() -> Result<()> {
    let runtime = Runtime::new()?;
    for first in [builder("r1"), builder("r1").dedicated_thread()] {
        let address = runtime.block_on(pair(first))?.0.address();
        runtime
            .block_on(until("the end of all tasks", || runtime.metrics().num_alive_tasks() == 0))?;
        let _free = (UdpSocket::bind(address)?, TcpListener::bind(address)?);
    }
    Ok(())
}

#[test]
fn node_may_outlive_the_runtime() -> Result<()> {
    for first in [builder("r1"), builder("r1").dedicated_thread()] {
        let (node, _peer) = Runtime::new()?.block_on(pair(first))?;
        let _free = (UdpSocket::bind(node.address())?, TcpListener::bind(node.address())?);
        ensure!(!node.condition().running && !node.is_ready());
        Runtime::new()?.block_on(async {
            ensure!(node.set_tag("key", "value").await.is_err());
            ensure!(node.store().set("key", "value").is_err());
            for member in ["r1", "r2"] {
                ensure!(node.try_call(member, "echo", "").await.is_err());
                ensure!(node.try_call_within(member, "echo", "", LIMIT).await.is_err());
            }
            ensure!(!node.leave(Duration::from_secs(1)).await.complete);
            node.shutdown().await;
            Ok(())
        })?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_survives_panics_of_the_application() -> Result<()> {
    for first in [builder("r1"), builder("r1").dedicated_thread()] {
        let (one, two) = pair(first).await?;
        one.serve("first", |body| async move { body.slice(..1) });
        for caller in [&one, &two] {
            let answer = caller.try_call("r1", "first", "").await;
            ensure!(matches!(
                answer,
                Err(CallError::Service { failure: CallFailure::Panicked, .. })
            ));
            ensure!(caller.try_call("r1", "first", "ab").await? == "a");
        }
        let map = one.store().map("map", None);
        ensure!(catch_unwind(AssertUnwindSafe(|| map.update("key", |_| panic!()))).is_err());
        map.put("key", "value")?;
        until("the map", || two.store().map("map", None).get("key").is_some()).await?;
    }
    Ok(())
}
