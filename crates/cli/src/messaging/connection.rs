//! The connection of a subscriber or a handler to its agent, which waits for the agent and outlasts
//! its restarts.

use std::time::Duration;

use hyper::Method;
use hyper::body::Bytes;
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use crate::api::error::Code;
use crate::client::Agent;
use crate::client::stream::Stream;
use crate::failure::Failure;
use crate::runner::log::{Condition, say};

const RECONNECT_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Connection {
    agent: Agent,
    method: Method,
    path: String,
    /// `None` while it connects.
    stream: Option<Stream>,
}

impl Connection {
    pub(super) fn new(agent: Agent, method: Method, path: String) -> Connection {
        Connection { agent, method, path, stream: None }
    }

    /// The next event. After a reconnection, that is the first event of a new stream. Not cancel
    /// safe.
    ///
    /// # Errors
    /// The agent refuses the stream for a reason that only the user can remove.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Result<T, Failure> {
        loop {
            if let Some(stream) = &mut self.stream
                && let Some(event) = stream.next_json().await
            {
                return Ok(event);
            }
            // An agent that was only stalled frees the served name when the old connection closes.
            let is_first = self.stream.take().is_none();
            if !is_first {
                say("the connection to the agent has ended; reconnecting");
                sleep(RECONNECT_INTERVAL).await;
            }
            self.stream = Some(self.connect(is_first).await?);
        }
    }

    async fn connect(&mut self, is_first: bool) -> Result<Stream, Failure> {
        let mut problem = Condition::default();
        loop {
            let request =
                Stream::request(&self.agent, self.method.clone(), &self.path, Bytes::new());
            let failure = match request.await {
                Ok(stream) => return Ok(stream),
                Err(error) if error.code == Some(Code::Unencrypted) => return Err(error.into()),
                Err(error) => Failure::from(error),
            };
            // The user must see a mistake at once, such as a name that is taken.
            if is_first && !matches!(failure, Failure::NoAnswer(_)) {
                return Err(failure);
            }
            problem.report(format!("waiting: {}", failure.message().unwrap_or_default()));
            sleep(RECONNECT_INTERVAL).await;
        }
    }
}
