//! Calls to voters, and openraft's transport on top of them.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::error::{
    Fatal, PayloadTooLarge, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{RaftNetwork, RaftNetworkFactory, Snapshot, Vote};

use crate::contact::Contact;
use crate::message::{Reply, Request, VoterRequest};
use crate::snapshots::Transfer;
use crate::state::Types;

/// The prefix of the error for an unknown request, in all releases.
pub(crate) const UNREADABLE: &str = "unreadable request";

/// Why a call to a voter failed. The text is sent to other voters and shown to operators.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    #[error("no answer")]
    Timeout,
    /// The voter does not know this kind of request.
    #[error("it runs an older release")]
    Older,
    #[error("{0}")]
    Other(String),
}

impl CallError {
    /// Translates the text of [`Reply::Failed`], which is all that released voters send.
    pub(crate) fn from_reason(reason: String) -> CallError {
        if reason.starts_with(UNREADABLE) { CallError::Older } else { CallError::Other(reason) }
    }

    pub(crate) fn other(error: impl ToString) -> CallError {
        CallError::Other(error.to_string())
    }
}

/// Carries requests to voters.
pub trait Network: Send + Sync + 'static {
    /// Passes the request to [`Voter::answer`](crate::Voter::answer) of the named voter, and returns its answer. Fails
    /// if the voter cannot be reached. The caller applies its own timeout.
    fn call(
        &self,
        voter: &str,
        request: Vec<u8>,
    ) -> impl Future<Output = io::Result<Vec<u8>>> + Send;
}

/// Calls voters, and remembers which of them did not answer the last call, and why.
#[derive(Debug)]
pub(crate) struct Peers<N> {
    network: N,
    /// The configured minimum heartbeat.
    pub(crate) heartbeat: Duration,
    silent: Mutex<BTreeMap<String, String>>,
}

impl<N: Network> Peers<N> {
    pub(crate) fn new(network: N, heartbeat: Duration) -> Peers<N> {
        Peers { network, heartbeat, silent: Mutex::default() }
    }

    pub(crate) async fn call(
        &self,
        voter: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let result = self.call_untracked(voter, request, limit).await;
        match &result {
            Ok(_) => self.silent().remove(voter),
            // An older voter that does not know this client request still takes part in Raft, so it is not marked as
            // silent.
            Err(CallError::Older)
                if matches!(request, Request::Ask(_) | Request::Voter(_, VoterRequest::Ask(_))) =>
            {
                None
            }
            Err(error) => self.silent().insert(voter.to_owned(), error.to_string()),
        };
        result
    }

    /// Calls a voter without recording whether it answered.
    pub(crate) async fn call_untracked(
        &self,
        voter: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let request = serde_json::to_vec(request).map_err(CallError::other)?;
        let called = tokio::time::timeout(limit, self.network.call(voter, request)).await;
        let answer = called.map_err(|_| CallError::Timeout)?.map_err(CallError::other)?;
        match serde_json::from_slice(&answer) {
            Ok(Reply::Failed(reason)) => Err(CallError::from_reason(reason)),
            Ok(reply) => Ok(reply),
            Err(error) => Err(CallError::Other(format!("unreadable answer: {error}"))),
        }
    }

    /// The voters that did not answer the last call, and why.
    pub(crate) fn silent(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Formats the silent voters, each with its reason.
pub(crate) fn format_silent(silent: &BTreeMap<String, String>) -> String {
    let reasons: Vec<_> = silent.iter().map(|(voter, why)| format!("{voter}: {why}")).collect();
    reasons.join("; ")
}

/// Tells openraft how to reach the voters.
#[derive(Debug)]
pub(crate) struct Dialer<N> {
    pub(crate) peers: Arc<Peers<N>>,
    pub(crate) contact: Arc<Contact>,
}

/// Another voter, for openraft.
#[derive(Debug)]
pub(crate) struct Peer<N> {
    peers: Arc<Peers<N>>,
    contact: Arc<Contact>,
    id: u64,
    name: String,
}

impl<N: Network> RaftNetworkFactory<Types> for Dialer<N> {
    type Network = Peer<N>;

    async fn new_client(&mut self, id: u64, name: &String) -> Peer<N> {
        let (peers, contact) = (self.peers.clone(), self.contact.clone());
        Peer { peers, contact, id, name: name.clone() }
    }
}

impl<N: Network> Peer<N> {
    async fn call(&self, request: VoterRequest, limit: Duration) -> Result<Reply, Unreachable> {
        let request = Request::Voter(self.id, request);
        let reply = self.peers.call(&self.name, &request, limit).await;
        reply.map_err(|error| Unreachable::new(&io::Error::other(error)))
    }
}

/// Slightly less than openraft's timeout, so that the failure is recorded before openraft cancels the call.
fn limit(option: &RPCOption) -> Duration {
    option.hard_ttl() * 7 / 8
}

fn unexpected(reply: &Reply) -> Unreachable {
    Unreachable::new(&io::Error::other(format!("unexpected answer: {reply:?}")))
}

type RpcResult<T> = Result<T, RPCError<u64, String, RaftError<u64>>>;

impl<N: Network> RaftNetwork<Types> for Peer<N> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<u64>> {
        let half = request.entries.len() as u64 / 2;
        match self.call(VoterRequest::Append(request), limit(&option)).await {
            Ok(Reply::Append(response)) => Ok(response),
            Ok(other) => Err(unexpected(&other).into()),
            // The entries may be too many for a slow link.
            Err(_) if half > 0 => Err(PayloadTooLarge::new_entries_hint(half).into()),
            Err(error) => Err(error.into()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<u64>> {
        // By now this voter has voted for itself.
        let (candidate, heard) = (*request.vote.leader_id(), self.contact.heard());
        match self.call(VoterRequest::Vote(request), limit(&option)).await? {
            Reply::Vote(response, silence) => {
                if response.vote_granted {
                    let heard = heard.max(self.contact.now() - silence);
                    self.contact.record_vote(candidate, heard);
                }
                Ok(response)
            }
            other => Err(unexpected(&other).into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<Types>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        let Peer { peers, id, name, .. } = &*self;
        let transfer = Transfer { peers, id: *id, name, vote, limit: option.hard_ttl() };
        tokio::select! {
            sent = transfer.run(*snapshot.snapshot) => sent.map_err(|error| Unreachable::new(&error).into()),
            closed = cancel => Err(closed.into()),
        }
    }

    /// A short, constant delay, so that a returning voter hears from the Raft leader before it starts an election.
    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(self.peers.heartbeat))
    }
}
