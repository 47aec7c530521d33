//! The JSON messages between voters and clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_lead::ledger::{Advice, Order, Report, Status};
use headcount_lead::{Answer, ArbiterError, Claim, Token};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{LogId, Vote};
use rand::TryRng;
use rand::rngs::SysRng;
use serde::{Deserialize, Serialize};

use crate::state::{State, Types};
use crate::voters::Voters;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Asks for the voter's id and the state of its log. Also used to measure latency.
    Hello { voters: Vec<String> },
    /// From another voter, addressed to the voter with this id.
    Voter(u64, VoterRequest),
    /// A client's request. A follower forwards it to the Raft leader.
    Ask(Ask),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum VoterRequest {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
    Snapshot(Vote<u64>, State),
    SnapshotPart(Vote<u64>, SnapshotPart),
    /// Asks whether the recipient has also lost contact with the Raft leader.
    PreVote,
    /// Leadership transfer (Raft's `TimeoutNow`): the recipient should start an election.
    Lead,
    /// A client's request, forwarded to the Raft leader.
    Ask(Ask),
}

/// A piece of the JSON text of a [`State`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotPart {
    /// The last entry that the snapshot covers.
    pub(crate) applied: Option<LogId<u64>>,
    pub(crate) total_bytes: usize,
    pub(crate) offset: usize,
    pub(crate) text: String,
}

/// The methods of [`headcount_lead::Arbiter`] and of [`headcount_lead::ledger::Keeper`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    Claim(Claim),
    Release {
        group: String,
        token: Token,
    },
    Report {
        group: String,
        report: Report,
    },
    Order {
        group: String,
        order: Order,
        /// The same in all copies of one request. `None` if the system has no random numbers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<u64>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Hello {
        id: u64,
        is_new: bool,
        /// How long a write to this voter's disk takes.
        write_time: Duration,
        /// The ids of the voters in this voter's log.
        admitted: BTreeSet<u64>,
    },
    Append(AppendEntriesResponse<u64>),
    /// The vote, and the time since the voter last heard from a Raft leader.
    Vote(VoteResponse<u64>, Duration),
    Snapshot(SnapshotResponse<u64>),
    /// The snapshot is incomplete, and its next part must begin at this offset.
    SnapshotOffset(usize),
    PreVote(bool),
    Claim(Answer),
    Advice(Advice),
    Status(Status),
    Done,
    /// The voters that do not answer, and why.
    NoMajority(BTreeMap<String, String>),
    /// The request asks for something that is not allowed.
    Refused(String),
    /// This voter cannot handle the request. Another voter may be able to.
    Failed(String),
}

impl Ask {
    pub(crate) fn order(group: &str, order: &Order) -> Ask {
        Ask::Order { group: group.to_owned(), order: order.clone(), id: SysRng.try_next_u64().ok() }
    }

    /// How long to wait for an answer. A lease holder gives up after 55 % of the lease, and the sender
    /// of a report after half of it. So each request times out a little earlier, with an error that
    /// names the cause.
    pub(crate) fn limit(&self, voters: &Voters) -> Duration {
        match self {
            Ask::Claim(claim) => claim.lease / 100 * 54,
            Ask::Report { report, .. } => report.lease / 100 * 49,
            Ask::Release { .. } | Ask::Order { .. } => voters.heartbeat * 30,
        }
    }
}

impl Reply {
    pub(crate) fn into_answer(self) -> Result<Answer, ArbiterError> {
        match self {
            Reply::Claim(answer) => Ok(answer),
            other => Err(other.into_error()),
        }
    }

    pub(crate) fn into_advice(self) -> Result<Advice, ArbiterError> {
        match self {
            Reply::Advice(advice) => Ok(advice),
            other => Err(other.into_error()),
        }
    }

    pub(crate) fn into_status(self) -> Result<Status, ArbiterError> {
        match self {
            Reply::Status(status) => Ok(status),
            other => Err(other.into_error()),
        }
    }

    fn into_error(self) -> ArbiterError {
        ArbiterError::Refused(match self {
            Reply::Refused(reason) => reason,
            other => format!("unexpected answer {other:?}"),
        })
    }
}
