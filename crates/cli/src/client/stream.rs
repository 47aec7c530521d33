//! Server-sent events of an agent.

use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use crate::client::{Agent, DEADLINE, RequestError};
use crate::failure::Failure;
use crate::output;

/// The agent sends at least a comment every 5 s. A stream ends after this many waits in a row
/// without data. One long wait would also expire during a pause of the whole host, before the agent
/// can send again.
const SILENT_WAITS: u32 = 5;
const WAIT: Duration = Duration::from_secs(3);

/// How long to wait for an agent that restarts.
pub(crate) const RETRY_FOR: Duration = Duration::from_secs(30);

/// Passes the data of each event at `path` to `show`. Continues where it was if the connection
/// breaks.
///
/// # Errors
/// No agent answers, or `show` fails.
pub(crate) async fn follow(
    agent: &Agent,
    path: &str,
    mut show: impl FnMut(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut last_id = None;
    let mut lost_at: Option<Instant> = None;
    loop {
        match Stream::open(agent, path, last_id.as_deref()).await {
            Ok(mut stream) => {
                lost_at = None;
                while let Some(event) = stream.next().await {
                    last_id = event.id.or(last_id);
                    show(&event.data)?;
                    output::stop_if_closed()?;
                }
                output::note("the agent ended the connection; trying again");
            }
            // Give up if the agent has never answered, or has been unreachable for too long.
            Err(failure @ Failure::NoAnswer(_)) => {
                let lost_at = lost_at.get_or_insert_with(Instant::now);
                if last_id.is_none() || lost_at.elapsed() > RETRY_FOR {
                    return Err(failure);
                }
            }
            Err(failure) => return Err(failure),
        }

        sleep(Duration::from_secs(1)).await;
    }
}

/// Server-sent events of an agent.
pub(crate) struct Stream {
    body: Incoming,
    buffer: Buffer,
}

/// What was received and not yet read.
#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    /// Up to here there is no end of an event.
    searched: usize,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Event {
    id: Option<String>,
    data: String,
}

impl Stream {
    /// Opens the stream at `path`, after the event with this id.
    ///
    /// # Errors
    /// No agent answers.
    pub(crate) async fn open(
        agent: &Agent,
        path: &str,
        last_id: Option<&str>,
    ) -> Result<Stream, Failure> {
        let mut request = Request::get(path);
        if let Some(id) = last_id {
            request = request.header("Last-Event-ID", id);
        }
        let request = request.body(Full::new(Bytes::new()));
        let request = request.map_err(|error| Failure::input(path, error))?;
        let (_, response) = agent.open(request, DEADLINE).await?;
        Ok(Stream { body: response.into_body(), buffer: Buffer::default() })
    }

    /// Opens the stream that answers a request.
    ///
    /// # Errors
    /// No agent answers, or the agent refuses the request.
    pub(crate) async fn request(
        agent: &Agent,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Stream, RequestError> {
        let response = agent.send_bytes(method, path, body).await?;
        Ok(Stream { body: response.into_body(), buffer: Buffer::default() })
    }

    /// As [`Stream::next`], with the data parsed. Skips the events of later releases.
    pub(crate) async fn next_json<T: DeserializeOwned>(&mut self) -> Option<T> {
        loop {
            if let Ok(event) = serde_json::from_str(&self.next().await?.data) {
                return Some(event);
            }
        }
    }

    /// The next event. `None` once the connection has ended, or has been silent for too long.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        let mut silent_waits = 0;
        while silent_waits < SILENT_WAITS {
            if let Some(event) = self.buffer.take_event() {
                return Some(event);
            }
            let Ok(frame) = timeout(WAIT, self.body.frame()).await else {
                silent_waits += 1;
                continue;
            };
            silent_waits = 0;
            if let Some(data) = frame?.ok()?.data_ref() {
                self.buffer.bytes.extend_from_slice(data);
            }
        }
        None
    }
}

impl Buffer {
    /// Removes the first complete event that has data.
    fn take_event(&mut self) -> Option<Event> {
        loop {
            let end = self.bytes[self.searched..].windows(2).position(|bytes| bytes == b"\n\n");
            let Some(end) = end else {
                self.searched = self.bytes.len().saturating_sub(1);
                return None;
            };
            let block: Vec<u8> = self.bytes.drain(..self.searched + end + 2).collect();
            self.searched = 0;
            let block = String::from_utf8_lossy(&block);
            let field = |name: &str| {
                let mut values = block.lines().filter_map(|line| line.strip_prefix(name));
                values.next().map(|value| value.trim_start().to_owned())
            };
            if let Some(data) = field("data:") {
                return Some(Event { id: field("id:"), data });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_incomplete_events_are_not_returned() {
        let bytes = b":\n\nid: 7-1\nevent: failed\ndata: {}\n\ndata: {\"a\":1}\n".to_vec();
        let mut buffer = Buffer { bytes, searched: 0 };
        let first = Event { id: Some("7-1".to_owned()), data: "{}".to_owned() };
        assert_eq!(buffer.take_event(), Some(first));
        assert_eq!(buffer.take_event(), None);
        buffer.bytes.push(b'\n');
        let second = Event { id: None, data: "{\"a\":1}".to_owned() };
        assert_eq!(buffer.take_event(), Some(second));
    }
}
