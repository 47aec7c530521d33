//! Split-brain protection: whether this node can reach a majority of the voters.

use std::fmt;
use std::sync::Arc;

use headcount_state::Time;
pub use headcount_swim::{Basis, QuorumVerdict};
use headcount_swim::{Engine, QuorumCount};

use crate::base::clock::Clock;

/// The quorum state that the driver publishes.
#[derive(Clone, Debug)]
pub(crate) struct QuorumSnapshot {
    counted: QuorumCount,
    silent: Arc<[String]>,
}

impl QuorumSnapshot {
    pub(crate) fn of(engine: &Engine, now: Time) -> QuorumSnapshot {
        QuorumSnapshot { counted: engine.quorum(now), silent: engine.silent_voters(now).into() }
    }

    /// When the published majority ends, or has ended. `None` if no majority is published.
    pub(crate) fn lease_end(&self) -> Option<Time> {
        self.counted.lease.filter(|_| self.counted.basis != Basis::Learned)
    }

    /// The state after the driver has ended: no quorum.
    fn lost(&self) -> QuorumSnapshot {
        let QuorumCount { basis, of, .. } = self.counted;
        QuorumSnapshot { counted: QuorumCount::lost(basis, of), silent: Arc::default() }
    }
}

/// Split-brain protection: tells whether a node is on the majority side of a network partition. Get
/// a node's `Quorum` from [`crate::Node::quorum`].
///
/// Voters are the members that count toward the quorum. At most one side of a network partition has
/// a majority of the voters. Each node pings the voters periodically, and holds a lease while a
/// strict majority of them answers. The lease starts when the node sends the pings, and lasts for
/// the failure detection time.
///
/// After a partition begins, [`Quorum::is_majority`] therefore turns false on the minority side
/// within the detection time (5 s by default). On the majority side it stays true.
///
/// A node has a majority within the detection time plus 2 s if it knows and can reach a majority of
/// the voters, and each of them has been running for the detection time. `Event::QuorumChanged` and
/// the metric `headcount_quorum` report changes of the verdict.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), headcount::NodeError> {
/// use headcount::Node;
/// # fn accept_the_order() {}
/// # fn refuse() {}
///
/// let node = Node::builder("orders")
///     .name("orders-1")
///     .bind("127.0.0.1:0")
///     .voters(["orders-1", "orders-2", "orders-3"])
///     .start()
///     .await?;
/// if node.quorum().is_majority() {
///     // Every node on the majority side gets here.
///     accept_the_order();
/// } else {
///     refuse();
/// }
/// # assert!(!node.quorum().is_majority(), "nobody else is here");
/// # Ok(())
/// # }
/// ```
///
/// # Limits
/// - The quorum elects no leader. All nodes on the majority side have the same verdict, and all of
///   them may do the guarded work at once. If only one node may do the work, use consensus or a
///   lock service.
/// - The result holds only at the moment of the call. A process may pause between the check and the
///   work (garbage collection, a suspended machine) and continue after the lease has ended. Keep
///   the work short and check again before each step. Your storage system should also reject stale
///   writers. For this, use an increasing token issued by the storage system: a lock's fencing
///   token, or a version for a conditional write. Do not use a member's generation (a number that
///   increases with each restart or rejoin) as the token. Each node has its own generation, and a
///   larger generation does not indicate the majority side.
/// - The lease relies on this host's monotonic clock. A clock that runs slow by some percentage
///   lengthens leases by that percentage. On Linux, the clock includes suspended time. On other
///   systems, the clock may stop while the host is suspended. On any system, the clock may stop
///   while a virtual machine is paused. A stopped clock lengthens leases by the duration of the
///   stop.
/// - In a partial partition only some pairs of members lose contact, so there are no clear sides.
///   Two nodes that cannot reach each other may then both reach a majority. The two majorities
///   share at least one voter.
/// - The quorum relies on a correct deployment. Never run two processes with the same voter name at
///   once. Never run more processes than the expected cluster size. All nodes must have the same
///   voters or expected size.
///
/// # Cost
/// Every ack counts as a vote. A node sends an extra ping when a voter's last vote is older than
/// half the detection time, and repeats it each period while the voter is silent. Each voter
/// therefore adds to every node's traffic.
/// `HEADCOUNT_THOROUGH=1 cargo test -p headcount-sim --test it the_cost -- --nocapture`
/// prints the traffic.
///
/// `docs/leaders.md` explains how to define and change the voters.
#[derive(Clone, Debug)]
pub struct Quorum {
    snapshot: QuorumSnapshot,
    clock: Clock,
}

impl Quorum {
    pub(crate) fn new(snapshot: &QuorumSnapshot, clock: Clock, running: bool) -> Quorum {
        let snapshot = if running { snapshot.clone() } else { snapshot.lost() };
        Quorum { snapshot, clock }
    }

    /// Whether this node has a majority of the voters at the moment of this call. Answers from a
    /// majority give this node a lease, which lasts for the failure detection time (5 s by
    /// default). The result is false once the lease has expired, even if the node's background task
    /// is stalled.
    ///
    /// If no voter list or expected cluster size is configured ([`Basis::Learned`]), the result is
    /// always false, because the node may not know all members.
    pub fn is_majority(&self) -> bool {
        self.snapshot.counted.is_majority(self.clock.now())
    }

    /// Whether this node is currently in the majority, in a minority, or out of contact. With
    /// [`Basis::Learned`] the result is only advisory, because the node may not know all members.
    pub fn verdict(&self) -> QuorumVerdict {
        self.snapshot.counted.verdict(self.clock.now())
    }

    /// How the voters of the quorum are defined: by a list of names, by an expected cluster size,
    /// or as all known members.
    pub fn basis(&self) -> Basis {
        self.snapshot.counted.basis
    }

    /// Number of voters that have answered this node within the failure detection time (5 s by
    /// default). Voters are the members that count toward the quorum. A voter includes itself once
    /// its uptime reaches the detection time.
    ///
    /// If neither voters nor an expected cluster size are configured, returns the number of live
    /// members.
    pub fn heard(&self) -> usize {
        self.snapshot.counted.heard
    }

    /// Total number of voters, whether or not they answer.
    pub fn of(&self) -> usize {
        self.snapshot.counted.of
    }

    /// Number of voters needed for a majority.
    pub fn need(&self) -> usize {
        self.snapshot.counted.need()
    }

    /// Number of known members in excess of the expected cluster size. Always 0 if no expected size
    /// is configured. Extra members could give both sides of a partition a majority. As a
    /// safeguard, this node reports no majority while the number is above 0.
    ///
    /// Missing members count as known. A node that joins or restarts also counts the members that
    /// its peers list as missing.
    pub fn excess(&self) -> usize {
        self.snapshot.counted.excess
    }

    /// How long this node keeps its majority if no further answers arrive from the voters. `None`
    /// if the node has no majority. Always `None` if neither a voter list nor an expected cluster
    /// size is configured ([`Basis::Learned`]).
    pub fn lease(&self) -> Option<std::time::Duration> {
        let now = self.clock.now();
        let QuorumCount { lease, basis, .. } = self.snapshot.counted;
        let lease = lease.filter(|until| *until > now && basis != Basis::Learned);
        lease.map(|until| until.since(now))
    }

    /// Names of the voters that have not answered this node within the failure detection time (5 s
    /// by default).
    ///
    /// A newly started voter cannot vote until its uptime reaches the detection time. Until then,
    /// it can be listed even if it answers. This also applies to this node. The list is always
    /// empty unless voters or an expected cluster size are configured.
    pub fn silent(&self) -> &[String] {
        &self.snapshot.silent
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let advisory = if self.basis() == Basis::Learned { ", advisory" } else { "" };
        let (verdict, heard, of) = (self.verdict().as_str(), self.heard(), self.of());
        let basis = self.basis().as_str();
        write!(
            f,
            "{verdict}: {heard} of {of} voters heard, {} needed ({basis}{advisory})",
            self.need()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::publisher::tests::engine;
    use std::time::Duration;

    fn snapshot(lease: Option<Time>) -> QuorumSnapshot {
        let counted = QuorumCount {
            basis: Basis::Voters,
            heard: 2,
            of: 3,
            excess: 0,
            lease,
            word: lease.map(|lease| lease + Duration::from_secs(1)),
        };
        QuorumSnapshot { counted, silent: Arc::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_expires_by_the_clock_without_an_update() {
        let clock = Clock::start();
        let lease = clock.now() + Duration::from_secs(5);
        let quorum = Quorum::new(&snapshot(Some(lease)), clock, true);
        tokio::time::advance(Duration::from_millis(4_999)).await;
        assert!(quorum.is_majority());
        assert_eq!(quorum.lease(), Some(Duration::from_millis(1)));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!((quorum.is_majority(), quorum.verdict()), (false, QuorumVerdict::Minority));
        assert_eq!(quorum.lease(), None);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(quorum.verdict(), QuorumVerdict::Lost);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopped_node_has_lost_its_quorum() {
        let clock = Clock::start();
        let snapshot = snapshot(Some(clock.now() + Duration::from_secs(5)));
        let quorum = Quorum::new(&snapshot, clock, false);
        assert_eq!((quorum.verdict(), quorum.of()), (QuorumVerdict::Lost, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_learned_majority_is_advisory() {
        let clock = Clock::start();
        let quorum = Quorum::new(&QuorumSnapshot::of(&engine(), clock.now()), clock, true);
        assert_eq!(
            quorum.to_string(),
            "majority: 1 of 1 voters heard, 1 needed (learned, advisory)"
        );
        assert_eq!((quorum.is_majority(), quorum.lease()), (false, None));
    }
}
