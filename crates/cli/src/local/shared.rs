//! A running local cluster, shared between the prompt and the HTTP server.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::{Instant, sleep};

use crate::agent::handlers::error::Refusal;
use crate::local::action::Action;
use crate::local::cluster::Cluster;
use crate::local::network::HostId;

/// Clones share the cluster. One action runs at a time.
#[derive(Clone)]
pub(crate) struct SharedCluster {
    cluster: Arc<Mutex<Cluster>>,
    latest: watch::Sender<LatestAction>,
}

/// What was last done to the cluster, and when.
#[derive(Clone)]
pub(crate) struct LatestAction {
    pub(crate) at: Instant,
    pub(crate) message: String,
}

impl SharedCluster {
    pub(crate) fn new(cluster: Cluster) -> SharedCluster {
        let latest = LatestAction { at: Instant::now(), message: String::new() };
        SharedCluster { cluster: Arc::new(Mutex::new(cluster)), latest: watch::Sender::new(latest) }
    }

    pub(crate) async fn lock(&self) -> MutexGuard<'_, Cluster> {
        self.cluster.lock().await
    }

    /// Changes with every action, whoever asked for it.
    pub(crate) fn actions(&self) -> watch::Receiver<LatestAction> {
        self.latest.subscribe()
    }

    /// Carries out an action, and returns what was done.
    ///
    /// # Errors
    /// The action does not apply, and has then changed nothing. Or a node cannot start.
    pub(crate) async fn perform(&self, action: Action) -> Result<String, Refusal> {
        let shared = self.clone();
        // A separate task, so that the action finishes even if the client disconnects.
        let task = tokio::spawn(async move {
            let mut cluster = shared.lock().await;
            let (at, hosts) = (Instant::now(), action.hosts(&cluster)?);
            let message = action.apply(&mut cluster, &hosts).await?;
            if let Some(duration) = action.duration {
                for host in hosts {
                    let since = cluster.slots()[host].since;
                    tokio::spawn(shared.clone().end_pause(host, since, duration));
                }
            }
            shared.latest.send_replace(LatestAction { at, message: message.clone() });
            Ok(message)
        });
        task.await.map_err(Refusal::unavailable)?
    }

    /// Ends the pause that began at `since`, unless another action has ended it.
    async fn end_pause(self, host: HostId, since: Instant, duration: Duration) {
        sleep(duration).await;
        let mut cluster = self.lock().await;
        if cluster.slots()[host].since == since {
            cluster.resume(host);
        }
    }
}
