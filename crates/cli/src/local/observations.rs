//! A log of membership events, as each node reported them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headcount::member::Life;
use headcount::{Event, Events, Status};
use tokio::time::Instant;

/// The kind of a membership event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Change {
    Suspected,
    Refuted,
    Failed,
    Recovered,
    Restarted,
    Left,
}

/// One event, as one node reported it.
#[derive(Clone, Debug)]
pub(crate) struct Observation {
    pub(crate) at: Instant,
    pub(crate) observer: String,
    pub(crate) change: Change,
    pub(crate) member: String,
    pub(crate) life: Life,
    /// The event as a sentence, with its cause.
    text: String,
}

impl Observation {
    /// A line of output, with the time since `origin`.
    pub(crate) fn line(&self, origin: Instant) -> String {
        let at = self.at.duration_since(origin).as_secs_f64();
        format!("  {at:7.3} s  {}: {}", self.observer, self.text)
    }

    fn matches(&self, change: Change, member: &str, life: Life) -> bool {
        self.change == change && self.member == member && self.life == life
    }
}

/// The events of all nodes, oldest first. Clones share the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observations(Arc<Mutex<Vec<Observation>>>);

impl Observations {
    /// Records the events of one node until it stops.
    pub(crate) async fn record(self, observer: String, mut events: Events) {
        while let Some(event) = events.next().await {
            match &event {
                Event::Snapshot(members) | Event::Gap { members, .. } => {
                    for member in members {
                        match member.status() {
                            Status::Suspect => {
                                self.add(&observer, &Event::Suspected(member.clone()))
                            }
                            Status::Failed => self.add(&observer, &Event::Failed(member.clone())),
                            Status::Left => self.add(&observer, &Event::Left(member.clone())),
                            _ => {}
                        }
                    }
                }
                event => self.add(&observer, event),
            }
        }
    }

    fn add(&self, observer: &str, event: &Event) {
        let (change, member) = match event {
            Event::Suspected(member) => (Change::Suspected, member),
            Event::Refuted(member) => (Change::Refuted, member),
            Event::Failed(member) => (Change::Failed, member),
            Event::Recovered(member) => (Change::Recovered, member),
            Event::Restarted(member) => (Change::Restarted, member),
            Event::Left(member) => (Change::Left, member),
            _ => return,
        };
        self.list().push(Observation {
            at: Instant::now(),
            observer: observer.to_owned(),
            change,
            member: member.name().to_string(),
            life: member.life(),
            text: event.to_string(),
        });
    }

    /// When the first node reported this change of `member`.
    pub(crate) fn first(&self, change: Change, member: &str, life: Life) -> Option<Instant> {
        self.list().iter().find(|o| o.matches(change, member, life)).map(|o| o.at)
    }

    /// When the last of the `observers` reported this change of `member`, if all did.
    pub(crate) fn by_all(
        &self,
        observers: &BTreeSet<String>,
        change: Change,
        member: &str,
        life: Life,
    ) -> Option<Instant> {
        let mut missing: BTreeSet<&str> = observers.iter().map(String::as_str).collect();
        self.list().iter().filter(|o| o.matches(change, member, life)).find_map(|o| {
            missing.remove(o.observer.as_str());
            missing.is_empty().then_some(o.at)
        })
    }

    /// Number of false failures: reports that a node failed although it is not in `killed`.
    pub(crate) fn false_failures(&self, killed: &[Life]) -> usize {
        let list = self.list();
        let failures =
            list.iter().filter(|o| o.change == Change::Failed && !killed.contains(&o.life));
        failures.map(|o| (&o.observer, o.life)).collect::<BTreeSet<_>>().len()
    }

    /// The events after the first `skip`.
    pub(crate) fn after(&self, skip: usize) -> Vec<Observation> {
        self.list().iter().skip(skip).cloned().collect()
    }

    /// Empties the log, and returns its events.
    pub(crate) fn take(&self) -> Vec<Observation> {
        std::mem::take(&mut self.list())
    }

    fn list(&self) -> MutexGuard<'_, Vec<Observation>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
