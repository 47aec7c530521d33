//! Streams of server-sent events that clients can resume.

use std::collections::VecDeque;
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::http::HeaderMap;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::timeout;

use super::App;
use super::error::Refusal;
use super::pieces::{self, Pieces};

/// Number of changes from which a reader can resume. A slower reader gets a snapshot instead.
pub(super) const CHANGES_KEPT: usize = 1_024;

/// An idle stream sends an SSE comment at this interval, so that the client knows that the agent is
/// still running.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Turns off nginx's response buffering, which would delay events.
pub(crate) const UNBUFFERED: [(&str, &str); 1] = [("x-accel-buffering", "no")];

/// The changes that the agent has seen since the first client asked for them.
pub(super) struct Feed<C> {
    recording: Once,
    recorder: watch::Sender<Changes<C>>,
    changes: watch::Receiver<Changes<C>>,
}

/// The last changes. Each has a number.
pub(super) struct Changes<C> {
    /// Start of the recording in Unix milliseconds. Part of the ids of events, because numbers
    /// start anew.
    since_ms: u64,
    /// Number of the first change in `kept`.
    first: u64,
    kept: VecDeque<C>,
}

/// Encodes the event with this id. axum's events cannot be sent in pieces.
pub(super) struct EventId(String);

impl EventId {
    /// `json` must be one line.
    pub(super) fn with_json(self, name: Option<&str>, json: &str) -> Pieces {
        pieces::whole(format!("{}{json}\n\n", self.head(name)))
    }

    /// The data is one line of JSON, with the array of `items` between two texts.
    pub(super) fn with_array<T: Serialize>(
        self,
        name: Option<&str>,
        (before, after): (&str, &str),
        items: impl Iterator<Item = T> + Send + 'static,
    ) -> Pieces {
        pieces::array(&(self.head(name) + before), items, format!("{after}\n\n"))
    }

    fn head(self, name: Option<&str>) -> String {
        let name = name.map(|name| format!("event: {name}\n")).unwrap_or_default();
        format!("id: {}\n{name}data: ", self.0)
    }
}

/// What a reader follows.
pub(super) trait Source: Send + 'static {
    type Change: Send + Sync + 'static;

    /// Starts to record changes. Once `changes` is closed, nobody can read them any more.
    fn record(&self, changes: watch::Sender<Changes<Self::Change>>);

    /// The present state as an event. It replaces this number of changes that the reader missed.
    fn snapshot(&self, event: EventId, missed: u64) -> Pieces;

    /// A change as an event.
    fn change(&self, event: EventId, change: &Self::Change) -> Pieces;
}

impl<C> Default for Feed<C> {
    fn default() -> Feed<C> {
        let (recorder, changes) = watch::channel(Changes::default());
        Feed { recording: Once::new(), recorder, changes }
    }
}

impl<C: Send + Sync + 'static> Feed<C> {
    pub(super) fn has_readers(&self) -> bool {
        self.recorder.receiver_count() > 1
    }

    /// Begins with a snapshot, or after the event that the client names in `Last-Event-ID`.
    pub(super) fn follow<S: Source<Change = C>>(
        &self,
        app: &App,
        headers: &HeaderMap,
        source: S,
    ) -> Result<Response, Refusal> {
        let permit = app.reader()?;
        self.recording.call_once(|| source.record(self.recorder.clone()));
        let changes = self.changes.clone();
        let last = headers.get("last-event-id").and_then(|id| id.to_str().ok());
        let last = last.and_then(|id| changes.borrow().number(id));
        let reader = Reader {
            source,
            next: last.map(|last| last + 1),
            missed: 0,
            changes,
            stop: app.stop.subscribe(),
            _permit: permit,
        };

        let events = stream::unfold(reader, |mut reader| async {
            let comment = |_| Some(pieces::whole(":\n\n".to_owned()));
            let event = timeout(KEEP_ALIVE, reader.next()).await.unwrap_or_else(comment)?;
            Some((stream::iter(event), reader))
        });
        let headers = [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-cache")];
        Ok((headers, UNBUFFERED, pieces::body(events.flatten())).into_response())
    }
}

impl<C> Default for Changes<C> {
    fn default() -> Changes<C> {
        /// No two recordings share a start, so that an id is valid in only one of them.
        static NEXT_START_MS: AtomicU64 = AtomicU64::new(0);
        NEXT_START_MS.fetch_max(unix_ms(), Ordering::Relaxed);
        let since_ms = NEXT_START_MS.fetch_add(1, Ordering::Relaxed);
        Changes { since_ms, first: 1, kept: VecDeque::new() }
    }
}

impl<C> Changes<C> {
    /// Number of the next change.
    fn end(&self) -> u64 {
        self.first + self.kept.len() as u64
    }

    pub(super) fn get(&self, number: u64) -> Option<&C> {
        self.kept.get(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    pub(super) fn push(&mut self, change: C) {
        if self.kept.len() == CHANGES_KEPT {
            self.kept.pop_front();
            self.first += 1;
        }
        self.kept.push_back(change);
    }

    /// Leaves out changes that nobody saw. Readers then get a snapshot.
    pub(super) fn skip(&mut self, missed: u64) {
        self.first = self.end() + missed;
        self.kept.clear();
    }

    /// The number in an id that [`Changes::id`] made, if it is of this recording.
    fn number(&self, id: &str) -> Option<u64> {
        let (since, number) = id.split_once('-')?;
        let number = number.parse().ok()?;
        (since.parse() == Ok(self.since_ms) && number < self.end()).then_some(number)
    }

    fn id(&self, number: u64) -> String {
        format!("{}-{number}", self.since_ms)
    }

    pub(super) fn event(&self, number: u64) -> EventId {
        EventId(self.id(number))
    }
}

struct Reader<S: Source> {
    source: S,
    /// Number of the next change to send; `None` if a snapshot comes first.
    next: Option<u64>,
    /// Number of changes that the snapshot replaces.
    missed: u64,
    changes: watch::Receiver<Changes<S::Change>>,
    stop: watch::Receiver<bool>,
    _permit: OwnedSemaphorePermit,
}

impl<S: Source> Reader<S> {
    /// The next event; `None` once the agent stops. Cancel safe.
    async fn next(&mut self) -> Option<Pieces> {
        loop {
            if let Some(event) = self.ready() {
                return Some(event);
            }
            tokio::select! {
                changed = self.changes.changed() => changed.ok()?,
                _ = self.stop.wait_for(|stop| *stop) => return None,
            }
        }
    }

    fn ready(&mut self) -> Option<Pieces> {
        let changes = self.changes.borrow_and_update();
        if let Some(next) = self.next.filter(|next| *next < changes.first) {
            self.missed = changes.first - next;
            self.next = None;
        }
        let Some(next) = self.next else {
            let end = changes.end();
            let event = changes.event(end - 1);
            drop(changes);
            self.next = Some(end);
            return Some(self.source.snapshot(event, self.missed));
        };
        let change = changes.get(next)?;
        self.next = Some(next + 1);
        Some(self.source.change(changes.event(next), change))
    }
}

pub(crate) fn unix_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(numbers: u64) -> Changes<u64> {
        let mut changes = Changes { since_ms: 7, first: 1, kept: VecDeque::new() };
        (1..=numbers).for_each(|number| changes.push(number));
        changes
    }

    #[test]
    fn the_last_changes_are_kept_under_their_numbers() {
        let changes = changes(CHANGES_KEPT as u64 + 3);
        assert_eq!((changes.first, changes.end()), (4, CHANGES_KEPT as u64 + 4));
        assert!(changes.get(3).is_none() && changes.get(changes.end()).is_none());
        assert_eq!(changes.get(4), Some(&4));
    }

    #[test]
    fn an_id_of_another_recording_or_of_the_future_is_unknown() {
        let changes = changes(3);
        assert_eq!(changes.number(&changes.id(3)), Some(3));
        for id in ["7-4", "6-3", "7", "7-x", ""] {
            assert_eq!(changes.number(id), None, "{id}");
        }
    }

    #[test]
    fn unseen_changes_leave_a_gap_in_the_numbers() {
        let mut changes = changes(3);
        changes.skip(10);
        assert_eq!((changes.first, changes.end()), (14, 14));
    }
}
