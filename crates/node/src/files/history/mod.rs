//! Records what happened to the members. A separate task reads the node's events like any other
//! reader, so the protocol never waits for it or for its file.

mod file;
mod line;
mod recorder;
mod timeline;
mod writer;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headcount_analytics::{History, HistoryReport};
use headcount_state::{Evidence, Name};

use crate::base::error::NodeError;
use crate::base::task::spawn_blocking;
use crate::diagnosis::{Problem, ProblemKind};
use file::HistoryFile;
use line::ObserverEvent;
use timeline::Timeline;

pub(crate) use recorder::Recorder;

/// The evidence of this many failures is kept.
const FAILURES_MAX: usize = 1_024;

/// A node's history, shared by its recorder and its readers. The lock is held only to add an event
/// or to copy the history.
#[derive(Clone, Debug)]
pub(crate) struct SharedHistory(Arc<Mutex<Inner>>);

#[derive(Debug)]
struct Inner {
    history: History,
    timeline: Timeline,
    /// The time, the member and the evidence of the latest failures. The history file has no
    /// evidence.
    failures: VecDeque<(u64, Name, Evidence)>,
}

/// A history that is ready to be recorded.
#[derive(Debug)]
pub(crate) struct OpenedHistory {
    pub(crate) shared: SharedHistory,
    file: Option<HistoryFile>,
    /// Why the configured file is not used.
    problem: Option<Problem>,
    /// Events of the observer itself since the file was last written: it stopped and started again.
    observer_events: Vec<(u64, ObserverEvent)>,
}

impl SharedHistory {
    pub(crate) fn history(&self) -> History {
        self.with(|history, _| history.clone())
    }

    pub(crate) fn report(&self) -> HistoryReport {
        let (history, now) = self.with(|history, timeline| (history.clone(), timeline.now()));
        history.report(now)
    }

    pub(crate) fn failures(&self) -> Vec<(u64, Name, Evidence)> {
        self.lock().failures.iter().cloned().collect()
    }

    fn add_failure(&self, at_ms: u64, name: Name, evidence: Evidence) {
        let failures = &mut self.lock().failures;
        if failures.len() == FAILURES_MAX {
            failures.pop_front();
        }
        failures.push_back((at_ms, name, evidence));
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic cannot leave a history half changed: it hits a reader, or falls between two whole
        // updates.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(&self, with: impl FnOnce(&mut History, &mut Timeline) -> T) -> T {
        let mut inner = self.lock();
        let Inner { history, timeline, .. } = &mut *inner;
        with(history, timeline)
    }
}

impl OpenedHistory {
    /// Reads the history file, if one is configured, and continues its history. The time since its
    /// last entry counts as not observed.
    ///
    /// # Errors
    /// [`NodeError::Setting`] if the file cannot be used or belongs to another cluster.
    pub(crate) async fn open(
        path: Option<PathBuf>,
        cluster: &str,
    ) -> Result<OpenedHistory, NodeError> {
        let cluster = cluster.to_owned();
        let (file, mut history, problem) = match path {
            None => (None, History::default(), None),
            Some(path) => {
                let shown = path.display().to_string();
                let opened = spawn_blocking(move || HistoryFile::open(&path, &cluster)).await;
                let opened = opened.map_err(|error| {
                    NodeError::setting("history_file", &shown, format!("cannot be read: {error}"))
                })??;
                match opened {
                    Some((file, history)) => (Some(file), history, None),
                    None => (None, History::default(), Some(unrelated_file(&shown))),
                }
            }
        };

        let last = history.latest_ms();
        let mut timeline = Timeline::start(last);
        let stopped = (last > 0).then_some((last, ObserverEvent::Stopped));
        let started = (timeline.now(), ObserverEvent::Started);
        let observer_events: Vec<(u64, ObserverEvent)> =
            stopped.into_iter().chain([started]).collect();
        observer_events.iter().for_each(|(at_ms, event)| event.apply(*at_ms, &mut history));

        let shared = SharedHistory(Arc::new(Mutex::new(Inner {
            history,
            timeline,
            failures: VecDeque::new(),
        })));
        Ok(OpenedHistory { shared, file, problem, observer_events })
    }
}

fn unrelated_file(path: &str) -> Problem {
    let message = format!(
        "{path} is not a history file, so this node leaves it unchanged and saves no history"
    );
    ProblemKind::HistoryFile
        .private(message, "choose another path or move that file, and restart this node")
}
