//! Messages that reach each member once. A member keeps its last messages in keys of its own, so they spread as all keys
//! do, and need no rules of their own.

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
const KEPT: Duration = Duration::from_secs(5);

/// The messages that this process has published.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sent {
    /// Distinguishes the numbers of this process from those of earlier ones. Its first instance.
    process: Option<u64>,
    count: u64,
    /// When the messages were published that are still kept.
    at: VecDeque<Time>,
    /// The revision that has the last message.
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
        let is_full = self.at.len() as u64 == SLOTS;
        if is_full && self.at.front().is_some_and(|oldest| now.since(*oldest) < KEPT) {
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
        if self.at.len() as u64 == SLOTS {
            self.at.pop_front();
        }
        self.at.push_back(now);
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// The keys of the messages that may make room for a write, oldest first. The newest message stays unless the write
    /// is a message itself, because its number tells subscribers how many they have missed.
    pub(crate) fn expendable(&self, now: Time, is_message: bool) -> impl Iterator<Item = String> {
        let numbers = self.count - self.at.len() as u64..self.count;
        let old = numbers.zip(&self.at).take_while(move |(_, at)| now.since(**at) >= KEPT);
        let numbers = old.map(|(number, _)| number);
        numbers.filter(move |number| is_message || number + 1 < self.count).map(key)
    }
}

fn key(number: u64) -> String {
    format!("{PREFIX}{}", number % SLOTS)
}

/// The process, the number, the topic and the content of a message.
pub(crate) fn parse(value: &Bytes) -> Option<(u64, u64, &str, Bytes)> {
    let (process, rest) = value.split_first_chunk()?;
    let (number, rest) = rest.split_first_chunk()?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let topic = std::str::from_utf8(&rest[..end]).ok()?;
    let content = value.slice(value.len() - rest.len() + end + 1..);
    Some((u64::from_le_bytes(*process), u64::from_le_bytes(*number), topic, content))
}
