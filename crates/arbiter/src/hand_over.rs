//! How the Raft leader gives up its role before it stops.
//!
//! openraft 0.9 has no leadership transfer, and a follower refuses its vote while it hears from a
//! leader. So a successor can win at once only if it and the leader are a majority.

use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::message::{Request, VoterRequest};
use crate::network::Network;
use crate::shared::SharedState;

/// The most voters of which two are a majority.
const TRANSFER_VOTERS_MAX: usize = 3;

/// Heartbeats after which a transfer is abandoned, without the time for distance and slow disks.
const TRANSFER_HEARTBEATS: u32 = 20;

impl<N: Network> SharedState<N> {
    /// Transfers the leadership if that can succeed. Otherwise this voter keeps deciding requests.
    pub(crate) async fn hand_over(&self) {
        if !self.is_raft_leader() {
            return;
        }
        tracing::info!("this voter is about to stop as the Raft leader");
        // This process may be slow to stop. From now on, only the requests that it still decides
        // postpone the election.
        self.running().raft.runtime_config().heartbeat(false);
        if self.voters.names.len() > TRANSFER_VOTERS_MAX || self.answering_followers().is_empty() {
            return;
        }
        // After a timeout, an ordinary election follows.
        let limit = self.voters.heartbeat * TRANSFER_HEARTBEATS + self.latency.call_delay() * 2;
        let deadline = Instant::now() + limit;
        // Waits for requests in flight. An entry appended after the successor is chosen would cost
        // it the election.
        match timeout_at(deadline, self.is_stopping.write()).await {
            Ok(mut is_stopping) => *is_stopping = true,
            Err(_) => return,
        }
        let _ = timeout_at(deadline, self.transfer()).await;
        *self.is_stopping.write().await = false;
    }

    /// Asks an up-to-date voter to start an election, until another voter leads.
    async fn transfer(&self) {
        let heartbeat = self.voters.heartbeat;
        let limit = heartbeat * 2 + self.latency.call_delay();
        while self.leader().is_none_or(|(id, _)| id == self.id) {
            let last = self.running().raft.metrics().borrow().last_log_index;
            // A voter that lags could depose this leader and then fail to win.
            let successor = self.answering_followers().into_iter().find(|it| it.matched == last);
            if let Some(successor) = successor {
                let request = Request::Voter(successor.id, VoterRequest::Lead);
                // A failure marks the voter as silent, so the next attempt asks another one.
                if self.peers.call(&successor.name, &request, limit).await.is_ok() {
                    // Another request would replace the election that has just begun.
                    let _ = timeout(limit, self.leader_change(self.id)).await;
                }
            }
            sleep(heartbeat / 2).await;
        }
    }
}
