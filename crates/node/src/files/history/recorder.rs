use std::time::Duration;

use headcount_analytics::{Presence, What};
use headcount_state::{Instance, MemberId, Name, Status};
use headcount_swim::{Event, Member, Members};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::line::{Line, ObserverEvent};
use super::writer::Writer;
use super::{OpenedHistory, SharedHistory};
use crate::diagnosis::ProblemReporter;
use crate::published::events::Events;
use crate::published::restarts::Restarts;

/// The recorder wakes at this interval even without events.
const WAKE_INTERVAL: Duration = Duration::from_secs(10);

/// After a pause longer than this, the recorder marks the time as not observed. The host was
/// suspended, the process was stopped, or the clock was set forward.
const PAUSE_MAX_MS: u64 = 30_000;

/// Interval between entries that say the observer is still watching, in milliseconds.
const WATCHING_INTERVAL_MS: u64 = 60_000;

/// The recorder task.
#[derive(Debug)]
pub(crate) struct Recorder {
    shared: SharedHistory,
    own: MemberId,
    writer: Option<Writer>,
    /// Keeps the problem of an unrelated file listed, for which there is no writer.
    _reporter: Option<ProblemReporter>,
    restarts: Restarts,
    last_wake_ms: u64,
    last_watching_ms: u64,
}

impl Recorder {
    /// Creates the recorder of member `own`. It does not record `own` itself, because a node cannot
    /// observe its own failures. It takes the file out of `opened`.
    pub(crate) fn new(
        opened: &mut OpenedHistory,
        own: MemberId,
        reporter: ProblemReporter,
    ) -> Recorder {
        let shared = opened.shared.clone();
        let file = opened.file.take();
        let now = shared.with(|_, timeline| timeline.now());
        reporter.set(opened.problem.take());
        let (writer, reporter) = match file {
            Some(file) => (Some(Writer::new(file, reporter)), None),
            None => (None, Some(reporter)),
        };
        let mut recorder = Recorder {
            shared,
            own,
            writer,
            _reporter: reporter,
            restarts: Restarts::default(),
            last_wake_ms: now,
            last_watching_ms: now,
        };
        for (at_ms, event) in opened.observer_events.drain(..) {
            recorder.write(&Line::Observer { at_ms, event });
        }
        recorder
    }

    /// Runs until the node has stopped.
    pub(crate) async fn run(mut self, mut events: Events) {
        let mut wakes = interval(WAKE_INTERVAL);
        wakes.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let due = self.restarts.due();
            tokio::select! {
                event = events.next() => match event {
                    Some(event) => self.receive(event),
                    None => break,
                },
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    self.record_held_failure();
                }
                _ = wakes.tick() => {
                    self.check_clock();
                }
                () = written(&mut self.writer) => {}
            }
            self.start_write();
        }
        while self.record_held_failure() {}
        let now = self.check_clock();
        self.record_observer(now, ObserverEvent::Stopped);
        if let Some(writer) = self.writer.take() {
            writer.finish(&self.shared).await;
        }
    }

    fn receive(&mut self, event: Event) {
        // A restart may be among the events that were missed.
        while matches!(event, Event::Gap { .. }) && self.record_held_failure() {}
        let now = self.check_clock();
        self.restarts.filter(Instant::now(), event).for_each(|event| self.handle(now, &event));
    }

    /// Records the failure that has waited longest for a restart. False if none waits.
    fn record_held_failure(&mut self) -> bool {
        let Some(failure) = self.restarts.pop() else { return false };
        let now = self.check_clock();
        self.handle(now, &failure);
        true
    }

    /// Returns the current time. Records a gap if the process was paused.
    fn check_clock(&mut self) -> u64 {
        let now = self.shared.with(|_, timeline| timeline.now());
        if now - self.last_wake_ms > PAUSE_MAX_MS {
            let paused_s = (now - self.last_wake_ms) / 1_000;
            // Not a `Problem`: the pause is over.
            tracing::event!(
                tracing::Level::WARN,
                paused_s,
                "this process was paused; the history has a gap for that time"
            );
            self.record_observer(self.last_wake_ms, ObserverEvent::Isolated);
            self.record_observer(now, ObserverEvent::Reconnected);
        }
        self.last_wake_ms = now;
        if now - self.last_watching_ms >= WATCHING_INTERVAL_MS {
            self.last_watching_ms = now;
            self.record_observer(now, ObserverEvent::Watching);
            if let Some(writer) = self.writer.as_mut() {
                writer.sync();
            }
        }
        now
    }

    fn handle(&mut self, now: u64, event: &Event) {
        match event {
            Event::Snapshot(members) | Event::Gap { members, .. } => self.reconcile(now, members),
            Event::Isolated => self.record_observer(now, ObserverEvent::Isolated),
            Event::Reconnected => self.record_observer(now, ObserverEvent::Reconnected),
            Event::Forgotten(id) => {
                let member =
                    self.shared.with(|history, _| Some(history.member(*id)?.name().clone()));
                if let Some(name) = member {
                    self.record(now, &name, None, What::Forgotten);
                }
            }
            event => {
                let Some((member, kind)) = event.member().zip(event_kind(event)) else { return };
                self.keep_evidence(now, member, kind);
                self.record(now, member.name(), Some(member.life().instance), kind);
            }
        }
    }

    /// Records the changes that explain the difference between the history and `members`.
    fn reconcile(&mut self, now: u64, members: &Members) {
        let shown = |member: &Member| match member.status() {
            status if status.is_live() => Presence::Up,
            Status::Left | Status::Evicted => Presence::Left,
            _ => Presence::Down,
        };
        let others = members.iter().filter(|member| member.id() != self.own);
        let shown = others.map(|m| (m.name(), Some(m.life().instance), shown(m)));
        let missed = self.shared.with(|history, _| history.missed(shown));
        for (name, instance, kind) in missed {
            if let Some(member) = members.get(name.as_str()) {
                self.keep_evidence(now, member, kind);
            }
            self.record(now, &name, instance, kind);
        }
    }

    fn keep_evidence(&self, now: u64, member: &Member, kind: What) {
        if let Some(evidence) = member.evidence().filter(|_| kind == What::Failed) {
            self.shared.add_failure(now, member.name().clone(), *evidence);
        }
    }

    fn record(&mut self, now: u64, name: &Name, instance: Option<Instance>, kind: What) {
        if name.id() == self.own {
            return;
        }
        self.shared.with(|history, _| history.record(now, name.id(), name, instance, kind));
        self.write(&Line::event(now, name, instance, kind));
    }

    fn record_observer(&mut self, at_ms: u64, event: ObserverEvent) {
        self.shared.with(|history, _| event.apply(at_ms, history));
        self.write(&Line::Observer { at_ms, event });
    }

    fn write(&mut self, line: &Line) {
        if let Some(writer) = self.writer.as_mut() {
            writer.push_line(&line.text());
        }
    }

    fn start_write(&mut self) {
        if let Some(writer) = self.writer.as_mut() {
            writer.start_write(&self.shared);
        }
    }
}

async fn written(writer: &mut Option<Writer>) {
    match writer {
        Some(writer) => writer.written().await,
        None => std::future::pending().await,
    }
}

/// The history's kind of an event; `None` for events that are not recorded.
fn event_kind(event: &Event) -> Option<What> {
    match event {
        Event::Joined(_) => Some(What::Joined),
        Event::Suspected(_) => Some(What::Suspected),
        Event::Refuted(_) => Some(What::Refuted),
        Event::Failed(_) => Some(What::Failed),
        Event::Recovered(_) => Some(What::Recovered),
        Event::Restarted(_) => Some(What::Restarted),
        Event::Left(_) => Some(What::Left),
        _ => None,
    }
}
