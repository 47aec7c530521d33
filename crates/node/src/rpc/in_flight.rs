//! Tracks the application's calls that this node is answering, so that a graceful leave can wait for them.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::rpc::service::CallScope;

/// A call that a peer began before it learned of a leave arrives within this time, if it needs a new connection and
/// the round trip takes up to 100 ms.
const QUIET_TIME: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct RunningCalls(watch::Sender<Calls>);

#[derive(Debug, Default)]
struct Calls {
    begun: u64,
    /// Calls are numbered from 1.
    running: BTreeSet<u64>,
}

/// A call counts as running until this is dropped.
#[derive(Debug)]
pub(crate) struct RunningCall {
    calls: watch::Sender<Calls>,
    number: u64,
}

impl RunningCalls {
    pub(crate) fn begin(&self) -> RunningCall {
        let mut number = 0;
        self.0.send_modify(|calls| {
            calls.begun += 1;
            number = calls.begun;
            calls.running.insert(number);
        });
        RunningCall { calls: self.0.clone(), number }
    }

    /// Waits for the calls that have begun so far. Returns their number.
    pub(crate) async fn finished(&self) -> u64 {
        // A handler must not wait for itself.
        let (begun, own) = (self.0.borrow().begun, usize::from(CallScope::is_entered()));
        // Fails only without a sender.
        let _ = self
            .0
            .subscribe()
            .wait_for(|calls| calls.running.range(..=begun).nth(own).is_none())
            .await;
        begun
    }

    /// Waits until no call runs, and none has come for a moment. Returns at once if there never was a call.
    pub(crate) async fn quiet(&self) {
        let mut calls = self.0.subscribe();
        while let begun @ 1.. = self.finished().await
            && timeout(QUIET_TIME, calls.wait_for(|calls| calls.begun > begun)).await.is_ok()
        {
        }
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.calls.send_modify(|calls| _ = calls.running.remove(&self.number));
    }
}
