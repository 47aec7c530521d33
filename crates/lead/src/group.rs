//! Competing for the seat of a group from within a service.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use headcount::Node;
use tokio::time::sleep;

use crate::arbiter::{Answer, Arbiter, ArbiterError, Claim, Token};
use crate::contest::Contest;
use crate::seat::{LOOK_INTERVAL, Seat, campaign_reporting};

/// A group of members, one of which leads.
pub struct Group<A> {
    name: String,
    node: Node,
    lease: Duration,
    arbiter: Arc<Standing<A>>,
}

/// A contest with the fitness of this member.
struct Standing<A> {
    contest: Contest<A>,
    fitness: Box<dyn Fn() -> i64 + Send + Sync>,
}

impl<A: Arbiter> Group<A> {
    /// A group whose seat `arbiter` grants. Leases take 3 seconds.
    pub fn new(node: &Node, name: impl Into<String>, arbiter: Arc<A>) -> Group<A> {
        let contest = Contest::new(node.clone(), arbiter);
        Group {
            name: name.into(),
            node: node.clone(),
            lease: Duration::from_secs(3),
            arbiter: Arc::new(Standing { contest, fitness: Box::new(|| 0) }),
        }
    }

    /// How long a dead leader keeps its seat. All candidates should use the same time. A short lease needs a quick
    /// network: it is renewed four times in this time.
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Group<A> {
        self.lease = lease;
        self
    }

    /// How fit this member is to lead. The fittest candidate asks first when the seat becomes free.
    #[must_use]
    pub fn fitness(self, fitness: impl Fn() -> i64 + Send + Sync + 'static) -> Group<A> {
        let contest = self.arbiter.contest.clone();
        let arbiter = Arc::new(Standing { contest, fitness: Box::new(fitness) });
        Group { arbiter, ..self }
    }

    /// Waits until this member leads. After an error it asks again, forever, and errors that last five seconds appear in
    /// [`Node::problems`]. Cancel safe, but the seat may stay taken for a lease.
    pub async fn campaign(&self) -> Seat {
        let (arbiter, reporter) = (Arc::clone(&self.arbiter), Some(self.node.problem_reporter()));
        campaign_reporting(arbiter, self.node.name(), &self.name, self.lease, reporter).await
    }

    /// As [`Group::campaign`], but it ends if this process can never lead. Silent or unknown voters may still come, and
    /// an eviction ends, so it waits for those.
    ///
    /// # Errors
    /// [`ArbiterError::Refused`] if the group's name or the lease is invalid, or the node has left.
    /// [`ArbiterError::Unreachable`] if the node has stopped.
    pub async fn try_campaign(&self) -> Result<Seat, ArbiterError> {
        let permanent_error = async {
            loop {
                self.arbiter.contest.check_permanent(&self.name, self.lease)?;
                sleep(LOOK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            error = permanent_error => error,
            seat = self.campaign() => Ok(seat),
        }
    }
}

impl<A: Arbiter> Arbiter for Standing<A> {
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
