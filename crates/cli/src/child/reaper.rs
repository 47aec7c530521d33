//! Process 1 of a container inherits the processes that commands leave behind, and must take their
//! exit statuses. It must not take those of its own children, which their owners wait for.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, WaitOptions, getpid, wait, waitpid};
use tokio::signal::unix::{SignalKind, signal};

use super::Process;

/// The children that somebody waits for.
static AWAITED: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

/// Keeps the reaper away from a child, until this is dropped.
pub(crate) struct Awaited(Option<u32>);

/// Starts a child. Every child of this program must start here. `id` returns its process id.
pub(crate) fn spawn<C>(
    start: impl FnOnce() -> io::Result<C>,
    id: impl FnOnce(&C) -> Option<u32>,
) -> io::Result<(C, Awaited)> {
    if !getpid().is_init() {
        return Ok((start()?, Awaited(None)));
    }
    // Locked first, because the child may end at once.
    let mut awaited = awaited();
    let child = start()?;
    let id = id(&child);
    awaited.extend(id);
    Ok((child, Awaited(id)))
}

impl Drop for Awaited {
    fn drop(&mut self) {
        if let Some(id) = self.0 {
            awaited().remove(&id);
            reap();
        }
    }
}

/// Reaps orphans from now on, if this is process 1. Call it within the runtime.
pub(crate) fn start() -> io::Result<()> {
    if getpid().is_init() {
        let mut exits = signal(SignalKind::child())?;
        tokio::spawn(async move {
            reap();
            while exits.recv().await.is_some() {
                reap();
            }
        });
    }
    Ok(())
}

/// Without `/proc`, the orphans wait until no child is awaited.
fn reap() {
    let awaited = awaited();
    if awaited.is_empty() {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
    } else if Process::can_be_read() {
        let orphans = Process::zombies().filter(|it| !awaited.contains(&it.id.cast_unsigned()));
        for orphan in orphans.filter_map(|it| Pid::from_raw(it.id)) {
            // Fails for the child of another process.
            let _ = waitpid(Some(orphan), WaitOptions::NOHANG);
        }
    }
}

fn awaited() -> MutexGuard<'static, BTreeSet<u32>> {
    AWAITED.lock().unwrap_or_else(PoisonError::into_inner)
}
