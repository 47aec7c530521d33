//! Shards that never have two owners, however the network is cut.
//!
//! Hashing says which member should ask for a shard. It owns the shard only while a majority of
//! fixed voters lease it to its process. Any two majorities share a voter, and a voter leases a
//! shard to one process at a time.
//!
//! A process may pause right after [`Leases::owned`]. Storage that must refuse its late writes
//! needs the fencing tokens of `headcount-lead`.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use headcount::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::shards::{SHARDS, holds_shards, key};

/// How long a voter is bound.
const LEASE: Duration = Duration::from_secs(5);

/// How long an owner relies on a lease. It is shorter, because clocks run at different rates.
const TRUSTED: Duration = Duration::from_secs(4);

/// The pause between requests, and the time for their answers.
const ROUND: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
struct Request {
    process: u64,
    shards: Vec<usize>,
}

/// When each lease of this process ends.
pub(crate) struct Leases(watch::Receiver<BTreeMap<usize, Instant>>);

impl Leases {
    /// Votes and asks for leases until the node stops. All members must name the same voters.
    pub(crate) fn start(node: &Node, voters: &'static [&'static str]) -> Leases {
        vote(node);
        let node = node.clone();
        let (ends, leases) = watch::channel(BTreeMap::new());
        tokio::spawn(async move {
            while node.condition().running {
                // Counted from before the request, so the lease ends here before it does at any
                // voter.
                let end = Instant::now() + TRUSTED;
                let won = ask(&node, voters).await.unwrap_or_default();
                ends.send_modify(|ends| ends.extend(won.into_iter().map(|shard| (shard, end))));
                sleep(ROUND).await;
            }
        });
        Leases(leases)
    }

    /// The shards that this process owns at this moment.
    pub(crate) fn owned(&self) -> Vec<usize> {
        let ends = self.0.borrow();
        let now = Instant::now();
        ends.iter().filter(|(_, end)| **end > now).map(|(shard, _)| *shard).collect()
    }
}

/// Grants each requested shard that no other process has a lease on.
fn vote(node: &Node) {
    // An earlier process of this voter may have leased any shard.
    let leases = Mutex::new([(None, Instant::now() + LEASE); SHARDS]);
    let grant = move |body: &[u8]| {
        let Request { process, mut shards } = serde_json::from_slice(body)?;
        let mut leases = leases.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        shards.retain(|shard| match leases.get_mut(*shard) {
            Some((holder, end)) if *holder == Some(process) || *end <= now => {
                *holder = Some(process);
                *end = now + LEASE;
                true
            }
            _ => false,
        });
        serde_json::to_vec(&shards).map(Into::into)
    };
    node.try_serve("leases", move |call| std::future::ready(grant(&call.body)));
}

/// Asks for the shards that belong here. Returns those that a majority grants.
async fn ask(node: &Node, voters: &'static [&'static str]) -> Option<Vec<usize>> {
    let process = node.own()?.life().instance.as_u64();
    let shards = (0..SHARDS).filter(|shard| node.owns(key(*shard), holds_shards)).collect();
    let request = serde_json::to_vec(&Request { process, shards }).ok()?;
    let mut calls = JoinSet::new();
    for voter in voters {
        let node = node.clone();
        let request = request.clone();
        calls.spawn(async move {
            let answer = timeout(ROUND, node.call_repeatable(voter, "leases", request)).await;
            serde_json::from_slice::<Vec<usize>>(&answer.ok()?.ok()?).ok()
        });
    }
    let grants = calls.join_all().await;
    let votes = |shard: &usize| grants.iter().flatten().filter(|it| it.contains(shard)).count();
    Some((0..SHARDS).filter(|shard| votes(shard) > voters.len() / 2).collect())
}

#[cfg(test)]
mod tests {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::shards::{holding_shards, start_cluster};

    const VOTERS: &[&str] = &["n0", "n1", "n2", "n3", "n4"];

    /// The number of shards with an owner. Fails if one has two.
    fn owned_once(all: &[Leases]) -> usize {
        let mut owned: Vec<usize> = all.iter().flat_map(Leases::owned).collect();
        owned.sort_unstable();
        assert!(owned.is_sorted_by(|a, b| a < b), "a shard has two owners: {owned:?}");
        owned.len()
    }

    #[tokio::test(start_paused = true)]
    async fn no_shard_has_two_owners_through_cuts_and_restarts() {
        let mut cluster = start_cluster(VOTERS.len()).await;
        let mut all: Vec<_> = cluster.nodes().map(|node| Leases::start(node, VOTERS)).collect();
        cluster.until(|| owned_once(&all) == SHARDS).await;
        cluster.cut(&VOTERS[..2], &VOTERS[2..]);
        cluster.until(|| owned_once(&all) == SHARDS && owned_once(&all[..2]) == 0).await;

        let mut random = Xoshiro256PlusPlus::seed_from_u64(1);
        for _ in 0..30 {
            cluster.heal();
            let (some, others): (Vec<&str>, Vec<&str>) =
                VOTERS.iter().partition(|_| random.random_bool(0.5));
            match random.random_range(0..4) {
                0 => cluster.cut(some, others),
                1 => cluster.cut_one_way(some, others),
                2 => {
                    for name in some {
                        cluster.kill(name).await;
                        all.push(Leases::start(&cluster.add(name, holding_shards).await, VOTERS));
                    }
                }
                _ => {}
            }
            for _ in 0..random.random_range(20..300) {
                sleep(Duration::from_millis(50)).await;
                owned_once(&all);
            }
        }
        cluster.heal();
        cluster.until(|| owned_once(&all) == SHARDS).await;
    }
}
