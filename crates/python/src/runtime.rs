//! The one thread on which all nodes of a process run.

use std::sync::Mutex;
use std::thread;

use pyo3::prelude::*;
use tokio::runtime::{Builder, Handle};
use tokio::sync::watch;
use tracing::dispatcher::set_default;

use crate::error::NotRunningError;
use crate::fork::{Epoll, Pause, ProcessBound, lock};
use crate::log;
use crate::source::{Source, Value};

struct Runtime {
    handle: Handle,
    epoll: Option<Epoll>,
    /// Has a receiver for each node that leaves because its start was cancelled.
    leaving: watch::Sender<()>,
}

static RUNTIME: Mutex<Option<ProcessBound<Runtime>>> = Mutex::new(None);

/// Starts the thread, and returns its log records. `None` if it already runs in this process.
#[pyfunction]
pub(crate) fn start_runtime(debug: bool) -> PyResult<Option<Source>> {
    let mut current = lock(&RUNTIME);
    if current.as_ref().is_some_and(|runtime| runtime.get().is_ok()) {
        return Ok(None);
    }
    let (dispatch, records) = log::channel(debug);
    // Not the global default, which a forked child could not replace.
    let log_here = move || std::mem::forget(set_default(&dispatch));
    let runtime = Builder::new_current_thread()
        .enable_all()
        .thread_name("headcount-io")
        .on_thread_start(log_here.clone())
        .build()?;
    let handle = runtime.handle().clone();
    let epoll = Epoll::of(&handle);
    thread::Builder::new().name("headcount".to_owned()).spawn(move || {
        log_here();
        runtime.block_on(std::future::pending::<()>());
    })?;
    *current = Some(ProcessBound::new(Runtime { handle, epoll, leaving: watch::Sender::new(()) }));
    Ok(Some(records))
}

/// Pauses the thread for a fork, if it runs in this process.
#[pyfunction]
pub(crate) fn pause() -> Option<Pause> {
    let current = lock(&RUNTIME);
    let runtime = current.as_ref()?.get().ok()?;
    Some(Pause::new(&runtime.handle, runtime.epoll.as_ref()))
}

fn with_runtime<T>(read: impl FnOnce(&Runtime) -> T) -> PyResult<T> {
    let current = lock(&RUNTIME);
    let runtime = current.as_ref().ok_or_else(|| NotRunningError::new_err("start a node first"))?;
    Ok(read(runtime.get()?))
}

pub(crate) fn handle() -> PyResult<Handle> {
    with_runtime(|runtime| runtime.handle.clone())
}

pub(crate) fn leaving() -> PyResult<watch::Sender<()>> {
    with_runtime(|runtime| runtime.leaving.clone())
}

/// Runs a future until it ends or its source is closed.
pub(crate) fn spawn(
    future: impl Future<Output = PyResult<impl Value>> + Send + 'static,
) -> PyResult<Source> {
    Ok(Source::spawn(&handle()?, future))
}
