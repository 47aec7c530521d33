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
    /// The index of the voter that is asked first: usually the one that answered last.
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
        let answer = self.hedging.ask(&self.voters, first, limit, call).await;
        // On a slow link, only the first voters of a request have enough time to answer.
        let next = (first + 1) % self.voters.names.len();
        self.preferred.store(answer.as_ref().map_or(next, |(voter, _)| *voter), Ordering::Relaxed);
        Ok(answer?.1)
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
    ///
    /// No pause takes more than half of the remaining time. So every voter is called, and a call that
    /// waits for TCP's backoff after an outage gets another one beside it.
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
        // Unlike an addition, `sleep` takes any duration.
        let deadline = tokio::time::sleep(limit).deadline();
        let mut call_count = 0;

        loop {
            if next_call <= Instant::now() {
                let voter = idle.pop_front().unwrap_or((first + call_count) % count);
                call_count += 1;
                last_call = Instant::now();
                let longest = ((deadline - last_call) / 2).max(limit / 16);
                let pause = match idle.is_empty() {
                    true => longest,
                    // The pause doubles with each unanswered call.
                    false => longest.min(first_pause * (1 << calls.len())),
                };
                next_call = last_call + pause.max(voters.heartbeat);
                let called = call(&voters.names[voter]);
                calls.push(async move { (voter, last_call, called.await) });
            }
            tokio::select! {
                () = sleep_until(next_call) => {}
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
                () = sleep_until(deadline) => break,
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
