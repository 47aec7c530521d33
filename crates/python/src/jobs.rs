//! Hands the jobs of the Rust runner to Python.
//!
//! The runner's future for a job only stands in for a Python task: it ends when the task reports
//! its end, and Python cancels the task when the future is dropped.

use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use headcount::Node;
use headcount::internal::JobInternals;
use headcount::ownership::{self, OwnershipChanges};
use pyo3::prelude::*;
use tokio::sync::mpsc;

use crate::error::duration;
use crate::fork::ProcessBound;
use crate::source::Source;
use crate::store::SharedMap;

/// Further jobs wait in the runner until Python has taken these.
const STARTS_MAX: usize = 64;

const ABANDONED: &str = "its event loop has ended";

type Outcome = Result<(), String>;

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Jobs {
    node: ProcessBound<Node>,
    runner: ProcessBound<Arc<ownership::Jobs>>,
}

#[derive(FromPyObject)]
pub(crate) enum Keys {
    Map(Py<SharedMap>),
    List(Vec<String>),
}

/// Starts the runner. The source has each job that should start, until the runner has ended.
pub(crate) fn run(
    node: Node,
    changes: OwnershipChanges,
    keys: Keys,
    grace: Duration,
) -> PyResult<(Jobs, Source)> {
    let (starts, mut received) = mpsc::channel(STARTS_MAX);
    let work = move |job| stand_in(job, starts.clone());
    let runner = Arc::new(match keys {
        Keys::Map(map) => changes.spawn_map_jobs(map.get().handle()?, work),
        Keys::List(keys) => changes.spawn_jobs(keys, work),
    });
    runner.set_restart_grace(grace);

    let watched = Arc::clone(&runner);
    let starts = stream::poll_fn(move |context| received.poll_recv(context))
        .filter(|start| ready(!start.outcome.is_closed()))
        .map(|start| Job(ProcessBound::new(start)))
        .take_until(async move { watched.stopped().await });
    let jobs = Jobs { node: ProcessBound::new(node), runner: ProcessBound::new(runner) };
    Ok((jobs, Source::stream(starts)))
}

async fn stand_in(job: ownership::Job, starts: mpsc::Sender<Start>) -> Outcome {
    let (outcome, mut reported) = mpsc::channel(1);
    let hold = Mutex::new(Some(job.hold_key()));
    starts.send(Start { job, outcome, hold }).await.map_err(|_| ABANDONED)?;
    reported.recv().await.ok_or(ABANDONED)?
}

#[pymethods]
impl Jobs {
    fn set_keys(&self, keys: Vec<String>) -> PyResult<()> {
        self.runner.get()?.set_keys(keys);
        Ok(())
    }

    fn takes_requests(&self) -> bool {
        self.runner.get().is_ok_and(|runner| runner.takes_requests())
    }

    /// Begins the stop. A second call can shorten the grace.
    fn stop(&self, grace: f64) -> PyResult<()> {
        // The first poll begins the stop, which then goes on without this future.
        self.runner.get()?.stop(duration("grace", grace)?).now_or_never();
        Ok(())
    }

    /// Ready once the runner has dropped all jobs for good.
    fn stopped(&self) -> PyResult<Source> {
        let runner = Arc::clone(self.runner.get()?);
        Ok(Source::stream(stream::once(async move { runner.stopped().await })))
    }

    /// Whether the runner has ended, or is about to because the node has stopped.
    fn has_ended(&self) -> PyResult<bool> {
        let has_stopped = self.runner.get()?.stopped().now_or_never().is_some();
        Ok(has_stopped || !self.node.get()?.condition().running)
    }
}

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Job(ProcessBound<Start>);

struct Start {
    job: ownership::Job,
    /// Closed when the runner's future is gone.
    outcome: mpsc::Sender<Outcome>,
    /// Keeps the key's next owner waiting, because a cancelled task may run on.
    hold: Mutex<Option<Box<dyn Send + Sync>>>,
}

#[pymethods]
impl Job {
    fn key(&self) -> PyResult<&str> {
        Ok(self.0.get()?.job.key())
    }

    fn value(&self) -> PyResult<&[u8]> {
        Ok(self.0.get()?.job.value())
    }

    fn is_stopping(&self) -> PyResult<bool> {
        Ok(self.0.get()?.job.is_stopping())
    }

    fn stopping(&self) -> PyResult<Source> {
        let job = self.0.get()?.job.clone();
        Ok(Source::stream(stream::once(async move { job.stopping().await })))
    }

    /// Ready once the runner has dropped the job, or has taken its report.
    fn dropped(&self) -> PyResult<Source> {
        let outcome = self.0.get()?.outcome.clone();
        Ok(Source::stream(stream::once(async move { outcome.closed().await })))
    }

    /// Reports the end of the task. Does nothing in a forked child.
    fn report(&self, failure: Option<String>) {
        if let Ok(start) = self.0.get() {
            let _ = start.outcome.try_send(failure.map_or(Ok(()), Err));
            start.hold.lock().unwrap_or_else(PoisonError::into_inner).take();
        }
    }
}
