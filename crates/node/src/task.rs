//! Prepares work for tokio's tasks.
//!
//! tokio's task code is compiled once for each type of future and each scheduler, which lengthens the build of every
//! program that embeds a node. Boxed futures with the same output share that code, for one more allocation per task.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Gives a future the same type as all others with its output.
pub(crate) fn boxed<T>(
    task: impl Future<Output = T> + Send + 'static,
) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(task)
}

/// Runs file operations on a blocking thread. Their log lines keep the span that names the node.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let span = tracing::Span::current();
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(move || span.in_scope(work));
    tokio::task::spawn_blocking(work)
}
