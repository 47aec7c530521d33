//! Events and queries: the messages of the store, and calls between members.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headcount::store::Limits;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::input;

/// The largest message or request. With the longest topic, it still fits into one value of the
/// store.
pub(crate) const PAYLOAD_BYTES: usize = 64_000;

/// The largest answer of a handler.
pub(crate) const ANSWER_BYTES: usize = 1 << 20;

/// Parses the name of a topic.
pub(crate) fn topic(name: &str) -> Result<String, String> {
    if !(1..=Limits::KEY_BYTES).contains(&name.len()) || name.contains(char::is_control) {
        return Err(format!(
            "is not a name; use 1 to {} bytes of printable text",
            Limits::KEY_BYTES
        ));
    }
    Ok(name.to_owned())
}

/// Parses the name of a service that users may call and serve.
pub(crate) fn service(name: &str) -> Result<String, String> {
    let is_own = ["headcount.", "(headcount"].iter().any(|prefix| name.starts_with(prefix));
    if is_own || name == headcount_arbiter::Elections::SERVICE {
        return Err("is reserved for Headcount's own services; choose another name".to_owned());
    }
    topic(name)
}

/// Parses how long a caller waits.
pub(crate) fn call_timeout(text: &str) -> Result<Duration, String> {
    Some(input::duration(text)?)
        .filter(|time| !time.is_zero() && *time <= Duration::from_secs(3_600))
        .ok_or_else(|| "is out of range; write more than 0s and at most 1h".to_owned())
}

/// Any bytes, in JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct Payload {
    /// The bytes as text. Null if they are not UTF-8.
    payload: Option<String>,
    /// The bytes in Base64, if they are not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
}

impl Payload {
    pub(crate) fn new(bytes: &[u8]) -> Payload {
        let payload = std::str::from_utf8(bytes).ok().map(str::to_owned);
        let payload_base64 = payload.is_none().then(|| BASE64_STANDARD.encode(bytes));
        Payload { payload, payload_base64 }
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        let decoded = || BASE64_STANDARD.decode(self.payload_base64?).ok();
        self.payload.map(String::into_bytes).or_else(decoded).unwrap_or_default()
    }
}

/// Whether a published message has left this agent.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct PublishAnswer {
    /// Whether another member has confirmed that it has the message.
    pub(crate) confirmed: bool,
    /// Number of other members, live or failed, without the sessions of this agent.
    pub(crate) peers: usize,
}

/// What a subscriber gets.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum TopicEvent {
    /// The first event. Messages from now on are delivered.
    Subscribed {
        /// The member of this agent.
        member: String,
    },
    /// A message.
    Message {
        /// The publisher.
        member: String,
        #[serde(flatten)]
        payload: Payload,
    },
    /// Messages are lost, because the subscriber was too slow or cut off. They may belong to other
    /// topics.
    Missed {
        /// The publisher. Null if `headcount subscribe` has dropped messages from its own queue.
        member: Option<String>,
        /// The number of messages.
        count: u64,
    },
    /// Messages are not delivered, because they may be older than the subscription: it had not
    /// reached their publisher.
    Skipped {
        /// The publisher.
        member: String,
        /// The number of messages. Those that the publisher has already dropped may belong to other
        /// topics.
        count: u64,
    },
    /// Messages may be lost, and their number is unknown.
    Gap {
        /// The members that have failed, or have left or restarted while they were out of reach.
        /// Absent if `headcount subscribe` has reconnected to its agent.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        members: BTreeSet<String>,
    },
}

/// What the handler of a service gets.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum HandlerEvent {
    /// The first event. Calls from now on are delivered.
    Serving {
        /// The member of this agent.
        member: String,
    },
    /// A call.
    Call(IncomingCall),
}

/// A call that waits for its answer.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct IncomingCall {
    /// The answer goes to `PUT /v1/answers/{id}`.
    pub(crate) id: String,
    /// The caller.
    pub(crate) member: Option<String>,
    /// A later answer may not reach the caller. In Unix milliseconds.
    pub(crate) deadline_ms: u64,
    #[serde(flatten)]
    pub(crate) payload: Payload,
}

/// What a caller gets.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum CallEvent {
    /// The first event. One further event follows for each asked member.
    Asked {
        /// The asked members.
        members: BTreeSet<String>,
        /// Failed members that have the wanted tags and zone, and are not asked.
        down: Vec<String>,
        /// Members that are not asked only because they are unreachable or recovering. Absent if
        /// there are none.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        left_out: Vec<String>,
        /// Why the agent's list of members may be out of date, such as its isolation. For people.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        warning: Option<String>,
    },
    /// A member has answered.
    Answer {
        /// The member.
        member: String,
        #[serde(flatten)]
        payload: Payload,
    },
    /// The handler has failed, or the member was not reached.
    Failed {
        /// The member.
        member: String,
        /// The cause, for people.
        error: String,
    },
    /// No answer came in time. The handler may have run.
    TimedOut {
        /// The member.
        member: String,
    },
    /// The member has no handler with this name.
    NoHandler {
        /// The member.
        member: String,
    },
}
