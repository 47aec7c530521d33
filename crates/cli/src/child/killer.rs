//! Kills a command. Hooks, handlers and the commands of `watch` and `--seed-command` all end here.

use std::sync::{Arc, Mutex, PoisonError};

use rustix::process::{Pid, Signal, kill_process_group};

use super::{Descendants, Survivors};

/// Kills one run of a command, once. Clones refer to the same run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Killer(Arc<Mutex<Targets>>);

#[derive(Debug, Default)]
struct Targets {
    group: Option<Pid>,
    /// `None` without `/proc`.
    descendants: Option<Descendants>,
}

impl Killer {
    pub(crate) fn new(group: Option<Pid>, descendants: Option<Descendants>) -> Killer {
        Killer(Arc::new(Mutex::new(Targets { group, descendants })))
    }

    /// Leaves the processes of this run alone from now on.
    pub(crate) fn disarm(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Targets::default();
    }

    /// Kills the process group and the [`Descendants`], or waits for a clone that does. Do not call
    /// it long after the exit of the command, which frees the id of the group.
    pub(crate) fn kill(&self) -> Survivors {
        let mut targets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // The search comes first, because it follows the links between parents and children.
        let survivors = targets.descendants.take().map(Descendants::kill).unwrap_or_default();
        if let Some(group) = targets.group.take() {
            // Fails only if all have exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
        survivors
    }
}
