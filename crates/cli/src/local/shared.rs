//! A running local cluster, shared between the prompt and the HTTP server.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::{Instant, sleep};

use crate::agent::handlers::error::Refusal;
use crate::local::action::{Action, find_range, invalid};
use crate::local::cluster::{Cluster, NAMES_WIDTH};
use crate::local::impairment::LinkChange;
use crate::local::network::HostId;
use crate::show::names::ranges;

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
            let at = Instant::now();
            let hosts = action.hosts(&cluster)?;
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

    /// Changes the links of the named nodes, and returns what was done.
    ///
    /// # Errors
    /// A node is unknown. Nothing has changed then.
    pub(crate) async fn change_links(
        &self,
        nodes: &[String],
        change: LinkChange,
    ) -> Result<String, Refusal> {
        let cluster = self.lock().await;
        let mut hosts = BTreeSet::new();
        for name in nodes {
            hosts.extend(find_range(&cluster, name)?);
        }
        hosts.iter().for_each(|host| cluster.network().change_link(*host, change));
        let names = ranges(hosts.iter().map(|host| &*cluster.slots()[*host].name), NAMES_WIDTH);
        let message = change.message(&names);
        self.latest.send_replace(LatestAction { at: Instant::now(), message: message.clone() });
        Ok(message)
    }

    /// Cuts all links between two nodes or ranges, and returns what was done.
    ///
    /// # Errors
    /// A node is unknown, or is named twice. Nothing has changed then.
    pub(crate) async fn cut(&self, one: &str, other: &str) -> Result<String, Refusal> {
        let cluster = self.lock().await;
        let (one, other) = (find_range(&cluster, one)?, find_range(&cluster, other)?);
        let name = |host: HostId| cluster.slots()[host].name.as_str();
        if let Some(host) = one.clone().find(|host| other.contains(host)) {
            let message = format!("{} is at both ends of the cut", name(host));
            return Err(invalid(message, "name different nodes, as in cut n1 n2"));
        }
        for host in one.clone() {
            other.clone().for_each(|peer| cluster.network().cut(host, peer));
        }
        let [one, other] = [one, other].map(|hosts| ranges(hosts.map(name), NAMES_WIDTH));
        let message = format!("nothing passes between {one} and {other}, until heal");
        self.latest.send_replace(LatestAction { at: Instant::now(), message: message.clone() });
        Ok(message)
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

#[cfg(test)]
mod tests {
    use headcount::Node;
    use headcount::config::Detector;

    use super::*;
    use crate::local::action::Verb;
    use crate::local::cluster::{CLUSTER, State};

    const SECOND: Duration = Duration::from_secs(1);

    /// Four hosts without processes, of which the first counts as running.
    fn four_hosts() -> SharedCluster {
        let mut cluster = Cluster::new(4, SECOND, Detector::Observers, Node::builder(CLUSTER));
        cluster.resume(0);
        SharedCluster::new(cluster)
    }

    #[tokio::test(start_paused = true)]
    async fn the_timer_of_an_earlier_pause_does_not_end_a_later_pause() {
        let shared = four_hosts();
        for (verb, duration) in
            [(Verb::Pause, Some(SECOND * 3)), (Verb::Resume, None), (Verb::Pause, Some(SECOND * 5))]
        {
            sleep(SECOND).await;
            shared.perform(Action { verb, nodes: vec!["n1".to_owned()], duration }).await.unwrap();
        }
        for (time_ms, expected) in [(4_990, State::Paused), (20, State::Running)] {
            sleep(Duration::from_millis(time_ms)).await;
            assert_eq!(shared.lock().await.slots()[0].state, expected);
        }
    }

    #[tokio::test]
    async fn a_cut_of_two_ranges_separates_every_pair_in_both_directions() {
        let shared = four_hosts();
        shared.cut("n1-n2", "n3-n4").await.unwrap();
        let cluster = shared.lock().await;
        let hosts = cluster.network().hosts();
        let separated = |own: HostId| -> Vec<HostId> {
            (0..4).filter(|peer| hosts.separates(own, Some(*peer))).collect()
        };
        assert_eq!([0, 1, 2, 3].map(separated), [[2, 3], [2, 3], [0, 1], [0, 1]]);
    }
}
