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
    fn __len__(&self) -> usize {
        self.0.len()
    }

    fn row(&self, name: &str) -> Option<Row> {
        self.0.get(name).map(Row::of)
    }

    fn rows(&self) -> Vec<Row> {
        self.0.iter_shared().map(|member| Row::of(member)).collect()
    }

    fn names(&self) -> Vec<&str> {
        self.0.iter_shared().map(|member| member.name().as_str()).collect()
    }

    /// The members that may differ from another snapshot.
    fn changed_since(&self, earlier: &Members) -> Vec<String> {
        self.0.changed_since(&earlier.0).iter().map(ToString::to_string).collect()
    }

    fn own_name(&self) -> Option<&str> {
        self.0.iter_shared().find(|member| self.0.is_own(member)).map(|own| own.name().as_str())
    }

    /// Whether both share one list, in constant time.
    fn is_same(&self, other: &Members) -> bool {
        self.0.shares_list_with(&other.0)
    }
}

/// The kind, the text, the member, the members, and the other fields as JSON.
#[derive(IntoPyObject)]
pub(crate) struct EventRow(&'static str, String, Option<Row>, Option<Members>, String);

impl EventRow {
    pub(crate) fn of(event: Event) -> EventRow {
        let kind = event.name();
        let text = event.to_string();
        let member = event.member().map(Row::of);
        let (members, details) = match event {
            Event::Snapshot(members) => (Some(members), "{}".to_owned()),
            Event::Gap { missed, members } => (Some(members), format!(r#"{{"missed":{missed}}}"#)),
            event => (None, serde_json::to_string(&event).unwrap_or_else(|_| "{}".to_owned())),
        };
        EventRow(kind, text, member, members.map(Members), details)
    }
}
