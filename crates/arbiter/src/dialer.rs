//! openraft's transport, on top of the calls to voters.

use std::io;
use std::sync::Arc;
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
use crate::network::{Network, Peers};
use crate::snapshots::Transfer;
use crate::state::Types;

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
        let peers = self.peers.clone();
        let contact = self.contact.clone();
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

/// Slightly less than openraft's timeout, so that the failure is recorded before openraft cancels
/// the call.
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
        let candidate = *request.vote.leader_id();
        let heard = self.contact.heard();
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

    /// A short, constant delay, so that a returning voter hears from the Raft leader before it
    /// starts an election.
    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(self.peers.heartbeat))
    }
}
