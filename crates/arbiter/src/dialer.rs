//! openraft's transport, on top of the calls to voters.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::error::{
    Fatal, PayloadTooLarge, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{RaftNetwork, RaftNetworkFactory, Snapshot, Vote};

use crate::appends::Appends;
use crate::contact::Contact;
use crate::known_logs::KnownLogs;
use crate::message::{Reply, Request, VoterRequest};
use crate::network::{CallError, Network, Peers};
use crate::snapshots::Transfer;
use crate::state::Types;

/// Tells openraft how to reach the voters.
#[derive(Debug)]
pub(crate) struct Dialer<N> {
    peers: Arc<Peers<N>>,
    contact: Arc<Contact>,
    known_logs: Arc<KnownLogs>,
    /// By the id of the follower. openraft makes a new [`Peer`] for each confirmation.
    appends: BTreeMap<u64, Appends>,
}

/// Another voter, for openraft.
#[derive(Debug)]
pub(crate) struct Peer<N> {
    peers: Arc<Peers<N>>,
    contact: Arc<Contact>,
    known_logs: Arc<KnownLogs>,
    appends: Appends,
    id: u64,
    name: String,
}

impl<N> Dialer<N> {
    pub(crate) fn new(
        peers: Arc<Peers<N>>,
        contact: Arc<Contact>,
        known_logs: Arc<KnownLogs>,
    ) -> Dialer<N> {
        Dialer { peers, contact, known_logs, appends: BTreeMap::new() }
    }
}

impl<N: Network> RaftNetworkFactory<Types> for Dialer<N> {
    type Network = Peer<N>;

    async fn new_client(&mut self, id: u64, name: &String) -> Peer<N> {
        // A voter that has lost its log returns with another id.
        self.appends.retain(|other, appends| *other == id || !appends.is_unused());
        let start = || Appends::start(self.peers.clone(), id, name.clone());
        Peer {
            appends: self.appends.entry(id).or_insert_with(start).clone(),
            peers: self.peers.clone(),
            contact: self.contact.clone(),
            known_logs: self.known_logs.clone(),
            id,
            name: name.clone(),
        }
    }
}

type RpcResult<T> = Result<T, RPCError<u64, String, RaftError<u64>>>;

impl<N: Network> RaftNetwork<Types> for Peer<N> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<u64>> {
        let half = request.entries.len() as u64 / 2;
        match self.appends.send(request).await {
            Ok(response) => Ok(response),
            // The entries may be too many for a slow link.
            Err(_) if half > 0 => Err(PayloadTooLarge::new_entries_hint(half).into()),
            Err(error) => Err(Unreachable::new(&error).into()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<u64>> {
        // By now this voter has voted for itself.
        let candidate = *request.vote.leader_id();
        let heard = self.contact.heard();
        let request = Request::Voter(self.id, VoterRequest::Vote(request));
        let limit = self.peers.call_limit();
        match self.peers.call(&self.name, &request, limit).await {
            Ok(Reply::Vote(response, silence)) => {
                self.known_logs.record(self.id, response.last_log_id, limit);
                if response.vote_granted {
                    let heard = heard.max(self.contact.now() - silence);
                    self.contact.record_vote(candidate, heard);
                }
                Ok(response)
            }
            Ok(other) => Err(Unreachable::new(&CallError::unexpected(&other)).into()),
            Err(error) => Err(Unreachable::new(&error).into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<Types>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        let Peer { peers, appends, id, name, .. } = &*self;
        let transfer = Transfer { peers, appends, id: *id, name, vote, limit: option.hard_ttl() };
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
