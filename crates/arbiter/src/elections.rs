//! Makes a node a voter, or a client of the voters.

use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use headcount::internal::NodeInternals;
use headcount::{CallError, CallFailure, Node, NodeError, WeakNode};
use headcount_lead::ledger::{Advice, Keeper, Order, Report, Status};
use headcount_lead::{Answer, Arbiter, ArbiterError, Claim, Group, Token};
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument;

use crate::client::Client;
use crate::network::Network;
use crate::published::{compare_lists, publish};
use crate::shared::SharedState;
use crate::voter::Voter;
use crate::voter_file::{StartError, VoterFile};
use crate::voters::Voters;

/// How often a voter's problem and groups are published.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(500);

/// A voter whose node has just stopped has this time to finish its last write and unlock its file.
const UNLOCK_TIME: Duration = Duration::from_secs(5);

/// A node's part in leader election: it is one of the voters, or a client that asks them.
///
/// Agents, Python nodes and Rust nodes can be mixed in one cluster. Clones refer to the same voter
/// or client. Like a [`Node`] handle, it keeps the node running.
#[derive(Clone, Debug)]
pub struct Elections {
    node: Node,
    role: Role,
}

#[derive(Clone, Debug)]
enum Role {
    /// Only the task [`run`] owns the voter, so that its file is closed when the node stops.
    Voter(Weak<SharedState<Streams>>),
    Client(Arc<Client<Streams>>),
}

/// Carries requests to the voters over the connections of the cluster.
#[derive(Debug)]
struct Streams(WeakNode);

impl Network for Streams {
    async fn call(&self, voter: &str, request: Vec<u8>) -> io::Result<Vec<u8>> {
        let node = self.0.upgrade().ok_or(NodeError::Stopped).map_err(io::Error::other)?;
        // Voters tolerate duplicate requests, so the connection can be reused.
        let answer = node.try_call_repeatable(voter, Elections::SERVICE, request).await;
        answer.map(Vec::from).map_err(|error| match error {
            CallError::Service { failure: CallFailure::UnknownService, .. } => {
                io::Error::other("it is not a voter (start it with --arbiter)")
            }
            error => io::Error::other(error),
        })
    }
}

/// Repeats `attempt` for a while if another voter has the file open.
async fn once_unlocked<T, F>(attempt: impl Fn() -> F) -> Result<T, StartError>
where
    F: Future<Output = Result<T, StartError>>,
{
    let deadline = Instant::now() + UNLOCK_TIME;
    loop {
        match attempt().await {
            Err(StartError::File { source, .. })
                if source.kind() == io::ErrorKind::ResourceBusy && Instant::now() < deadline =>
            {
                sleep(UNLOCK_TIME / 100).await;
            }
            result => return result,
        }
    }
}

impl Elections {
    /// The name of the service on which voters answer. Do not use it for a service of your own.
    pub const SERVICE: &str = "arbiter";

    /// Makes the node a voter until it stops. The Raft log is kept in `directory`, which is created
    /// if it is missing.
    ///
    /// The voter's problem appears in [`Node::problems`], and its groups in
    /// [`published_groups`](crate::published_groups) on every member. [`Node::catching_up`] waits
    /// for its Raft log. Encrypt the cluster: any host that can call the voters can elect leaders.
    ///
    /// # Errors
    /// See [`StartError`]. If another voter has the directory open, this first waits up to 5
    /// seconds for it to stop.
    pub async fn voter(
        node: &Node,
        voters: Voters,
        directory: impl AsRef<Path>,
    ) -> Result<Elections, StartError> {
        let directory = directory.as_ref();
        let start = || {
            let span = node.span().clone();
            let network = Streams(node.downgrade());
            Voter::start_in(span, node.name(), voters.clone(), directory, network)
        };
        let voter = once_unlocked(start).await?;
        voter.0.node.get_or_init(|| node.downgrade());
        let answering = Arc::downgrade(&voter.0);
        let role = Role::Voter(Arc::downgrade(&voter.0));
        let catching_up = Arc::downgrade(&voter.0);
        node.set_voter_progress(move || catching_up.upgrade()?.catching_up());
        let span = node.span().clone();
        node.try_serve(Elections::SERVICE, move |call| {
            let voter = answering.upgrade().map(Voter).ok_or("the voter has stopped");
            async move { Ok::<_, &str>(voter?.answer(&call.body).await.into()) }
                .instrument(span.clone())
        });
        tokio::spawn(run(node, voter).instrument(node.span().clone()));
        Ok(Elections { node: node.clone(), role })
    }

    /// Fails as [`Elections::voter`] would for a node with this name, and creates the directory if
    /// it is missing. Call it before the node starts, so that an unusable directory adds no member
    /// to the cluster.
    ///
    /// # Errors
    /// The same as for [`Elections::voter`].
    pub async fn check_voter(
        name: &str,
        voters: &Voters,
        directory: impl AsRef<Path>,
    ) -> Result<(), StartError> {
        let directory = directory.as_ref();
        once_unlocked(|| VoterFile::check(name, voters, directory)).await
    }

    /// Lets a node that is not one of the voters compete for leadership.
    pub fn client(node: &Node, voters: Voters) -> Elections {
        let client = Client::new(voters, Streams(node.downgrade()));
        Elections { node: node.clone(), role: Role::Client(Arc::new(client)) }
    }

    /// A group in which this node can compete: see [`Group::try_campaign`].
    pub fn group(&self, name: impl Into<String>) -> Group<Elections> {
        Group::new(&self.node, name, Arc::new(self.clone()))
    }

    /// Call this just before [`Node::leave`]. The Raft leader of three voters passes its role on,
    /// so that requests need not wait for a Raft election. Among five voters, it decides requests
    /// until it stops or is replaced. The call takes at most a second on a fast network, and does
    /// nothing on a client.
    pub async fn hand_over(&self) {
        if let Role::Voter(voter) = &self.role
            && let Ok(voter) = running(voter)
        {
            voter.hand_over().instrument(self.node.span().clone()).await;
        }
    }

    /// Ends a request when the node stops, because the request keeps the voter's file open.
    async fn while_running<T>(
        &self,
        request: impl Future<Output = Result<T, ArbiterError>>,
    ) -> Result<T, ArbiterError> {
        tokio::select! {
            biased;
            () = self.node.stopped() => Err(stopped()),
            answer = request => answer,
        }
    }
}

/// Owns the voter and publishes its state, until the node stops. It does not keep the node running.
fn run(node: &Node, voter: Voter<Streams>) -> impl Future<Output = ()> + use<> {
    let list_reporter = node.problem_reporter();
    let reporter = node.problem_reporter();
    let mut events = node.events();
    let node = node.downgrade();
    async move {
        let mut stopped = pin!(async { while events.next().await.is_some() {} });
        while timeout(PUBLISH_INTERVAL, &mut stopped).await.is_err()
            && let Some(node) = node.upgrade()
        {
            // The voter logs its problem itself.
            let problem = voter.problem().map(|it| it.to_problem());
            reporter.set_without_log(problem);
            list_reporter.set(compare_lists(&node, &voter.0.voters));
            publish(&node, voter.groups());
        }
    }
}

fn running(voter: &Weak<SharedState<Streams>>) -> Result<Voter<Streams>, ArbiterError> {
    voter.upgrade().map(Voter).ok_or_else(stopped)
}

fn stopped() -> ArbiterError {
    ArbiterError::Unreachable("this node has stopped".to_owned())
}

impl Arbiter for Elections {
    async fn claim(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        match &self.role {
            Role::Client(client) => client.claim(claim).await,
            Role::Voter(voter) => self.while_running(running(voter)?.claim(claim)).await,
        }
    }

    async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        match &self.role {
            Role::Client(client) => client.release(group, token).await,
            Role::Voter(voter) => self.while_running(running(voter)?.release(group, token)).await,
        }
    }
}

impl Keeper for Elections {
    async fn report(&self, group: &str, report: &Report) -> Result<Advice, ArbiterError> {
        match &self.role {
            Role::Client(client) => client.report(group, report).await,
            Role::Voter(voter) => self.while_running(running(voter)?.report(group, report)).await,
        }
    }

    async fn order(&self, group: &str, order: &Order) -> Result<Status, ArbiterError> {
        match &self.role {
            Role::Client(client) => client.order(group, order).await,
            Role::Voter(voter) => self.while_running(running(voter)?.order(group, order)).await,
        }
    }
}
