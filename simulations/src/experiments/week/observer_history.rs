//! The history that one node records.

use std::collections::BTreeMap;

use headcount_analytics::{History, HistoryReport, What};
use headcount_state::{MemberId, Name, Time};

use crate::ground_truth::Process;
use crate::record::{EventKind, ObservedEvent};
use crate::simulation::node::EPOCH_MS;

/// The history that one node records from its events.
#[derive(Debug, Default)]
pub(crate) struct ObserverHistory {
    observer: usize,
    names: BTreeMap<MemberId, Name>,
    history: History,
}

impl ObserverHistory {
    /// The history of node `observer`, which knows these processes from the start.
    pub(crate) fn new(observer: usize, known: &[Process]) -> ObserverHistory {
        let mut observer_history = ObserverHistory { observer, ..ObserverHistory::default() };
        observer_history.history.started(EPOCH_MS);
        for Process { node, instance, .. } in known.iter().filter(|one| one.node != observer) {
            let Ok(name) = Name::new(&format!("n{node}")) else { continue };
            let id = name.id();
            let joined = What::Joined;
            observer_history.history.record(EPOCH_MS, id, &name, Some(*instance), joined);
            observer_history.names.insert(id, name);
        }
        observer_history
    }

    /// Adds an event, if it is one of the observer.
    pub(crate) fn observe(&mut self, event: &ObservedEvent) {
        if event.observer != self.observer {
            return;
        }
        let at_ms = EPOCH_MS + event.at.as_millis();
        match event.kind {
            EventKind::Isolated => return self.history.isolated(at_ms),
            EventKind::Reconnected => return self.history.reconnected(at_ms),
            _ => {}
        }
        let Some((what, id)) = what(event.kind).zip(event.subject) else { return };
        let instance = event.life.map(|life| life.instance);
        if let Some(name) = self.names.get(&id) {
            self.history.record(at_ms, id, name, instance, what);
        }
    }

    pub(crate) fn report(&self, now: Time) -> HistoryReport {
        self.history.report(EPOCH_MS + now.as_millis())
    }
}

fn what(kind: EventKind) -> Option<What> {
    match kind {
        EventKind::Joined => Some(What::Joined),
        EventKind::Suspected => Some(What::Suspected),
        EventKind::Refuted => Some(What::Refuted),
        EventKind::Failed => Some(What::Failed),
        EventKind::Recovered => Some(What::Recovered),
        EventKind::Restarted => Some(What::Restarted),
        EventKind::Left => Some(What::Left),
        EventKind::Forgotten => Some(What::Forgotten),
        _ => None,
    }
}
