//! A new guard waits for the lock of an earlier guard, and kills that guard if it has stalled.
//!
//! The guard of a dead `headcount lead` normally demotes the service and exits. If it stalls
//! instead, nothing else would demote or fence the service. The kernel says which processes hold
//! the lock, so the guard may be of any release.

use std::path::Path;
use std::time::{Duration, SystemTime};

use headcount_failover::{OrphanWatch, Written};
use headcount_lead::time_since_boot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::channel::Channel;
use super::lock::{Lock, read};
use super::say;
use super::seats::Seats;
use crate::child::Process;
use crate::failure::Failure;

/// How often the guard checks whether the previous guard has exited.
const LOCK_INTERVAL: Duration = Duration::from_millis(20);

/// The subcommands that hold the lock, in the order in which they are killed. A hook normally ends
/// with its guard.
const HOLDERS: [&str; 2] = ["lead-guard", "lead-hook"];

const PRIMARY_WARNING: &str = "an earlier watchdog has stalled and cannot be ended, so TWO PRIMARIES are possible; stop \
                               this service, and kill the old `headcount lead-guard`";

/// Without a record, the service is a follower, or the rightful primary of a paused group.
const WARNING: &str = "an earlier watchdog has stalled and cannot be ended, so no hook runs here; kill the old \
                       `headcount lead-guard`";

/// What changes for as long as a guard runs.
#[derive(Clone, Copy, PartialEq)]
struct Progress {
    written: Option<Written>,
    /// A guard without a record still truncates the file in each of its steps.
    modified: Option<SystemTime>,
}

impl Progress {
    fn of(path: &Path) -> Progress {
        Progress {
            written: read(path),
            modified: path.metadata().and_then(|file| file.modified()).ok(),
        }
    }
}

pub(super) struct Takeover<'a> {
    pub(super) path: &'a Path,
    pub(super) channel: &'a Channel,
    pub(super) group: &'a str,
    pub(super) seats: &'a Seats,
    pub(super) watch: OrphanWatch,
    /// An order to stop is not read before this time has passed.
    pub(super) least_wait: Duration,
}

impl Takeover<'_> {
    /// Waits for the earlier guard, and for its commands. `None` if `stop` completes meanwhile.
    ///
    /// # Errors
    /// The lock cannot be used, or the program must stop while a stalled guard keeps the lock.
    pub(super) async fn lock(
        self,
        stop: impl Future<Output = String>,
    ) -> Result<Option<Lock>, Failure> {
        let Takeover { path, channel, group, seats, mut watch, least_wait } = self;
        let mut stop = std::pin::pin!(stop);
        let may_stop_at = time_since_boot() + least_wait;
        let mut holders = HOLDERS.into_iter();
        let mut warner = JoinSet::new();
        let mut is_announced = false;
        let mut last_seen = None;

        loop {
            if let Some(lock) =
                Lock::take(path).map_err(|error| Failure::input(path.display(), error))?
            {
                // Another waiting guard must not take this one for the stalled guard.
                lock.touch();
                // If the earlier guard has finished its demotion, a stop that has waited for it
                // needs no second one.
                let is_done = is_announced
                    && least_wait.is_zero()
                    && holders.len() == HOLDERS.len()
                    && read(path).is_none();
                let has_stopped = is_done && timeout(LOCK_INTERVAL, &mut stop).await.is_ok();
                return Ok((!has_stopped).then_some(lock));
            }
            if !std::mem::replace(&mut is_announced, true) {
                say(group, "waits for the watchdog of an earlier `headcount lead`");
            }

            let seen = Progress::of(path);
            let written = channel.latest(path);
            let is_running = last_seen.replace(seen).is_some_and(|last| last != seen);
            if is_running {
                watch.note_progress();
                // The guard runs again, or another waiting guard has taken over.
                (holders, warner) = (HOLDERS.into_iter(), JoinSet::new());
            }

            if watch.is_overdue(time_since_boot(), written) {
                match holders.next() {
                    Some(subcommand) => kill_holders(path, group, subcommand, seen),
                    None if warner.is_empty() => {
                        let warning = if written.is_some() { PRIMARY_WARNING } else { WARNING };
                        say(group, warning);
                        warner.spawn(seats.clone().keep_warning(warning));
                    }
                    None => {}
                }
            }

            // A stop must not leave a primary to a guard that may have stalled.
            let is_undecided = written.is_some() && !is_running && warner.is_empty();
            tokio::select! {
                () = sleep(LOCK_INTERVAL) => {}
                _ = &mut stop, if !is_undecided && time_since_boot() >= may_stop_at => {
                    return if warner.is_empty() { Ok(None) } else { Err(Failure::Reported) };
                }
            }
        }
    }
}

/// Searches in a thread of its own, because a process that hangs in the kernel can block the
/// reading of its files in `/proc`.
fn kill_holders(path: &Path, group: &str, subcommand: &'static str, seen: Progress) {
    let path = path.to_owned();
    let group = group.to_owned();
    // Without a thread, the lock stays taken, which the warning reports.
    let _ = std::thread::Builder::new().spawn(move || {
        // Another waiting guard may have taken the lock during the search.
        let stalled =
            Process::lock_holders(&path, subcommand).filter(|_| Progress::of(&path) == seen);
        for process in stalled.filter(Process::kill) {
            say(&group, &format!("has killed the stalled `{subcommand}`, process {process}"));
        }
    });
}
