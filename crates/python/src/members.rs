//! Members and events as tuples, from which Python makes its classes.

use headcount::member::Tags;
use headcount::{Event, Member};
use pyo3::prelude::*;

/// The fields of `headcount.Member`, in their order.
#[derive(IntoPyObject)]
pub(crate) struct Row(
    String,
    String,
    &'static str,
    &'static str,
    Tags,
    String,
    u64,
    bool,
    bool,
    bool,
);

impl Row {
    pub(crate) fn of(member: &Member) -> Row {
        Row(
            member.name().to_string(),
            member.address().to_string(),
            member.status().as_str(),
            member.serving().as_str(),
            member.tags().clone(),
            member.zone().to_owned(),
            member.life().generation,
            member.is_recovering(),
            member.is_unreachable(),
            member.is_proven_dead(),
        )
    }
}

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Members(pub(crate) headcount::Members);

#[pymethods]
impl Members {
    fn rows(&self) -> Vec<Row> {
        self.0.iter().map(Row::of).collect()
    }

    fn own_name(&self) -> Option<&str> {
        self.0.iter().find(|member| self.0.is_own(member)).map(|own| own.name().as_str())
    }

    /// Whether both share one list, in constant time.
    fn is_same(&self, other: &Members) -> bool {
        let list = |members: &Members| members.0.iter().next().map(std::ptr::from_ref);
        list(self) == list(other)
    }
}

/// The kind, the text, the member, the members, and the other fields as JSON.
#[derive(IntoPyObject)]
pub(crate) struct EventRow(&'static str, String, Option<Row>, Option<Members>, String);

impl EventRow {
    pub(crate) fn of(event: Event) -> EventRow {
        let (kind, text, member) = (event.name(), event.to_string(), event.member().map(Row::of));
        let (members, details) = match event {
            Event::Snapshot(members) => (Some(members), "{}".to_owned()),
            Event::Gap { missed, members } => (Some(members), format!(r#"{{"missed":{missed}}}"#)),
            event => (None, serde_json::to_string(&event).unwrap_or_else(|_| "{}".to_owned())),
        };
        EventRow(kind, text, member, members.map(Members), details)
    }
}
