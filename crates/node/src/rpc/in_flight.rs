//! Tracks the application's calls that this node is answering, so that a graceful leave can wait
//! for them.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::base::watch;
use crate::rpc::service::CallScope;

/// The wait for calls that peers began before they learned of the leave. It covers a new connection
/// at a round-trip time of up to 100 ms.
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

    /// Waits for the calls that have begun so far. Returns how many had begun since the node
    /// started.
    pub(crate) async fn finished(&self) -> u64 {
        // A handler must not wait for itself.
        let begun = self.0.borrow().begun;
        let own = usize::from(CallScope::is_entered());
        // Cannot fail, because `self` holds the sender.
        let _ = self
            .0
            .subscribe()
            .wait_for(|calls| calls.running.range(..=begun).nth(own).is_none())
            .await;
        begun
    }

    /// Waits until no call runs, and none has arrived for [`QUIET_TIME`]. Returns at once if there
    /// never was a call.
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
