//! Leader election.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use headcount::{Node, NodeError};
use headcount_arbiter::{Elections, Voters};
use headcount_lead::Leader;
use pyo3::prelude::*;
use tokio::sync::{RwLock, watch};
use tokio::time::timeout;

use crate::error::{SeatLostError, invalid, of_node};
use crate::fork::ProcessBound;
use crate::options::Options;
use crate::runtime::{handle, spawn};
use crate::source::Source;

const LEASE_SECONDS: RangeInclusive<f64> = 0.2..=600.0;

const GROUP_BYTES: RangeInclusive<usize> = 1..=200;

/// The group, the member and its token.
pub(crate) type LeaderRow = (String, String, u64);

pub(crate) fn row(leader: Leader) -> LeaderRow {
    (leader.group, leader.member, leader.token.0)
}

/// Makes the node a voter or a client of the voters. `None` if the options name no voters that can
/// elect leaders.
pub(crate) async fn elections(node: &Node, options: &Options) -> PyResult<Option<Elections>> {
    let Some(directory) = &options.arbiter else {
        return Ok(Voters::new(&options.voters).ok().map(|voters| Elections::client(node, voters)));
    };
    let voter = Elections::voter(node, voters_of(node.address(), options)?, directory).await;
    voter.map(Some).map_err(|error| invalid("arbiter", error))
}

/// Fails as [`elections`] would for a node with this name and address.
pub(crate) async fn check_voter(
    name: &str,
    address: SocketAddr,
    options: &Options,
) -> PyResult<()> {
    let Some(directory) = &options.arbiter else { return Ok(()) };
    let checked = Elections::check_voter(name, &voters_of(address, options)?, directory).await;
    checked.map_err(|error| invalid("arbiter", error))
}

/// The list for a voter at this address.
fn voters_of(address: SocketAddr, options: &Options) -> PyResult<Voters> {
    if options.plain && !address.ip().is_loopback() {
        let problem = "any host could elect leaders in an unencrypted cluster; use a ticket";
        return Err(invalid("arbiter", problem));
    }
    Voters::new(&options.voters).map_err(|error| invalid("voters", error))
}

/// Checks the arguments first, so that the error names the one that is wrong.
pub(crate) fn campaign(
    node: Node,
    elections: Option<&Elections>,
    group: &str,
    lease: f64,
    fitness: i64,
) -> PyResult<Source> {
    let remedy = "leaders need voters; give every node the same 1, 3 or 5 names in voters=, \
                  and each of these a directory in arbiter=";
    let elections = elections.ok_or_else(|| invalid("voters", remedy))?;
    if !LEASE_SECONDS.contains(&lease) {
        return Err(invalid("lease", format!("{lease} is out of range; use 0.2 to 600 seconds")));
    }
    if !GROUP_BYTES.contains(&group.len()) || group.contains(char::is_control) {
        return Err(invalid("group", "use 1 to 200 bytes of printable text"));
    }
    let name = group.to_owned();
    let lease = Duration::from_secs_f64(lease);
    let group = elections.group(group).lease(lease).fitness(move || fitness);
    spawn(async move {
        // The arguments are valid, so the node has left or stopped.
        let seat = group.try_campaign().await.map_err(|_| of_node(NodeError::Stopped))?;
        let seat = RwLock::new(Some(seat));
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
            let seat = held.seat.read().await;
            let mut resigned = held.resigned.subscribe();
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
