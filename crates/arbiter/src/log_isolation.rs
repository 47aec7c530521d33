//! Keeps openraft's use of `tracing` from disturbing the application's log.

use std::future::poll_fn;
use std::io;
use std::panic::resume_unwind;
use std::pin::pin;

use tokio::task::JoinSet;
use tracing::{Instrument, Span};

/// Runs `work` in a task whose only span is `span`. openraft keeps the current span open until it
/// stops. `instrument` alone would leave the caller's span current if a filter has disabled `span`.
pub(crate) async fn outside_caller_span<T: Send + 'static>(
    span: Span,
    work: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    // Unlike a `JoinHandle`, the set cancels the task if the caller is cancelled.
    let mut task = JoinSet::new();
    task.spawn(work.instrument(span));
    match task.join_next().await {
        Some(Ok(result)) => result,
        Some(Err(error)) if error.is_panic() => resume_unwind(error.into_panic()),
        _ => Err(io::ErrorKind::Interrupted.into()),
    }
}

/// Awaits a method of `Raft` that uses openraft's `call_core`.
///
/// openraft calls `tracing::enabled!` just before it waits for the answer. Per-layer filters apply
/// their decision on that call to the thread's next span or event, which may be an error of the
/// application. An empty span with the same target and level consumes the decision.
pub(crate) async fn raft_call<T>(request: impl Future<Output = T>) -> T {
    let mut request = pin!(request);
    poll_fn(|cx| {
        let poll = request.as_mut().poll(cx);
        drop(tracing::debug_span!(target: "openraft::raft::raft_inner", "polled"));
        poll
    })
    .await
}
