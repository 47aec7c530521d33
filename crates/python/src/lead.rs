//! Voters and seats. A node speaks to the voters as an agent does, so that one cluster can have both.

use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use headcount::{Node, NodeError, Problem};
use headcount_arbiter::{Client, Network, StartError, Voter, Voters};
use headcount_lead::{Answer, Arbiter, ArbiterError, Claim, Group, Leader, Token};
use pyo3::prelude::*;
use tokio::sync::{RwLock, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::error::{SeatLostError, invalid, of_node};
use crate::fork::ProcessBound;
use crate::options::Options;
use crate::runtime::{handle, spawn};
use crate::source::{Source, Task};

pub(crate) const ARBITER_SERVICE: &str = "arbiter";

const LEASE_SECONDS: RangeInclusive<f64> = 0.2..=600.0;

const GROUP_BYTES: RangeInclusive<usize> = 1..=200;

/// How often a voter is asked for its problem.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// A voter that was stopped has this time to finish its last write and unlock its file.
const UNLOCK_TIME: Duration = Duration::from_secs(5);

/// The group, the member and its token.
pub(crate) type LeaderRow = (String, String, u64);

pub(crate) fn row(leader: Leader) -> LeaderRow {
    (leader.group, leader.member, leader.token.0)
}

pub(crate) struct Streams(Node);

impl Network for Streams {
    async fn call(&self, voter: &str, request: Vec<u8>) -> io::Result<Vec<u8>> {
        let answer = self.0.call_repeatable(voter, ARBITER_SERVICE, request).await;
        answer.map(Vec::from).map_err(io::Error::other)
    }
}

/// Asks this node's own voter, or the others.
pub(crate) enum NodeArbiter {
    Voter { voter: Arc<Voter<Streams>>, _reporting: Task<()> },
    Client(Client<Streams>),
}

impl NodeArbiter {
    /// `None` if the options name no voters that can grant seats.
    pub(crate) async fn start(node: &Node, options: &Options) -> PyResult<Option<NodeArbiter>> {
        let (voters, network) = (Voters::new(&options.voters), Streams(node.clone()));
        let Some(directory) = &options.arbiter else {
            return Ok(voters.ok().map(|voters| NodeArbiter::Client(Client::new(voters, network))));
        };
        if options.plain && !node.address().ip().is_loopback() {
            let problem = "any host could elect leaders in an unencrypted cluster; use a ticket";
            return Err(invalid("arbiter", problem));
        }
        let voters = voters.map_err(|error| invalid("voters", error))?;
        let voter = start_voter(node, voters, directory).await;
        let voter = Arc::new(voter.map_err(|error| invalid("arbiter", error))?);
        // Weak, because the voter holds the node.
        let answering = Arc::downgrade(&voter);
        node.try_serve(ARBITER_SERVICE, move |call| {
            let voter = answering.upgrade().ok_or("the voter has stopped");
            async move { Ok::<_, &str>(voter?.answer(&call.body).await.into()) }
        });
        let (reporter, reporting) = (node.problem_reporter(), Arc::clone(&voter));
        let reporting = tokio::spawn(async move {
            loop {
                sleep(LOOK_INTERVAL).await;
                let problem = reporting.problem().map(|problem| problem.to_string());
                reporter.set_without_log(problem.map(|text| Problem::custom("voters", text)));
            }
        });
        Ok(Some(NodeArbiter::Voter { voter, _reporting: Task(reporting) }))
    }

    pub(crate) async fn hand_over(&self) {
        if let NodeArbiter::Voter { voter, .. } = self {
            voter.hand_over().await;
        }
    }
}

async fn start_voter(
    node: &Node,
    voters: Voters,
    directory: &Path,
) -> Result<Voter<Streams>, StartError> {
    let deadline = Instant::now() + UNLOCK_TIME;
    loop {
        match Voter::start(node.name(), voters.clone(), directory, Streams(node.clone())).await {
            Err(StartError::File { .. }) if Instant::now() < deadline => {
                sleep(UNLOCK_TIME / 100).await
            }
            started => return started,
        }
    }
}

impl Arbiter for NodeArbiter {
    async fn claim(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        match self {
            NodeArbiter::Voter { voter, .. } => voter.claim(claim).await,
            NodeArbiter::Client(client) => client.claim(claim).await,
        }
    }

    async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        match self {
            NodeArbiter::Voter { voter, .. } => voter.release(group, token).await,
            NodeArbiter::Client(client) => client.release(group, token).await,
        }
    }
}

/// Checks the arguments first, since a campaign only logs refusals and goes on asking.
pub(crate) fn campaign(
    node: Node,
    arbiter: Option<Arc<NodeArbiter>>,
    group: &str,
    lease: f64,
    fitness: i64,
) -> PyResult<Source> {
    let remedy = "leaders need voters; give every node the same 1, 3 or 5 names in voters=, \
                  and each of these a directory in arbiter=";
    let arbiter = arbiter.ok_or_else(|| invalid("voters", remedy))?;
    if !LEASE_SECONDS.contains(&lease) {
        return Err(invalid("lease", format!("{lease} is out of range; use 0.2 to 600 seconds")));
    }
    if !GROUP_BYTES.contains(&group.len()) || group.contains(char::is_control) {
        return Err(invalid("group", "use 1 to 200 bytes of printable text"));
    }
    let (name, lease) = (group.to_owned(), Duration::from_secs_f64(lease));
    let group = Group::new(&node, group, arbiter).lease(lease).fitness(move || fitness);
    spawn(async move {
        let seat = tokio::select! {
            seat = group.campaign() => RwLock::new(Some(seat)),
            () = node.stopped() => return Err(of_node(NodeError::Stopped)),
        };
        let held = Held { node, group: name, seat, resigned: watch::Sender::new(false) };
        Ok(Seat(ProcessBound::new(Arc::new(held))))
    })
}

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Seat(ProcessBound<Arc<Held>>);

struct Held {
    node: Node,
    group: String,
    seat: RwLock<Option<headcount_lead::Seat>>,
    /// Makes the readers of `seat` let go of it.
    resigned: watch::Sender<bool>,
}

#[pymethods]
impl Seat {
    fn token(&self) -> PyResult<u64> {
        let Held { node, group, seat, resigned } = &**self.0.get()?;
        let seat = seat.try_read().ok().filter(|_| !*resigned.borrow() && node.condition().running);
        seat.and_then(|seat| Some(seat.as_ref()?.token().ok()?.0)).ok_or_else(|| {
            SeatLostError::new_err(format!(
                "this node does not lead {group} any more; stop what only its leader may do"
            ))
        })
    }

    /// Says why the leader must stop, once it must.
    fn ended(&self) -> PyResult<Source> {
        let held = Arc::clone(self.0.get()?);
        spawn(async move {
            let (seat, mut resigned) = (held.seat.read().await, held.resigned.subscribe());
            let Some(seat) = seat.as_ref() else { return Ok("it has resigned") };
            Ok(tokio::select! {
                () = seat.lost() => "the voters did not renew its lease in time",
                () = seat.must_resign() => "it was asked to resign",
                () = held.node.stopped() => "it has stopped",
                _ = resigned.wait_for(|resigned| *resigned) => "it has resigned",
            })
        })
    }

    /// Gives the seat back. This goes on if the caller is cancelled.
    fn resign(&self) -> PyResult<Source> {
        let held = Arc::clone(self.0.get()?);
        held.resigned.send_replace(true);
        let resigning = handle()?.spawn(async move {
            let seat = held.seat.write().await.take();
            if let Some(seat) = seat.filter(|_| held.node.condition().running) {
                // Without an answer the lease ends by itself.
                let _ = timeout(seat.left(), seat.resign()).await;
            }
        });
        spawn(async { Ok(resigning.await.is_ok()) })
    }
}
