//! Checks with the peers themselves that this node holds the shared maps.

use std::time::Duration;

use headcount_swim::Member;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::store::{LOOK_INTERVAL, Store};

/// This many peers are asked.
const PEERS: usize = 8;

/// How long a peer may take to reply.
const REPLY_TIME: Duration = Duration::from_secs(2);

/// How long the writes that are on their way may take to arrive.
const ARRIVAL_TIME: Duration = Duration::from_secs(1);

impl Store {
    /// What keeps this node from holding all entries that its peers hold now. `None` if it holds them.
    ///
    /// [`Store::complete`] is not enough: a node that began a cluster is complete, also if an older cluster then finds it.
    pub(crate) async fn lacks_entries(&self) -> Option<String> {
        let mut comparisons = JoinSet::new();
        for peer in self.nearest_peers().into_iter().take(PEERS) {
            comparisons.spawn(self.clone().lacks_entries_of(peer));
        }
        comparisons.join_all().await.into_iter().flatten().min()
    }

    async fn lacks_entries_of(self, peer: Member) -> Option<String> {
        let (name, request) = (peer.name(), self.lock().comparison());
        let Ok(Some(reply)) = timeout(REPLY_TIME, self.ask(peer.id(), request)).await else {
            return Some(format!("{name} does not answer over TCP"));
        };
        let end = Instant::now() + ARRIVAL_TIME;
        while !self.lock().has_entries_of(&reply) {
            if reply.more || Instant::now() >= end {
                return Some(format!("the shared maps still differ from those of {name}"));
            }
            sleep(LOOK_INTERVAL).await;
        }
        None
    }
}
