//! Publishing to topics. A member stores its latest messages as its own keys, so they replicate
//! like any other key.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use headcount_state::{Instance, Time};

use crate::error::Error;

/// The keys of messages begin with this. The rest is a number below [`SLOTS`].
pub(crate) const PREFIX: &str = "messages/";

/// A member keeps this many messages. Each new one overwrites the oldest.
const SLOTS: u64 = 64;

/// A message is kept for at least this long, so that members can get it.
const RETENTION_MIN: Duration = Duration::from_secs(5);

/// The messages that this process has published.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sent {
    /// The instance id at the first publication. It tells this process's sequence numbers from
    /// those of earlier processes.
    process: Option<u64>,
    count: u64,
    /// The publication times of the last [`SLOTS`] messages, oldest first.
    published_at: VecDeque<Time>,
    /// The revision at which the last message was written.
    revision: u64,
}

impl Sent {
    /// The key and the value of the next message.
    pub(crate) fn next(
        &mut self,
        now: Time,
        instance: Instance,
        topic: &str,
        content: &[u8],
    ) -> Result<(String, Bytes), Error> {
        let is_full = self.published_at.len() as u64 == SLOTS;
        if is_full
            && self.published_at.front().is_some_and(|oldest| now.since(*oldest) < RETENTION_MIN)
        {
            return Err(Error::TooFast);
        }
        let process = *self.process.get_or_insert(instance.as_u64());
        let mut value = BytesMut::with_capacity(17 + topic.len() + content.len());
        value.put_u64_le(process);
        value.put_u64_le(self.count);
        // A topic has no control characters, so this zero ends it.
        value.put_slice(topic.as_bytes());
        value.put_u8(0);
        value.put_slice(content);
        Ok((key(self.count), value.freeze()))
    }

    /// Counts the next message as written.
    pub(crate) fn advance(&mut self, now: Time, revision: u64) {
        self.revision = revision;
        self.count += 1;
        if self.published_at.len() as u64 == SLOTS {
            self.published_at.pop_front();
        }
        self.published_at.push_back(now);
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// The keys of the messages that may be deleted to make room for a write, oldest first. The
    /// newest message stays unless the write is a message itself, because its sequence number tells
    /// subscribers how many they have missed.
    pub(crate) fn expendable(&self, now: Time, is_message: bool) -> impl Iterator<Item = String> {
        let numbers = self.count - self.published_at.len() as u64..self.count;
        let old = numbers
            .zip(&self.published_at)
            .take_while(move |(_, at)| now.since(**at) >= RETENTION_MIN);
        let numbers = old.map(|(number, _)| number);
        numbers.filter(move |number| is_message || number + 1 < self.count).map(key)
    }
}

fn key(number: u64) -> String {
    format!("{PREFIX}{}", number % SLOTS)
}

/// Splits a stored message into process id, sequence number, topic and payload.
pub(crate) fn parse(value: &Bytes) -> Option<(u64, u64, &str, Bytes)> {
    let (process, rest) = value.split_first_chunk()?;
    let (number, rest) = rest.split_first_chunk()?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let topic = std::str::from_utf8(&rest[..end]).ok()?;
    let content = value.slice(value.len() - rest.len() + end + 1..);
    Some((u64::from_le_bytes(*process), u64::from_le_bytes(*number), topic, content))
}
