//! One of the voters.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, PoisonError};

use futures_util::future::BoxFuture;
use headcount_lead::ledger::{Advice, Clerk, Keeper, Order, Report, Status};
use headcount_lead::{Answer, Arbiter, ArbiterError, Claim, Token};
use openraft::Vote;
use openraft::raft::AppendEntriesResponse;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::leader::Failure;
use crate::log_isolation::raft_call;
use crate::message::{Ask, Reply, Request, SnapshotPart, VoterRequest};
use crate::network::{CallError, LOST_LOG, Network, UNREADABLE};
use crate::problem::VoterProblem;
use crate::shared::SharedState;
use crate::state::State;
use crate::storage::snapshot;

/// One of the voters that grant seats. Stops when all of its clones are dropped.
pub struct Voter<N: Network>(pub(crate) Arc<SharedState<N>>);

impl<N: Network> Clone for Voter<N> {
    fn clone(&self) -> Voter<N> {
        Voter(self.0.clone())
    }
}

impl<N: Network> fmt::Debug for Voter<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Voter").field(&self.0.name).finish()
    }
}

impl<N: Network> Voter<N> {
    /// Answers a request that came by the [`Network`] of a voter or a client. The future is boxed,
    /// so that a network in memory can call this from [`Network::call`].
    pub fn answer<'a>(&'a self, request: &'a [u8]) -> BoxFuture<'a, Vec<u8>> {
        Box::pin(async {
            let reply = match serde_json::from_slice(request) {
                Ok(request) => self.0.reply(request).await,
                Err(error) => Reply::Failed(format!("{UNREADABLE}: {error}")),
            };
            serde_json::to_vec(&reply).unwrap_or_default()
        })
    }

    /// The Raft leader, as far as this voter knows.
    pub fn leader(&self) -> Option<String> {
        self.0.leader().map(|(_, name)| name)
    }

    /// The current problem that prevents or endangers leases, if there is one.
    pub fn problem(&self) -> Option<VoterProblem> {
        self.0.problem.get()
    }

    /// The groups with a ledger, as far as this voter knows. Only the Raft leader knows their
    /// candidates.
    pub fn groups(&self) -> BTreeMap<String, Status> {
        let now = self.0.contact.now();
        let machine = self.0.running().machine;
        let leads = self.0.is_raft_leader();
        let own = self.0.clerk.lock().unwrap_or_else(PoisonError::into_inner);
        let empty = Clerk::new(now);
        let clerk = if leads { &own.1 } else { &empty };
        let state = machine.state();
        let status =
            |group: &String| (group.clone(), clerk.status(now, group, &state.account(group)));
        state.ledgers.keys().map(status).collect()
    }

    /// Call this just before the process exits. The Raft leader of three voters transfers its role,
    /// so that claims need not wait for an election timeout. Among five voters, it decides requests
    /// until it stops or is replaced.
    pub async fn hand_over(&self) {
        self.0.hand_over().await;
    }

    async fn ask(&self, ask: Ask) -> Result<Reply, ArbiterError> {
        let SharedState { name, voters, peers, hedging, .. } = &*self.0;
        let own = voters.names.iter().position(|voter| voter == name).unwrap_or_default();
        let limit = ask.limit(voters);
        let request = Request::Ask(ask.clone());
        let call = async |voter: &str| match voter == name {
            true => match self.0.serve(ask.clone(), true).await {
                // Retry, as for a remote voter: another voter may be able to answer.
                Reply::Failed(reason) => Err(CallError::from_reason(reason)),
                reply => Ok(reply),
            },
            false => peers.call_untracked(voter, &request, limit).await,
        };
        Ok(hedging.ask(voters, own, limit, call).await?.1)
    }
}

impl<N: Network> Arbiter for Voter<N> {
    async fn claim(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        self.ask(Ask::Claim(claim.clone())).await?.into_answer()
    }

    async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        self.ask(Ask::Release { group: group.to_owned(), token }).await.map(drop)
    }
}

impl<N: Network> Keeper for Voter<N> {
    async fn report(&self, group: &str, report: &Report) -> Result<Advice, ArbiterError> {
        self.ask(Ask::Report { group: group.to_owned(), report: report.clone() })
            .await?
            .into_advice()
    }

    async fn order(&self, group: &str, order: &Order) -> Result<Status, ArbiterError> {
        self.ask(Ask::order(group, order)).await?.into_status()
    }
}

impl<N: Network> SharedState<N> {
    async fn reply(&self, request: Request) -> Reply {
        match request {
            Request::Hello { voters } if voters != self.voters.names => {
                Reply::Failed(format!("it has other voters in its configuration: {}", self.voters))
            }
            Request::Hello { .. } => match self.running().raft.is_initialized().await {
                Ok(has_log) => Reply::Hello {
                    id: self.id,
                    is_new: !has_log,
                    write_time: self.latency.write_time(),
                    admitted: self.admitted_ids(),
                },
                Err(fatal) => stopped(&fatal),
            },
            Request::Voter(id, _) if id != self.id => Reply::Failed(LOST_LOG.to_owned()),
            Request::Voter(_, request) => self.reply_to_voter(request).await,
            Request::Ask(ask) => self.serve(ask, true).await,
        }
    }

    async fn reply_to_voter(&self, request: VoterRequest) -> Reply {
        let raft = self.running().raft;
        let reply = match request {
            VoterRequest::Ask(ask) => return self.serve(ask, false).await,
            VoterRequest::Append(request) => {
                self.contact.record_contact();
                let committed = request.leader_commit;
                let response = raft_call(raft.append_entries(request)).await;
                let is_outdated = matches!(response, Ok(AppendEntriesResponse::HigherVote(_)));
                if let Some(entry) = committed.filter(|_| !is_outdated) {
                    self.first_commit_index.get_or_init(|| entry.index);
                }
                response.map(Reply::Append)
            }
            VoterRequest::Vote(request) => {
                let voted = raft_call(raft.vote(request)).await;
                voted.map(|vote| Reply::Vote(vote, self.contact.silence()))
            }
            VoterRequest::Snapshot(vote, state) => return self.install_snapshot(vote, state).await,
            VoterRequest::SnapshotPart(vote, part) => {
                return self.receive_snapshot_part(vote, part).await;
            }
            VoterRequest::Lead => {
                raft.trigger().elect().await.map(|()| Reply::Done).map_err(Into::into)
            }
            VoterRequest::PreVote => {
                let hears_leader = self.hears_leader().await;
                hears_leader.map(|hears| Reply::PreVote(!hears)).map_err(Into::into)
            }
        };
        reply.unwrap_or_else(|error| stopped(&error))
    }

    async fn receive_snapshot_part(&self, vote: Vote<u64>, part: SnapshotPart) -> Reply {
        let text = match self.incoming.add(vote, &part) {
            Ok(text) => text,
            Err(next) => return Reply::SnapshotOffset(next),
        };
        match spawn_blocking(move || serde_json::from_str(&text)).await {
            Ok(Ok(state)) => self.install_snapshot(vote, state).await,
            Ok(Err(error)) => Reply::Failed(format!("it cannot read the snapshot: {error}")),
            Err(error) => stopped(&error),
        }
    }

    async fn install_snapshot(&self, vote: Vote<u64>, state: State) -> Reply {
        self.incoming.clear();
        let installed =
            raft_call(self.running().raft.install_full_snapshot(vote, snapshot(state))).await;
        installed.map_or_else(|error| stopped(&error), Reply::Snapshot)
    }

    /// Decides the request if this voter is the Raft leader. Otherwise forwards it to the leader,
    /// if `may_forward`.
    async fn serve(&self, mut ask: Ask, may_forward: bool) -> Reply {
        // Forwarding voters check bans too, because gossip may not have brought a ban to the Raft
        // leader yet.
        match &mut ask {
            Ask::Claim(Claim { candidate, .. }) if self.is_banned(&candidate.name) => {
                return Reply::Refused(format!("{} is banned", candidate.name));
            }
            // A banned member's position still counts, but the member must not be chosen as the
            // next leader.
            Ask::Report { report, .. } => report.stands &= !self.is_banned(&report.member),
            _ => {}
        }

        // Less than the client's limit, so that the client learns which voters do not answer.
        let limit = ask.limit(&self.voters) / 8 * 7;
        let leader = self.leader().filter(|(id, _)| *id == self.id || may_forward);
        let Some((id, name)) = leader else { return Reply::NoMajority(self.peers.silent()) };
        let reply = async {
            if id == self.id {
                return timeout(limit, self.decide_unless_stopping(ask)).await.ok()?;
            }
            let request = Request::Voter(id, VoterRequest::Ask(ask));
            self.peers.call(&name, &request, limit).await.ok()
        };
        let reply = tokio::select! {
            biased;
            reply = reply => reply,
            () = self.leader_change(id) => None,
        };
        reply.unwrap_or_else(|| Reply::NoMajority(self.peers.silent()))
    }

    /// `None` if this voter cannot decide as the Raft leader.
    async fn decide_unless_stopping(&self, ask: Ask) -> Option<Reply> {
        let is_stopping = self.is_stopping.read().await;
        if *is_stopping {
            return None;
        }
        match self.serve_as_leader(ask).await {
            Ok(reply) => Some(reply),
            Err(Failure::Stopped(fatal)) => Some(stopped(&fatal)),
            Err(Failure::NotLeading) => None,
        }
    }
}

fn stopped(error: &impl fmt::Display) -> Reply {
    Reply::Failed(format!("it has stopped: {error}; restart it if that lasts"))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io;

    use super::*;
    use crate::voters::Voters;

    struct Alone;

    impl Network for Alone {
        async fn call(&self, _: &str, _: Vec<u8>) -> io::Result<Vec<u8>> {
            Err(io::ErrorKind::NotFound.into())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopped_local_voter_returns_unreachable_instead_of_refused() {
        let (voters, folder) = (Voters::new(["a"]).unwrap(), tempfile::tempdir().unwrap());
        let voter = Voter::start("a", voters, folder.path(), Alone).await.unwrap();
        voter.order("g", &Order::Look).await.unwrap();
        voter.0.running().raft.shutdown().await.unwrap();
        let answer = voter.order("g", &Order::Look).await;
        assert_matches!(answer, Err(ArbiterError::Unreachable(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_panic_the_raft_leader_stays_stopped_and_says_so() {
        let (voters, folder) = (Voters::new(["a"]).unwrap(), tempfile::tempdir().unwrap());
        let voter = Voter::start("a", voters, folder.path(), Alone).await.unwrap();
        voter.order("g", &Order::Look).await.unwrap();
        voter.0.running().raft.external_request(|_| panic!("a fault in openraft"));
        tokio::time::sleep(std::time::Duration::from_secs(60)).await;
        assert_matches!(voter.problem(), Some(VoterProblem::Crashed(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_own_file_is_opened_again() {
        let (voters, folder) = (Voters::new(["a"]).unwrap(), tempfile::tempdir().unwrap());
        let voter = Voter::start("a", voters, folder.path(), Alone).await.unwrap();
        let reopen = |id| crate::voter_file::reopen(&voter.0.disk, id).is_ok();
        assert!(!reopen(voter.0.id ^ 1) && reopen(voter.0.id));
        let files = || Vec::from_iter(folder.path().read_dir().unwrap().flatten());
        files().iter().for_each(|file| std::fs::remove_file(file.path()).unwrap());
        assert!(!reopen(voter.0.id) && files().is_empty());
    }
}
