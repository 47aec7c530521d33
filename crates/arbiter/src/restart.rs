//! Restarts openraft after its disk has failed.

use std::io;
use std::sync::{PoisonError, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::dialer::Dialer;
use crate::members::maintain;
use crate::network::Network;
use crate::problem::VoterProblem;
use crate::running::Running;
use crate::shared::SharedState;
use crate::voter_file::reopen;

/// The bounds of the exponential backoff between two attempts to start a stopped voter.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// After openraft has run this long, the next pause is the shortest.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// Runs [`maintain`] until the voter is dropped, or openraft fails for another reason than its disk.
pub(crate) async fn supervise<N: Network>(weak: Weak<SharedState<N>>, absences: watch::Sender<()>) {
    let mut pause = PAUSE_MIN;
    loop {
        let started = Instant::now();
        let Some(problem) = maintain(&weak, &absences).await else { return };
        let is_final = matches!(problem, VoterProblem::Crashed(_));
        weak.upgrade().inspect(|voter| voter.problem.set(Some(problem)));
        if is_final {
            return;
        }
        if started.elapsed() >= STABLE_AFTER {
            pause = PAUSE_MIN;
        }
        loop {
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
            let Some(voter) = weak.upgrade() else { return };
            match voter.restart_after_failure().await {
                Ok(()) => break,
                Err(error) => voter.problem.set(Some(VoterProblem::Stopped(error.to_string()))),
            }
        }
        tracing::info!("this voter can write to its disk again, and has restarted");
    }
}

impl<N: Network> SharedState<N> {
    async fn restart_after_failure(&self) -> io::Result<()> {
        let (disk, id) = (self.disk.clone(), self.id);
        spawn_blocking(move || reopen(&disk, id)).await.map_err(io::Error::other)??;

        // Fails only if openraft has panicked.
        let _ = self.running().raft.shutdown().await;
        let dialer = Dialer::new(self.peers.clone(), self.contact.clone(), self.known_logs.clone());
        let running =
            Running::start(self.id, self.disk.clone(), dialer, self.voters.heartbeat).await?;
        *self.running.write().unwrap_or_else(PoisonError::into_inner) = running;
        Ok(())
    }
}
