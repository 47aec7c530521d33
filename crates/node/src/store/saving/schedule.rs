//! Decides when the task touches the maps file, and runs the checks of a withheld copy meanwhile.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use headcount_store::SavedCopy;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use super::Saving;
use super::check::{CHECKS_LATE_AFTER, Verdict, check};
use super::restore::{self, Action};
use super::saver::MapSaver;
use crate::base::task::boxed;
use crate::base::watch;
use crate::diagnosis::{Problem, ProblemKind};
use crate::store::status::Status;

/// The pause after a save is this many times as long as the save, within the bounds. A failed save
/// is followed by the longest pause.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// How often an idle node checks that its file is still there.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// The pause between two checks of a withheld copy is a quarter of their time so far, within these
/// bounds.
const CHECK_PAUSE_MIN: Duration = Duration::from_millis(50);
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Why the task touches the file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Due {
    Save,
    Restore(Action),
    /// Nothing has changed, but somebody may have removed the file.
    Look,
    LastSave,
}

pub(super) struct Schedule<'a> {
    saving: &'a Saving,
    changed: watch::Receiver<bool>,
    next_save: Instant,
    next_look: Instant,
    has_failed: bool,
    /// The running check, if there is one.
    checks: JoinSet<Verdict>,
    /// When the first of the checks began that have followed each other.
    checking_since: Option<Instant>,
    is_unanswered: bool,
    /// The number of the last catch-up during which a check has ended.
    checked_catch_up: Option<u64>,
}

impl<'a> Schedule<'a> {
    pub(super) fn new(saving: &'a Saving) -> Schedule<'a> {
        let now = Instant::now();
        Schedule {
            saving,
            changed: saving.store.changed.subscribe(),
            next_save: now,
            next_look: now + LOOK_INTERVAL,
            has_failed: false,
            checks: JoinSet::new(),
            checking_since: None,
            is_unanswered: false,
            checked_catch_up: None,
        }
    }

    pub(super) async fn wait(&mut self, saver: &MapSaver) -> Due {
        loop {
            // The store's task ends after the driver, and is the last to change the maps.
            if *self.changed.borrow_and_update() {
                return Due::LastSave;
            }
            let status = self.saving.sync.status();
            let now = Instant::now();
            let decision_at = restore::next_deadline(&self.saving.store);
            // A verdict holds even if its peer has gone since.
            if let Some(due) =
                self.checks.try_join_next().and_then(|it| self.end_check(it, &status))
            {
                return due;
            }
            if !self.can_check(&status) {
                self.checks = JoinSet::new();
                (self.checking_since, self.is_unanswered) = (None, false);
            }
            self.start_check(&status);
            if let Some(due) = self.due(saver, &status, now) {
                return due;
            }

            let is_restoring = saver.is_held_back() || !status.is_released();
            let is_paused = now < self.next_save;
            let times = [
                is_paused.then_some(self.next_save),
                decision_at.filter(|_| is_restoring),
                (saver.watches_files() && !is_paused).then_some(self.next_look),
            ];
            let next = times.into_iter().flatten().min();
            let changed = async {
                // The timer comes soon enough for the changes.
                match is_paused {
                    true => drop(self.changed.wait_for(|is_closed| *is_closed).await),
                    false => drop(self.changed.changed().await),
                }
            };
            let follows_status = status.is_running && (is_restoring || saver.lacks_time());
            tokio::select! {
                biased;
                Some(verdict) = self.checks.join_next() => {
                    if let Some(due) = self.end_check(verdict, &status) {
                        return due;
                    }
                }
                () = self.saving.wake.notified() => {}
                () = changed => {}
                _ = self.saving.sync.wait_until(|it| *it != status), if follows_status => {}
                () = sleep_until(next.unwrap_or(now)), if next.is_some() => {}
            }
        }
    }

    /// Starts a check as soon as one is due. Call it during a save, which may last for the whole
    /// catch-up. Never returns.
    pub(super) async fn check_meanwhile(&mut self) -> Infallible {
        if self.saving.store.saved_copy() != SavedCopy::Released {
            let status = self.saving.sync.wait_until(|it| self.can_check(it)).await;
            self.start_check(&status);
        }
        std::future::pending().await
    }

    fn can_check(&self, status: &Status) -> bool {
        status.is_running
            && restore::can_check(status, self.checked_catch_up == Some(status.catch_ups))
    }

    fn start_check(&mut self, status: &Status) {
        if self.can_check(status) && self.checks.is_empty() {
            let lasted = self.checking_since.map(|since| since.elapsed());
            self.checking_since.get_or_insert_with(Instant::now);
            let (store, sync) = (Arc::clone(&self.saving.store), Arc::clone(&self.saving.sync));
            self.checks.spawn(boxed(async move {
                if let Some(lasted) = lasted {
                    sleep((lasted / 4).clamp(CHECK_PAUSE_MIN, CHECK_PAUSE_MAX)).await;
                }
                check(store, sync, lasted.unwrap_or_default()).await
            }));
        }
    }

    fn end_check(&mut self, verdict: Result<Verdict, JoinError>, status: &Status) -> Option<Due> {
        match verdict {
            Ok(Verdict::Outdated(ids)) => Some(Due::Restore(Action::Release(ids))),
            Ok(Verdict::OutdatedSoFar(ids)) => {
                (self.checked_catch_up, self.checking_since) = (Some(status.catch_ups), None);
                (!ids.is_empty()).then_some(Due::Restore(Action::Drop(ids)))
            }
            verdict => {
                self.is_unanswered = !matches!(verdict, Ok(Verdict::TooEarly));
                None
            }
        }
    }

    fn due(&self, saver: &MapSaver, status: &Status, now: Instant) -> Option<Due> {
        let (saving, store) = (self.saving, &self.saving.store);
        let unchecked =
            || restore::decide_unchecked(store, status, saver.had_peers, self.is_unanswered);
        let action = saver.decision(saving).or_else(unchecked);
        if let Some(action) = action.filter(|_| status.is_running) {
            return Some(Due::Restore(action));
        }
        if saving.is_awaited() {
            return Some(Due::Save);
        }
        if now < self.next_save {
            return None;
        }
        if self.has_failed || saver.has_work(saving) || saver.is_outdated(saving) {
            return Some(Due::Save);
        }
        (saver.watches_files() && now >= self.next_look).then_some(Due::Look)
    }

    pub(super) fn pause(&mut self, has_saved: bool, began: Instant, has_failed: bool) {
        self.has_failed = has_failed;
        let now = Instant::now();
        self.next_look = now + LOOK_INTERVAL;
        if has_failed {
            self.next_save = now + PAUSE_MAX;
        } else if has_saved {
            self.next_save = now + ((now - began) * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        }
    }

    /// The problem of a copy that no live peer checks.
    pub(super) fn problem(&self) -> Option<Problem> {
        let is_late = self.checking_since.is_some_and(|since| since.elapsed() >= CHECKS_LATE_AFTER);
        (is_late && self.is_unanswered && !self.saving.sync.status().is_released()).then(|| {
            let message = "no peer has checked its saved maps, so it sends none of their entries";
            ProblemKind::KeysDiffer.public(message, "check that it reaches its peers over TCP")
        })
    }
}
