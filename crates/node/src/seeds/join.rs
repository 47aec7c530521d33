//! The outcome of [`crate::Node::join`].

use std::fmt;
use std::net::SocketAddr;

pub use headcount_swim::SeedError;
pub use headcount_wire::RefuseCode;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::base::text::redact;
use crate::published::command::Command;
use crate::seeds::discovery::with_port;
use crate::seeds::resolver::resolve;

/// The outcome of [`crate::Node::join`], seed by seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct JoinReport {
    /// One report for each address of each seed, in no particular order.
    pub seeds: Vec<SeedReport>,
}

/// The outcome for one address of a seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeedReport {
    /// The seed as passed to [`crate::Node::join`].
    pub seed: String,
    /// The address that this node tried to join through. `None` if the seed's host name was not
    /// resolved.
    pub address: Option<SocketAddr>,
    /// The result of the attempt to join through this seed address.
    pub outcome: SeedOutcome,
}

/// The outcome of a join through one seed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SeedOutcome {
    /// This node joined the cluster through the seed.
    Joined {
        /// Number of live members that this node knew of after joining.
        members: usize,
    },
    /// The attempt to join through the seed failed.
    Failed(SeedError),
    /// The seed's name does not resolve.
    Unresolved(String),
    /// The join ended before this seed answered, because another seed succeeded or the deadline
    /// passed.
    Pending,
}

impl JoinReport {
    /// Whether this node joined the cluster through at least one seed.
    pub fn joined(&self) -> bool {
        self.members() > 0
    }

    /// Number of live members that this node knew after joining; 0 if the join did not succeed.
    pub fn members(&self) -> usize {
        let members = |report: &SeedReport| match report.outcome {
            SeedOutcome::Joined { members } => members,
            _ => 0,
        };
        self.seeds.iter().map(members).max().unwrap_or(0)
    }

    /// `dialled` is the address that this node connected to, whichever member has answered there.
    fn record_answer(&mut self, dialled: SocketAddr, result: &Result<usize, SeedError>) {
        for report in self.seeds.iter_mut().filter(|report| report.address == Some(dialled)) {
            report.outcome = match result {
                Ok(members) => SeedOutcome::Joined { members: *members },
                Err(error) => SeedOutcome::Failed(error.clone()),
            };
        }
    }

    fn is_pending(&self) -> bool {
        self.seeds.iter().any(|report| report.outcome == SeedOutcome::Pending)
    }
}

impl fmt::Display for SeedReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.seed)?;
        if let Some(address) = self.address
            && address.to_string() != self.seed
        {
            write!(f, " ({address})")?;
        }
        match &self.outcome {
            SeedOutcome::Joined { members } => write!(f, ": joined, {members} members"),
            SeedOutcome::Failed(error) => write!(f, ": {error}"),
            SeedOutcome::Unresolved(error) => write!(f, ": {error}"),
            SeedOutcome::Pending => write!(f, ": no answer yet"),
        }
    }
}

/// Tries all `seeds` at once. Returns when one lets this node in, or when all have failed. `report`
/// is up to date even if this future is dropped early.
pub(crate) async fn join(
    commands: &mpsc::Sender<Command>,
    seeds: Vec<String>,
    report: &mut JoinReport,
) {
    let (reply, mut answers) = mpsc::unbounded_channel();
    let mut lookups = JoinSet::new();
    for seed in seeds {
        // A misplaced key or ticket reaches neither the report nor a name server.
        let seed = redact(&seed).into_owned();
        let pending = SeedOutcome::Pending;
        report.seeds.push(SeedReport { seed: seed.clone(), address: None, outcome: pending });
        lookups.spawn(async move {
            match with_port(&seed) {
                Ok(address) => (resolve(&address).await, seed),
                Err(problem) => (Err(format!("{seed:?} {problem}")), seed),
            }
        });
    }

    while !report.joined() && report.is_pending() {
        tokio::select! {
            biased;
            Some(done) = lookups.join_next() => {
                let Ok((found, seed)) = done else { return };
                report.seeds.retain(|r| r.seed != seed || r.outcome != SeedOutcome::Pending);
                let addresses = match found {
                    Ok(addresses) => addresses,
                    Err(error) => {
                        let outcome = SeedOutcome::Unresolved(error);
                        report.seeds.push(SeedReport { seed, address: None, outcome });
                        continue;
                    }
                };

                for address in addresses {
                    let command = Command::Join { seed: address, reply: reply.clone() };
                    let outcome = match commands.send(command).await {
                        Ok(()) => SeedOutcome::Pending,
                        Err(_) => SeedOutcome::Failed(stopped()),
                    };
                    report.seeds.push(SeedReport {
                        seed: seed.clone(),
                        address: Some(address),
                        outcome,
                    });
                }
            }
            Some((dialled, result)) = answers.recv() => report.record_answer(dialled, &result),
            () = commands.closed() => {
                let pending = report.seeds.iter_mut().filter(|r| r.outcome == SeedOutcome::Pending);
                pending.for_each(|report| report.outcome = SeedOutcome::Failed(stopped()));
            }
        }
    }

    while let Ok((dialled, result)) = answers.try_recv() {
        report.record_answer(dialled, &result);
    }
}

fn stopped() -> SeedError {
    SeedError::Unreachable("this node has stopped; start a new one".to_owned())
}
