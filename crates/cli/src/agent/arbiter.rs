//! The arbiter of an agent: the voters among the members grant each group's seat to one leader at a time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use headcount::{Node, Problem};
use headcount_arbiter::{Client, Network, Voter, Voters};
use headcount_lead::ledger::{Advice, Keeper, Order, Report, Status};
use headcount_lead::{Answer, Arbiter, ArbiterError, Claim, Contest, Token};

use crate::agent::groups;
use crate::agent::options::Options;
use crate::failure::Failure;

/// The name of the service that voters answer to.
const SERVICE: &str = "arbiter";

/// How often the voter is asked for its problem and its groups.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Carries requests to voters over the streams of the cluster.
#[derive(Debug)]
pub(crate) struct Streams(Node);

impl Network for Streams {
    async fn call(&self, voter: &str, request: Vec<u8>) -> io::Result<Vec<u8>> {
        let answer = self.0.call_repeatable(voter, SERVICE, request).await;
        answer.map(Vec::from).map_err(io::Error::other)
    }
}

/// Asks this agent's own voter, or the others.
#[derive(Debug)]
pub(crate) enum AgentArbiter {
    Voter(Voter<Streams>),
    Client(Client<Streams>),
    /// The configuration names no voters that can be arbiters.
    None(String),
}

impl AgentArbiter {
    /// Refuses all claims, with this reason.
    pub(crate) fn none(node: &Node, reason: String) -> Contest<Self> {
        Contest::new(node.clone(), Arc::new(AgentArbiter::None(reason)))
    }

    /// Starts the voter of this agent, if it is one.
    ///
    /// # Errors
    /// This agent cannot be a voter, and its options say that it is one.
    pub(crate) async fn start(node: &Node, options: &Options) -> Result<Contest<Self>, Failure> {
        let voters = match (Voters::new(options.voters()), options.arbiter()) {
            (Ok(voters), _) => voters,
            (Err(error), Some(_)) => return Err(Failure::input("voter", error)),
            (Err(error), None) => {
                let text =
                    format!("this agent is not set up for leader election: {error} (--voter)");
                return Ok(AgentArbiter::none(node, text));
            }
        };
        let Some(directory) = options.arbiter() else {
            let client = Client::new(voters, Streams(node.clone()));
            return Ok(Contest::new(node.clone(), Arc::new(AgentArbiter::Client(client))));
        };
        if options.is_plain() && !node.address().ip().is_loopback() {
            let problem = "a voter needs an encrypted cluster, or any host could elect leaders; \
                           start all agents with a ticket";
            return Err(Failure::input("arbiter", problem));
        }
        let voter = Voter::start(node.name(), voters, directory, Streams(node.clone())).await;
        let voter = voter.map_err(|error| Failure::input("arbiter", error))?;
        tokio::spawn(watch(node.clone(), voter.clone()));
        let answering = voter.clone();
        node.serve(SERVICE, move |request| {
            let voter = answering.clone();
            async move { voter.answer(&request).await.into() }
        });
        Ok(Contest::new(node.clone(), Arc::new(AgentArbiter::Voter(voter))))
    }

    /// Lets another voter lead the others before this agent stops.
    pub(crate) async fn hand_over(&self) {
        if let AgentArbiter::Voter(voter) = self {
            voter.hand_over().await;
        }
    }
}

/// Publishes the voter's groups, and lists its problem among those of the node, until that stops. The voter logs it.
async fn watch(node: Node, voter: Voter<Streams>) {
    let reporter = node.problem_reporter();
    while tokio::time::timeout(LOOK_INTERVAL, node.stopped()).await.is_err() {
        let problem = voter.problem().map(|problem| Problem::custom("voters", problem.to_string()));
        reporter.set_without_log(problem);
        groups::publish(&node, voter.groups());
    }
}

impl Arbiter for AgentArbiter {
    async fn claim(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        match self {
            AgentArbiter::Voter(voter) => voter.claim(claim).await,
            AgentArbiter::Client(client) => client.claim(claim).await,
            AgentArbiter::None(problem) => Err(ArbiterError::Refused(problem.clone())),
        }
    }

    async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        match self {
            AgentArbiter::Voter(voter) => voter.release(group, token).await,
            AgentArbiter::Client(client) => client.release(group, token).await,
            AgentArbiter::None(problem) => Err(ArbiterError::Refused(problem.clone())),
        }
    }
}

impl Keeper for AgentArbiter {
    async fn report(&self, group: &str, report: &Report) -> Result<Advice, ArbiterError> {
        match self {
            AgentArbiter::Voter(voter) => voter.report(group, report).await,
            AgentArbiter::Client(client) => client.report(group, report).await,
            AgentArbiter::None(problem) => Err(ArbiterError::Refused(problem.clone())),
        }
    }

    async fn order(&self, group: &str, order: &Order) -> Result<Status, ArbiterError> {
        match self {
            AgentArbiter::Voter(voter) => voter.order(group, order).await,
            AgentArbiter::Client(client) => client.order(group, order).await,
            AgentArbiter::None(problem) => Err(ArbiterError::Refused(problem.clone())),
        }
    }
}
