//! Leader election in an agent: the voters grant each group's lease to one leader at a time.

use std::net::SocketAddr;
use std::sync::Arc;

use headcount::Node;
use headcount_arbiter::{Elections, StartError, Voters};
use headcount_lead::ledger::{Advice, Keeper, Order, Report, Status};
use headcount_lead::{Answer, Arbiter, ArbiterError, Claim, Contest, Token};

use crate::agent::options::Options;
use crate::failure::Failure;

/// The agent's part in leader election, or the reason why it has none.
#[derive(Debug)]
pub(crate) struct AgentArbiter(Result<Elections, String>);

impl AgentArbiter {
    /// Refuses all claims, with this reason.
    pub(crate) fn none(node: &Node, reason: String) -> Contest<Self> {
        Contest::new(node.clone(), Arc::new(AgentArbiter(Err(reason))))
    }

    /// Fails as [`AgentArbiter::start`] would for a node with this name and address.
    pub(crate) async fn check(
        name: &str,
        address: SocketAddr,
        options: &Options,
    ) -> Result<(), Failure> {
        let (Ok(voters), Some(directory)) = (voters_of(options, name, address)?, options.arbiter())
        else {
            return Ok(());
        };
        Elections::check_voter(name, &voters, directory)
            .await
            .map_err(|error| Failure::input("arbiter", error))
    }

    /// Starts the voter of this agent, if it is one.
    ///
    /// # Errors
    /// This agent cannot be a voter, and its options say that it is one.
    pub(crate) async fn start(node: &Node, options: &Options) -> Result<Contest<Self>, Failure> {
        let voters = match voters_of(options, node.name(), node.address())? {
            Ok(voters) => voters,
            Err(reason) => return Ok(AgentArbiter::none(node, reason)),
        };
        let elections = match options.arbiter() {
            None => Elections::client(node, voters),
            Some(directory) => {
                let voter = Elections::voter(node, voters, directory).await;
                voter.map_err(|error| Failure::input("arbiter", error))?
            }
        };
        Ok(Contest::new(node.clone(), Arc::new(AgentArbiter(Ok(elections)))))
    }

    /// If this agent is the Raft leader, passes that role on before it stops.
    pub(crate) async fn hand_over(&self) {
        if let Ok(elections) = &self.0 {
            elections.hand_over().await;
        }
    }

    fn elections(&self) -> Result<&Elections, ArbiterError> {
        self.0.as_ref().map_err(|reason| ArbiterError::Refused(reason.clone()))
    }
}

/// The voters of an agent with this name and address, or the reason why it takes no part in leader
/// election.
///
/// # Errors
/// The agent cannot be a voter, and its options say that it is one.
pub(super) fn voters_of(
    options: &Options,
    name: &str,
    address: SocketAddr,
) -> Result<Result<Voters, String>, Failure> {
    let names = options.voters();
    if options.arbiter().is_none() {
        let reason =
            |error| format!("this agent is not set up for leader election: {error} (--voter)");
        return Ok(Voters::new(names).map_err(reason));
    }

    let is_listed = names.iter().any(|voter| voter == name);
    let voters = Voters::new(names).map_err(|error| Failure::input("voter", error))?;
    if options.is_plain() && !address.ip().is_loopback() {
        let problem = "a voter needs an encrypted cluster, or any host could elect leaders; \
                       start all agents with a ticket";
        return Err(Failure::input("arbiter", problem));
    }

    if !is_listed {
        return Err(Failure::input(
            "arbiter",
            StartError::NotListed { name: name.to_owned(), voters },
        ));
    }
    Ok(Ok(voters))
}

impl Arbiter for AgentArbiter {
    async fn claim(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        self.elections()?.claim(claim).await
    }

    async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        self.elections()?.release(group, token).await
    }
}

impl Keeper for AgentArbiter {
    async fn report(&self, group: &str, report: &Report) -> Result<Advice, ArbiterError> {
        self.elections()?.report(group, report).await
    }

    async fn order(&self, group: &str, order: &Order) -> Result<Status, ArbiterError> {
        self.elections()?.order(group, order).await
    }
}
