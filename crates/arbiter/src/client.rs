//! Sends requests to the voters.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use headcount_lead::ledger::{Advice, Keeper, Order, Report, Status};
use headcount_lead::{Answer, Arbiter, ArbiterError, Claim, Token};
use tokio::time::{Instant, sleep_until};

use crate::message::{Ask, Reply, Request};
use crate::network::{CallError, Network, Peers, format_silent};
use crate::voters::Voters;

/// The arbiter for members that are not voters.
#[derive(Debug)]
pub struct Client<N> {
    voters: Voters,
    peers: Peers<N>,
    /// The index of the voter that answered last. It is asked first.
    preferred: AtomicUsize,
    hedging: Hedging,
}

impl<N: Network> Client<N> {
    /// Asks these voters.
    pub fn new(voters: Voters, network: N) -> Client<N> {
        let peers = Peers::new(network, voters.heartbeat);
        Client { voters, peers, preferred: AtomicUsize::new(0), hedging: Hedging::default() }
    }

    async fn ask(&self, ask: Ask) -> Result<Reply, ArbiterError> {
        let limit = ask.limit(&self.voters);
        let request = Request::Ask(ask);
        let call = |voter| self.peers.call_untracked(voter, &request, limit);
        let first = self.preferred.load(Ordering::Relaxed);
        let (voter, reply) = self.hedging.ask(&self.voters, first, limit, call).await?;
        self.preferred.store(voter, Ordering::Relaxed);
        Ok(reply)
    }
}

impl<N: Network> Arbiter for Client<N> {
    async fn claim(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        self.ask(Ask::Claim(claim.clone())).await?.into_answer()
    }

    async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        self.ask(Ask::Release { group: group.to_owned(), token }).await.map(drop)
    }
}

impl<N: Network> Keeper for Client<N> {
    async fn report(&self, group: &str, report: &Report) -> Result<Advice, ArbiterError> {
        self.ask(Ask::Report { group: group.to_owned(), report: report.clone() })
            .await?
            .into_advice()
    }

    async fn order(&self, group: &str, order: &Order) -> Result<Status, ArbiterError> {
        self.ask(Ask::order(group, order)).await?.into_status()
    }
}

/// Sends hedged requests. Each unanswered call needs a connection of its own, so on a slow link, the
/// further calls start later.
#[derive(Debug, Default)]
pub(crate) struct Hedging {
    /// The time of the last call that had an answer. Its whole request may have waited for an
    /// election, which says nothing about the link.
    answer_time: Mutex<Duration>,
}

impl Hedging {
    /// Calls the voter at index `first`, and then one voter after the other, until a voter has an
    /// answer or `limit` has passed. Returns that voter's index and reply.
    pub(crate) async fn ask<'a, F, C>(
        &self,
        voters: &'a Voters,
        first: usize,
        limit: Duration,
        call: F,
    ) -> Result<(usize, Reply), ArbiterError>
    where
        F: Fn(&'a str) -> C,
        C: Future<Output = Result<Reply, CallError>>,
    {
        let count = voters.names.len();
        let mut idle: VecDeque<usize> = (0..count).map(|i| (first + i) % count).collect();
        let mut calls = FuturesUnordered::new();
        let no_answer = |name: &String| (name.clone(), CallError::Timeout.to_string());
        let mut silent: BTreeMap<_, _> = voters.names.iter().map(no_answer).collect();
        let mut no_majority: Option<BTreeMap<_, _>> = None;
        let answer_time = || self.answer_time.lock().unwrap_or_else(PoisonError::into_inner);
        let first_pause = voters.heartbeat.max(*answer_time() * 2);
        let mut last_call = Instant::now();
        let mut next_call = last_call;
        let give_up = tokio::time::sleep(limit);
        tokio::pin!(give_up);

        loop {
            if let Some(voter) = idle.pop_front_if(|_| next_call <= Instant::now()) {
                // The pause doubles with each unanswered call, but leaves the next voter time to answer.
                let pause = (first_pause * (1 << calls.len())).min(limit / 2).max(voters.heartbeat);
                last_call = Instant::now();
                next_call = last_call + pause;
                let called = call(&voters.names[voter]);
                calls.push(async move { (voter, last_call, called.await) });
            }
            tokio::select! {
                () = sleep_until(next_call), if !idle.is_empty() => {}
                Some((voter, begun, reply)) = calls.next() => {
                    match reply {
                        Ok(Reply::NoMajority(found)) => {
                            silent.remove(&voters.names[voter]);
                            // Keep the reply that names the most unreachable voters.
                            no_majority = no_majority.into_iter().chain([found]).max_by_key(BTreeMap::len);
                        }
                        Ok(reply) => {
                            *answer_time() = begun.elapsed();
                            return Ok((voter, reply));
                        }
                        Err(error) => {
                            silent.insert(voters.names[voter].clone(), error.to_string());
                        }
                    }
                    idle.push_back(voter);
                    next_call = last_call + voters.heartbeat;
                }
                () = &mut give_up => break,
            }
        }

        Err(match no_majority {
            Some(found) if found.is_empty() => {
                ArbiterError::NoMajority("they have not agreed on a leader yet".to_owned())
            }
            Some(found) => ArbiterError::NoMajority(format_silent(&found)),
            None => ArbiterError::Unreachable(format_silent(&silent)),
        })
    }
}
