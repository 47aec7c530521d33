//! The lines of a history file. Each is a JSON object whose field `line` names its kind.
//!
//! | `line` | fields |
//! |---|---|
//! | `head` | `version` (1), `cluster` |
//! | `event` | `at_ms` (Unix time), `member`, `event`, `instance` (16 hexadecimal digits, if known) |
//! | `observer` | `at_ms`, `event`: `started`, `watching` (each minute), `isolated`, `reconnected`, `stopped` |
//! | `sum`, `member` | the state of the history and of each member when the file was compacted |
//!
//! A member's events are `joined`, `suspected`, `refuted`, `failed`, `recovered`, `restarted`,
//! `left` and `forgotten`.

use headcount_analytics::{History, HistoryLimits, SavedHistory, SavedMember, Unusable, What};
use headcount_state::{Instance, Name};
use serde::{Deserialize, Serialize};

/// Version of the file format. Other versions are not read.
pub(super) const VERSION: u32 = 1;

/// One line of the file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "line", rename_all = "snake_case")]
pub(super) enum Line {
    /// The first line.
    Head { version: u32, cluster: String },
    /// The history apart from its members, as of the last rewrite of the file.
    Sum(SavedHistory),
    /// One member's history, as of the last rewrite of the file.
    Member(SavedMember),
    /// An event of a member.
    Event {
        at_ms: u64,
        member: String,
        event: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        instance: Option<String>,
    },
    /// An event of the observer itself.
    Observer { at_ms: u64, event: ObserverEvent },
}

/// An event of the observer, which is the node that records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ObserverEvent {
    /// It started to watch.
    Started,
    /// It is still watching. Written once a minute, so that a crash loses at most a minute.
    Watching,
    /// It hears no other member, or was paused.
    Isolated,
    /// It hears other members again.
    Reconnected,
    /// It stopped normally.
    Stopped,
}

impl Line {
    /// Builds the line for an event of a member.
    pub(super) fn event(at_ms: u64, name: &Name, instance: Option<Instance>, what: What) -> Line {
        Line::Event {
            at_ms,
            member: name.to_string(),
            event: what.as_str().to_owned(),
            instance: instance.map(|instance| instance.to_string()),
        }
    }

    /// The line as written to the file.
    pub(super) fn text(&self) -> String {
        // Serializing text and numbers cannot fail.
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }

    /// Applies the line to a history.
    pub(super) fn apply(&self, history: &mut History) -> Result<(), LineError> {
        match self {
            Line::Head { .. } => return Err(LineError::Head),
            Line::Sum(saved) => *history = History::continued(HistoryLimits::default(), saved)?,
            Line::Member(saved) => history.restore(saved)?,
            Line::Event { at_ms, member, event, instance } => {
                let name = Name::new(member)?;
                let what = What::from_name(event).ok_or_else(|| LineError::Event(event.clone()))?;
                let process = instance.as_deref().map(parse_instance).transpose()?;
                history.record(*at_ms, name.id(), &name, process, what);
            }
            Line::Observer { at_ms, event } => event.apply(*at_ms, history),
        }
        Ok(())
    }
}

impl ObserverEvent {
    pub(super) fn apply(self, at_ms: u64, history: &mut History) {
        match self {
            ObserverEvent::Started => history.started(at_ms),
            ObserverEvent::Watching => history.watching(at_ms),
            ObserverEvent::Isolated => history.isolated(at_ms),
            ObserverEvent::Reconnected => history.reconnected(at_ms),
            ObserverEvent::Stopped => history.stopped(at_ms),
        }
    }
}

fn parse_instance(text: &str) -> Result<Instance, LineError> {
    let parsed = u64::from_str_radix(text, 16).ok().and_then(Instance::from_u64);
    parsed.ok_or_else(|| LineError::Instance(text.to_owned()))
}

/// Why a line is invalid. The message follows "line 7".
#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error("is not valid JSON of this version: {0}")]
    Json(#[from] serde_json::Error),
    #[error("is longer than {0} bytes")]
    TooLong(usize),
    #[error("is a second head line")]
    Head,
    #[error("has the unknown event {0:?}")]
    Event(String),
    #[error("has the invalid instance {0:?}; an instance is 16 hexadecimal digits")]
    Instance(String),
    #[error("has an invalid member name: {0}")]
    Name(#[from] headcount_state::NameError),
    #[error("has an {0}")]
    Unusable(#[from] Unusable),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_the_documented_format() {
        let name = Name::new("orders-7").expect("a name");
        let event = Line::event(1_700_000_000_000, &name, Instance::from_u64(255), What::Failed);
        assert_eq!(
            event.text(),
            "{\"line\":\"event\",\"at_ms\":1700000000000,\"member\":\"orders-7\",\
             \"event\":\"failed\",\"instance\":\"00000000000000ff\"}\n"
        );
        let head = Line::Head { version: 1, cluster: "orders".to_owned() };
        assert_eq!(head.text(), "{\"line\":\"head\",\"version\":1,\"cluster\":\"orders\"}\n");
        let observer = Line::Observer { at_ms: 5, event: ObserverEvent::Watching };
        assert_eq!(observer.text(), "{\"line\":\"observer\",\"at_ms\":5,\"event\":\"watching\"}\n");
        for line in [event, head, observer] {
            assert_eq!(serde_json::from_str::<Line>(&line.text()).expect("its own"), line);
        }
    }
}
