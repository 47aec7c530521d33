//! Whether a node has the member list of the cluster that it has met.
//!
//! The first datagram to a restarted process names only its sender. A node that took this for its
//! cluster would take the sharded keys of all other members. A host that has started at the same time
//! may know as little, so the first older host begins the wait again.

use std::time::Duration;

use headcount_state::{Life, Time};
use headcount_swim::{Engine, Member};

/// Hosts that start within this time form a new cluster.
const NEW_CLUSTER_MS: u64 = 5_000;

/// Whether a process started before the hosts with which this one may form a new cluster. A generation
/// begins as the start time of the process, in Unix milliseconds.
pub(crate) fn is_older(other: Life, own: Life) -> bool {
    other.generation.saturating_add(NEW_CLUSTER_MS) < own.generation
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    NotBegun,
    Awaited {
        since: Time,
    },
    /// Also after the timeout.
    Arrived,
}

#[derive(Debug, Default)]
pub(super) struct FirstTable {
    phase: Phase,
    has_met_older_host: bool,
}

impl FirstTable {
    /// Begins the wait again if this member is the first older host.
    pub(super) fn meet(&mut self, member: &Member, engine: &Engine) {
        if !self.has_met_older_host
            && member.is_live()
            && !member.is_session()
            && is_older(member.life(), engine.table().own_life())
        {
            (self.has_met_older_host, self.phase) = (true, Phase::NotBegun);
        }
    }

    /// A seed has sent its table.
    pub(super) fn end_wait(&mut self) {
        self.phase = Phase::Arrived;
    }

    /// Returns true if the wait begins.
    pub(super) fn follow(&mut self, now: Time, engine: &Engine, timeout: Duration) -> bool {
        let since = match self.phase {
            Phase::Arrived => return false,
            Phase::Awaited { since } => since,
            Phase::NotBegun => now,
        };
        let was_awaited = self.is_awaited();
        self.phase = if !engine.is_other_host_live() {
            Phase::NotBegun
        } else if has_table(engine) || now.since(since) >= timeout {
            Phase::Arrived
        } else {
            Phase::Awaited { since }
        };
        self.is_awaited() && !was_awaited
    }

    pub(super) fn is_awaited(&self) -> bool {
        matches!(self.phase, Phase::Awaited { .. })
    }
}

/// Whether a host has this node's view. It must be an older host, if one is live.
fn has_table(engine: &Engine) -> bool {
    let own = engine.table().own_life();
    let hosts = engine.other_hosts_with_agreement();
    // The maximum prefers an older host, and among equals one that agrees.
    hosts
        .map(|(life, agrees)| (is_older(life, own), agrees))
        .max()
        .is_some_and(|(_, agrees)| agrees)
}
