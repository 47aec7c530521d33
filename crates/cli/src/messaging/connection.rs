//! The connection of a subscriber or a handler to its agent, which outlasts restarts of the agent.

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
    /// `None` while it reconnects.
    stream: Option<Stream>,
}

impl Connection {
    /// The first attempt is not repeated, so that the user sees a mistake at once.
    pub(super) async fn open(
        agent: Agent,
        method: Method,
        path: String,
    ) -> Result<Connection, Failure> {
        let stream = Stream::request(&agent, method.clone(), &path, Bytes::new()).await?;
        Ok(Connection { agent, method, path, stream: Some(stream) })
    }

    /// The next event. After a reconnection, that is the first event of a new stream. Not cancel safe.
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
            say("the connection to the agent has ended; reconnecting");
            // An agent that was only stalled frees the served name when the old connection closes.
            self.stream = None;
            let mut problem = Condition::default();
            self.stream = loop {
                sleep(RECONNECT_INTERVAL).await;
                match Stream::request(&self.agent, self.method.clone(), &self.path, Bytes::new())
                    .await
                {
                    Ok(stream) => break Some(stream),
                    Err(error) if error.code == Some(Code::Unencrypted) => return Err(error.into()),
                    Err(error) => problem
                        .report(Failure::from(error).message().unwrap_or_default().to_owned()),
                }
            };
        }
    }
}
