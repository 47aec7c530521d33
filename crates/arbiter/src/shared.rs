//! What the tasks of one voter share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use headcount::WeakNode;
use headcount_lead::ledger::Clerk;

use crate::age::Age;
use crate::client::Hedging;
use crate::contact::Contact;
use crate::disk::Disk;
use crate::known_logs::KnownLogs;
use crate::latency::Latency;
use crate::network::{Network, Peers};
use crate::problem::CurrentProblem;
use crate::running::Running;
use crate::snapshots::IncomingSnapshot;
use crate::state::LeaderId;
use crate::voters::Voters;

pub(crate) struct SharedState<N: Network> {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) voters: Voters,
    pub(crate) disk: Disk,
    pub(crate) running: RwLock<Running>,
    pub(crate) peers: Arc<Peers<N>>,
    pub(crate) contact: Arc<Contact>,
    pub(crate) known_logs: Arc<KnownLogs>,
    pub(crate) latency: Arc<Latency>,
    /// For the requests of this member.
    pub(crate) hedging: Hedging,
    pub(crate) age: Mutex<Age>,
    /// The last term in which this voter decided requests as the Raft leader, and the clerk of that
    /// term.
    pub(crate) clerk: Mutex<(LeaderId, Clerk)>,
    pub(crate) problem: CurrentProblem,
    /// The names of the voters that have lost their logs, while they are a majority.
    pub(crate) lost_logs: Mutex<Option<String>>,
    pub(crate) incoming: IncomingSnapshot,
    /// The commit index of the first Raft leader that this voter has heard since its start.
    pub(crate) first_commit_index: OnceLock<u64>,
    /// The node that knows the bans. A voter on another [`Network`] has none.
    pub(crate) node: OnceLock<WeakNode>,
    /// Set during a leadership transfer. The voter then decides no requests, so that its successor
    /// has the whole log. A request holds the read lock while it is decided.
    pub(crate) is_stopping: tokio::sync::RwLock<bool>,
}

/// Another voter, as the Raft leader sees it.
pub(crate) struct Follower {
    pub(crate) id: u64,
    pub(crate) name: String,
    /// The index of the last entry that the follower is known to have.
    pub(crate) matched: Option<u64>,
}

impl<N: Network> SharedState<N> {
    pub(crate) fn running(&self) -> Running {
        self.running.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// A lower bound on the age of the log. A single voter is only for trying things out, so its
    /// log counts as old.
    pub(crate) fn age(&self) -> Duration {
        if self.voters.names.len() == 1 {
            return Duration::MAX;
        }
        self.age.lock().unwrap_or_else(PoisonError::into_inner).at(self.contact.now())
    }

    pub(crate) fn leader(&self) -> Option<(u64, String)> {
        let metrics = self.running().raft.metrics();
        let metrics = metrics.borrow();
        let leader = metrics.current_leader?;
        let name = metrics.membership_config.membership().get_node(&leader)?;
        Some((leader, name.clone()))
    }

    /// Waits until the Raft leader is another voter than `leader`, or unknown. Never ends if openraft
    /// has stopped.
    pub(crate) async fn leader_change(&self, leader: u64) {
        let mut metrics = self.running().raft.server_metrics();
        if metrics.wait_for(|it| it.current_leader != Some(leader)).await.is_err() {
            std::future::pending().await
        }
    }

    /// The voters that answered their last call. Empty unless this voter is the Raft leader.
    pub(crate) fn answering_followers(&self) -> Vec<Follower> {
        let metrics = self.running().raft.metrics().borrow().clone();
        let membership = metrics.membership_config.membership();
        let silent = self.peers.silent();
        let follower = |id| {
            let name = membership.get_node(&id).filter(|name| !silent.contains_key(*name))?.clone();
            let matched = metrics.replication.as_ref()?.get(&id)?.map(|entry| entry.index);
            Some(Follower { id, name, matched })
        };
        membership.voter_ids().filter(|id| *id != self.id).filter_map(follower).collect()
    }

    /// False before the voters' first start, and after this voter has lost its disk.
    pub(crate) fn has_log(&self) -> bool {
        self.running().raft.metrics().borrow().membership_config.nodes().next().is_some()
    }

    /// The ids of the voters in this voter's log, without learners.
    pub(crate) fn admitted_ids(&self) -> BTreeSet<u64> {
        self.running().raft.metrics().borrow().membership_config.membership().voter_ids().collect()
    }

    /// Whether this voter is admitted to a Raft cluster that has a leader. Hearing a leader is not
    /// enough, because a Raft leader that has lost its majority still sends its log to a learner.
    pub(crate) fn takes_part(&self, hears_leader: bool) -> bool {
        hears_leader && self.admitted_ids().contains(&self.id)
    }

    pub(crate) fn is_banned(&self, member: &str) -> bool {
        let node = self.node.get().and_then(WeakNode::upgrade);
        node.is_some_and(|node| node.bans().iter().any(|ban| ban.name.as_str() == member))
    }

    pub(crate) fn is_raft_leader(&self) -> bool {
        self.leader().is_some_and(|(id, _)| id == self.id)
    }
}
