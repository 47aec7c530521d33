//! Fast crash detection: a killed process is known to be dead as soon as its kernel has closed its
//! sockets. A *will* is the secret of a process, with which its watchers prove the crash.
//!
//! ```text
//!   watched.rs   gives the secret of this process to three watchers, over a silent stream each
//!   watcher.rs   keeps the wills of others; when a stream ends in order, it probes the ports
//!   proofs.rs    the secrets of the dead, which travel with the claims of their failure
//! ```
//! The verdict is the detector's: `detector/observers/closed_ports.rs`.
//!
//! A watcher probes the ports only if the stream was closed cleanly, and not by a reset or a
//! timeout. Unless the host rejects both UDP and TCP, the member has the full detection time to
//! answer. The feature uses about six file descriptors per node.
//!
//! The watchers gossip the secret as proof, so other nodes need not verify the failure. Programs
//! receive the event `Failed` at once. The log, the web UI, the history and the health level wait
//! for one second. If the process restarts within that time, they show only the restart.
//!
//! # Limits
//! `docs/detection.md` names the main cases that the feature does not cover. These are the details:
//!
//! - Normal detection applies to a session, to a member that joined less than three periods ago,
//!   and if the crash also takes down the watchers.
//! - A watcher does nothing if the port has never answered, or if the watcher has stalled or
//!   suspects a partition (`detector/condition.rs`). So among up to four members, a second crash
//!   within three detection times takes longer to detect.
//! - A rejected UDP probe is ignored if the member has recently been reachable only by TCP.
//! - Where ICMP "port unreachable" is filtered, a crash takes the full detection time. On Windows,
//!   and with the mirrored networking of WSL, closed ports reportedly do not refuse connections.
//! - The kernel closes the sockets only after it has freed the process's memory and written any
//!   core dump.
//! - The UDP probe briefly shares the node's port (`crates/node/src/transport/port_probe.rs`). If
//!   that fails, the node logs a warning, and normal detection applies.
//! - Under gVisor, another program in the sandbox can take the node's datagrams unless the feature
//!   is off.
//! - A process that is wrongly declared dead this way reports the problem `will_used`, and runs
//!   without fast crash detection until it restarts.

mod proofs;
mod watched;
mod watcher;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::Time;
use headcount_wire::Will;

use crate::lifecycle::life_cycle_of;
use crate::shared::context::Context;
use proofs::Proofs;
use watched::WatchedProcess;
pub(crate) use watcher::PortProbe;
use watcher::Watcher;

/// How long a node does without wills after it ran out of file descriptors.
const SUSPENSION: Duration = Duration::from_secs(60);

/// Identifies the stream of a will between the engine and its driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WillId(u64);

/// What the driver must do about a will.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WillStep {
    /// Open a stream to this address, send the will, and keep the stream open. Report its end to
    /// [`Engine::will_stream_ended`](crate::Engine::will_stream_ended).
    Give(WillId, SocketAddr, Will),
    /// Close the stream. If this node gave the will, send one byte first, which takes it back.
    Close(WillId),
    /// Call [`Engine::knock_refused`](crate::Engine::knock_refused) if this address refuses a
    /// datagram and then a stream. This is a port probe.
    Knock(WillId, SocketAddr),
}

/// The steps that wait for the driver.
#[derive(Debug, Default)]
struct Steps {
    waiting: VecDeque<WillStep>,
    last_id: u64,
}

impl Steps {
    fn next_id(&mut self) -> WillId {
        self.last_id += 1;
        WillId(self.last_id)
    }

    fn push(&mut self, step: WillStep) {
        self.waiting.push_back(step);
    }
}

/// The will of this process, and those of others.
#[derive(Debug, Default)]
pub(crate) struct Wills {
    /// `None`: this node neither gives nor takes wills.
    watched: Option<Box<WatchedProcess>>,
    pub(crate) watcher: Watcher,
    pub(crate) proofs: Proofs,
    steps: Steps,
    suspended_until: Time,
}

life_cycle_of!(Wills: watcher, proofs);

impl Wills {
    pub(crate) fn enable(&mut self, will: Will) {
        self.watched.get_or_insert_with(|| Box::new(WatchedProcess::new(will)));
    }

    pub(crate) fn next_step(&mut self) -> Option<WillStep> {
        self.steps.waiting.pop_front()
    }

    /// Opens and closes streams as the member table demands.
    pub(crate) fn follow_members(&mut self, cx: &Context<'_>) {
        let is_active = self.is_active(cx);
        let Some(watched) = &mut self.watched else { return };
        watched.follow_members(cx, is_active, &mut self.steps);
        self.watcher.follow_members(cx, is_active, &mut self.steps);
    }

    pub(crate) fn suspend(&mut self, cx: &Context<'_>) {
        self.suspended_until = cx.now + SUSPENSION;
        self.follow_members(cx);
    }

    /// Takes the will of another member, or declines it.
    pub(crate) fn take(&mut self, cx: &Context<'_>, will: Will) -> Option<WillId> {
        self.is_active(cx).then(|| self.watcher.take(cx, will, &mut self.steps))?
    }

    /// A stream has ended. Returns the port probe that begins with that.
    pub(crate) fn stream_ended(
        &mut self,
        cx: &Context<'_>,
        id: WillId,
        in_order: bool,
    ) -> Option<PortProbe> {
        self.watched.as_mut()?.stream_ended(cx, id);
        let probe = self.watcher.stream_ended(cx, id, in_order);
        self.port_probes_due(cx);
        probe
    }

    pub(crate) fn port_probes_due(&mut self, cx: &Context<'_>) {
        self.watcher.port_probes_due(cx, &mut self.steps);
    }

    /// Another member sent this will as a proof. True if it is that of this process, for the first
    /// time.
    pub(crate) fn exposes_own(&mut self, will: &Will) -> bool {
        self.watched.as_mut().is_some_and(|watched| watched.expose(will))
    }

    /// Whether the secret behind the present instance of this process is known to all.
    pub(crate) fn needs_new_instance(&self, cx: &Context<'_>) -> bool {
        self.watched.as_ref().is_some_and(|watched| watched.needs_new_instance(cx))
    }

    fn is_active(&self, cx: &Context<'_>) -> bool {
        let is_enabled = self.watched.is_some() && cx.now >= self.suspended_until;
        is_enabled && cx.has_observers() && cx.table.is_member()
    }
}
