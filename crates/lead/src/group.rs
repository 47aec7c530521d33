//! Leader election for a program that embeds a node.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use headcount::Node;
use headcount::internal::NodeInternals;
use tokio::time::sleep;
use tracing::Instrument;

use crate::arbiter::{Answer, Arbiter, ArbiterError, Claim, Token};
use crate::contest::Contest;
use crate::seat::{POLL_INTERVAL, Seat, campaign_reporting};

/// A group of members, one of which leads.
///
/// Leadership means "one at a time", not "once": the next leader does not know what the last one
/// has done. Record finished work in the protected resource.
pub struct Group<A> {
    name: String,
    node: Node,
    lease: Duration,
    arbiter: Arc<PrioritizedArbiter<A>>,
}

/// An [`Arbiter`] that requests the lease with this member's current priority (`fitness`).
struct PrioritizedArbiter<A> {
    contest: Contest<A>,
    fitness: Box<dyn Fn() -> i64 + Send + Sync>,
}

impl<A: Arbiter> Group<A> {
    /// A group whose leases `arbiter` grants. The default lease is 3 seconds.
    pub fn new(node: &Node, name: impl Into<String>, arbiter: Arc<A>) -> Group<A> {
        let contest = Contest::new(node.clone(), arbiter);
        Group {
            name: name.into(),
            node: node.clone(),
            lease: Duration::from_secs(3),
            arbiter: Arc::new(PrioritizedArbiter { contest, fitness: Box::new(|| 0) }),
        }
    }

    /// Sets the duration of the lease, which is how long a dead leader can delay its successor. All
    /// candidates should use the same value. The leader renews four times per lease, so a short
    /// lease needs a fast network.
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Group<A> {
        self.lease = lease;
        self
    }

    /// Sets this member's priority. When the lease becomes free, the candidate with the highest
    /// value asks first.
    #[must_use]
    pub fn fitness(self, fitness: impl Fn() -> i64 + Send + Sync + 'static) -> Group<A> {
        let contest = self.arbiter.contest.clone();
        let arbiter = Arc::new(PrioritizedArbiter { contest, fitness: Box::new(fitness) });
        Group { arbiter, ..self }
    }

    /// Waits until this member leads. Errors are retried forever, and appear in [`Node::problems`]
    /// after five seconds. Cancel safe, but a lease that was just granted stays taken until it
    /// expires.
    ///
    /// This keeps waiting after the node has stopped, so use [`Group::try_campaign`] in a loop.
    pub async fn campaign(&self) -> Seat {
        let arbiter = Arc::clone(&self.arbiter);
        let reporter = Some(self.node.problem_reporter());
        let name = self.node.name();
        let span = self.node.span();
        let campaign =
            campaign_reporting(arbiter, name, &self.name, self.lease, reporter, span.clone());
        campaign.instrument(span.clone()).await
    }

    /// As [`Group::campaign`], but fails if this process can never lead. It keeps waiting if voters
    /// are unreachable or unknown, or if this member is evicted, because these conditions can end.
    ///
    /// # Errors
    /// [`ArbiterError::Refused`] if the group's name or the lease is invalid, or the node has left.
    /// [`ArbiterError::Unreachable`] if the node has stopped.
    pub async fn try_campaign(&self) -> Result<Seat, ArbiterError> {
        let permanent_error = async {
            loop {
                self.arbiter.contest.check_permanent(&self.name, self.lease)?;
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            error = permanent_error => error,
            seat = self.campaign() => Ok(seat),
        }
    }
}

impl<A: Arbiter> Arbiter for PrioritizedArbiter<A> {
    async fn claim(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        self.contest.claim(claim, (self.fitness)()).await
    }

    async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        self.contest.release(group, token).await
    }
}

impl<A> fmt::Debug for Group<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("name", &self.name).finish_non_exhaustive()
    }
}
