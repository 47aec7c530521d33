//! Whether a node has caught up since its start.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use super::Node;
use crate::base::error::NodeError;
use crate::diagnosis::old_release;
use crate::published::command::Command;

type Check = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// Says what this node's voter or agent still waits for. They belong to crates that depend on this
/// one.
#[derive(Default)]
pub(crate) struct Progress(Mutex<Option<Check>>);

impl Progress {
    fn set(&self, check: Check) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(check);
    }

    fn waits_for(&self) -> Option<String> {
        let check = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        check()
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Progress")
    }
}

impl Node {
    /// Whether this node [is ready](Node::is_ready), and has received the keys and shared maps of its
    /// peers. A deploy that waits for it does not stop the last member that has the maps. For a load
    /// balancer, use [`takes_requests`](crate::ownership::Jobs::takes_requests).
    ///
    /// A node that its cluster has found, such as a restarted sole seed, also waits for the member list,
    /// for up to 13 s. A node that expects peers but knows no live one does not wait for their data. Once
    /// the method has returned true, it equals `is_ready`.
    pub fn is_ready_with_data(&self) -> bool {
        // The store may begin to compare itself with the peers.
        let _runtime = self.runtime().enter();
        self.is_ready() && self.inner.store.holder().sync().allows_readiness()
    }

    /// Waits until [`Node::is_ready_with_data`]. A service then sets its state to
    /// [`Serving`](crate::Serving::Serving). Meanwhile, [`Node::problems`] says what is wrong. Cancel
    /// safe.
    ///
    /// # Errors
    /// [`NodeError::Stopped`] if the node stops first.
    pub async fn ready_with_data(&self) -> Result<(), NodeError> {
        self.ready().await?;
        self.inner.store.holder().sync().readiness_allowed().await;
        self.ready().await
    }

    /// Describes what this node is still waiting for after startup, or returns `None` once the node
    /// has caught up. A rolling restart should wait for `None` before it stops the next member.
    ///
    /// A node has caught up when all of these conditions hold:
    /// - The node has joined the cluster and knows which members have failed.
    /// - The node has been ready for 1.5 s, in which a running cluster can find it, or has the data
    ///   of a running cluster already.
    /// - No live member runs a release that the node does not support.
    /// - The node has received the shared maps of the key-value store.
    /// - If the node has begun a new cluster and saves no maps, each seed has answered or refused a
    ///   connection. A silent seed may have the only copy of the maps.
    /// - The node is in contact with every live voter. A voter is a member that counts towards the
    ///   quorum.
    /// - If the node is a voter in leader election, it has the entries of the Raft log that were
    ///   committed when it first heard from the Raft leader.
    /// - Either all voters are up, or the quorum can survive the loss of one more voter.
    ///
    /// A node without peers counts as caught up, so first wait for peers with [`Node::wait_for`].
    ///
    /// To check the shared maps, each call contacts up to eight peers. A call takes three seconds
    /// at most. Cancel safe.
    pub async fn catching_up(&self) -> Option<String> {
        if !self.is_ready() {
            return Some("it has not joined its cluster".to_owned());
        }
        if !self.inner.store.sync().is_settled() {
            return Some("it has just started, and a running cluster may still find it".to_owned());
        }
        if self.members().live_len() > 1 && !self.inner.shared.knows_other_host() {
            return Some("its only peers are sessions".to_owned());
        }
        if let Some(problem) = old_release::among(&self.members()) {
            return Some(problem.text);
        }
        if !self.inner.shared.read().knows_missing {
            return Some("it has not learned yet which members are missing".to_owned());
        }
        if let Ok(Some(note)) = self.execute(Command::UnheardSeeds).await {
            return Some(note.text);
        }
        let quorum = self.quorum();
        let is_live = |name: &&String| self.member(name).is_some_and(|member| member.is_live());
        if let Some(voter) = quorum.silent().iter().find(is_live) {
            return Some(format!("the voter {voter} does not vote yet"));
        }
        if !quorum.silent().is_empty() && quorum.heard() <= quorum.need() {
            let silent = quorum.silent().join(", ");
            // Two processes with one name could vote on both sides of a partition.
            return Some(format!(
                "the quorum cannot spare a voter while these are down: {silent}; start each of them, or, once \
                 that voter is certainly off, start its replacement under the same name"
            ));
        }
        if let Some(reason) = self.inner.voter_progress.waits_for() {
            return Some(reason);
        }
        self.inner.store.holder().lacks_entries().await
    }

    /// Makes [`Node::catching_up`] wait until `check` returns `None`.
    pub(crate) fn set_voter_progress(
        &self,
        check: impl Fn() -> Option<String> + Send + Sync + 'static,
    ) {
        self.inner.voter_progress.set(Arc::new(check));
    }

    /// Makes `wait --caught-up --node` wait until `check` returns `None`.
    pub(crate) fn set_agent_progress(
        &self,
        check: impl Fn() -> Option<String> + Send + Sync + 'static,
    ) {
        self.inner.agent_progress.set(Arc::new(check));
    }

    pub(crate) fn agent_waits_for(&self) -> Option<String> {
        self.inner.agent_progress.waits_for()
    }
}
