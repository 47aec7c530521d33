//! Prepares work for tokio's tasks, and for the tasks of the application.
//!
//! tokio's task code is compiled once for each type of future and each scheduler, which lengthens
//! the build of every program that embeds a node. Boxed futures with the same output share that
//! code, for one more allocation per task.

use std::any::Any;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use tokio::task::JoinHandle;
use tracing::Span;
use tracing::level_filters::LevelFilter;

use super::simulated;

const SPAN_TARGET: &str = "headcount::span";

/// Creates the span that names a node in the log.
pub(crate) fn new_node_span(cluster: &str, node: &str) -> Span {
    // Without a subscriber, tracing's feature `log` would print the span as an error.
    if LevelFilter::current() == LevelFilter::OFF {
        return Span::none();
    }
    // Every filter that shows a line enables this level. A parent would stay open for as long as
    // the node runs.
    tracing::error_span!(target: SPAN_TARGET, parent: None, "headcount", %cluster, %node)
}

/// The current span, if it names a node. If a filter has disabled the node's span, the current span
/// belongs to the application, and a task of the node must not keep it open.
pub(crate) fn node_span() -> Span {
    let span = Span::current();
    let names_node = span.metadata().is_some_and(|metadata| metadata.target() == SPAN_TARGET);
    if names_node { span } else { Span::none() }
}

/// The work of a public `async fn`. It is `Sync`, so that the public future is `Sync` too.
///
/// rustc compiles an `async` body in every crate that awaits it. A function that returns this box,
/// and is neither `async` nor generic, is compiled only here.
pub(crate) type BoxedCall<'a, T> = Pin<Box<dyn Future<Output = T> + Send + Sync + 'a>>;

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
    let span = node_span();
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(move || span.in_scope(work));
    match simulated::is_active() {
        true => tokio::spawn(boxed(async { work() })),
        false => tokio::task::spawn_blocking(work),
    }
}

/// Unlike tokio's `yield_now`, this wakes an idle thread. That thread can continue the task, and
/// drives the timers and sockets, if another task blocks this one.
pub(crate) async fn yield_to_any_thread() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

pub(crate) fn message_of(panic: &dyn Any) -> &str {
    let owned = || panic.downcast_ref::<String>().map(String::as_str);
    panic.downcast_ref::<&str>().copied().or_else(owned).unwrap_or("no message")
}
