//! What gossip adds to an arbiter: all members know who leads, the fittest candidate asks first, and it asks at once
//! when the leader gives its seat back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use headcount::Node;
use headcount::store::{Changes, Store};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::arbiter::{Answer, Arbiter, ArbiterError, Claim, Token};
use crate::fitness::Fitness;
use crate::ledger::{Advice, Keeper, Order, Report, Status};

/// Each fitter candidate has this part of a lease to ask first. Together they have one lease at most.
const HEAD_START: u32 = 10;

/// The longest name of a group. It is a part of keys.
const GROUP_BYTES: usize = 200;

/// A candidate counts for so many leases after its last claim.
const CANDIDATE_LEASES: u32 = 4;

/// A leader that is asked to resign has this time to notice, which it does when it renews. The longest lease of an
/// agent is renewed every 150 s.
const RESIGN_TIME: Duration = Duration::from_secs(160);

/// The leader of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The group.
    pub group: String,
    /// The member.
    pub member: String,
    /// Its token. Each new leader has a larger one.
    pub token: Token,
    /// Since when, in Unix milliseconds.
    pub since_ms: u64,
}

/// What a leader tells all members.
#[derive(Serialize, Deserialize)]
struct Notice {
    token: Token,
    since_ms: u64,
}

/// An arbiter, and the members that compete for its seats.
#[derive(Debug)]
pub struct Contest<A> {
    node: Node,
    arbiter: Arc<A>,
}

impl<A> Clone for Contest<A> {
    fn clone(&self) -> Contest<A> {
        Contest { node: self.node.clone(), arbiter: Arc::clone(&self.arbiter) }
    }
}

impl<A: Arbiter> Contest<A> {
    /// Competes as the member that `node` is.
    pub fn new(node: Node, arbiter: Arc<A>) -> Contest<A> {
        Contest { node, arbiter }
    }

    /// The arbiter.
    pub fn arbiter(&self) -> &A {
        &self.arbiter
    }

    /// Asks for a seat, or to keep it. If another member has it, this waits up to a lease until it is free. The
    /// candidate with the highest fitness asks first.
    ///
    /// # Errors
    /// As [`Arbiter::claim`]; also if the group's name is too long.
    pub async fn claim(&self, claim: &Claim, fitness: i64) -> Result<Answer, ArbiterError> {
        self.compete(claim, fitness.into()).await
    }

    /// As [`Contest::claim`], for a fitness that may have decimals.
    ///
    /// # Errors
    /// As [`Contest::claim`].
    pub async fn compete(&self, claim: &Claim, fitness: Fitness) -> Result<Answer, ArbiterError> {
        let (store, group, lease) = (self.node.store(), &claim.group, claim.lease);
        let refused = |error: headcount::store::Error| ArbiterError::Refused(error.to_string());
        check_group(group)?;
        let before = leader(&self.node, group);
        let answer = match self.arbiter.claim(claim).await? {
            Answer::Taken { token, free_in, .. } => {
                let candidate = candidate_key(group);
                let time = lease * CANDIDATE_LEASES;
                store.set_for(candidate, fitness.to_string(), time).map_err(refused)?;
                // A dead leader keeps its seat until its lease is over.
                let _ = timeout(free_in, gone(&self.node, group, token, before)).await;
                let fitter = self.fitter_candidates(group, fitness).min(HEAD_START);
                sleep(fitter * (lease / HEAD_START)).await;
                self.arbiter.claim(claim).await?
            }
            answer => answer,
        };
        match answer {
            Answer::Granted(token) => {
                store.delete(candidate_key(group)).map_err(refused)?;
                let before = notice_of(store, group, self.node.name());
                let notice = before.filter(|notice| notice.token == token);
                let notice = notice.unwrap_or_else(|| Notice { token, since_ms: unix_ms() });
                let text = serde_json::to_string(&notice).unwrap_or_default();
                store.set_for(leader_key(group), text, lease).map_err(refused)?;
                let resigns =
                    store.prefix(&resign_key(group)).into_iter().any(|(_, key, value)| {
                        *key == *resign_key(group) && value == token.to_string()
                    });
                Ok(if resigns { Answer::Resign } else { answer })
            }
            // The candidate asks again at once, and waits here.
            Answer::Taken { holder, token, .. } => {
                Ok(Answer::Taken { holder, token, free_in: Duration::ZERO })
            }
            Answer::Resign => Ok(answer),
        }
    }

    /// Gives a seat back. Other candidates notice at once.
    ///
    /// # Errors
    /// As [`Arbiter::release`].
    pub async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        let released = self.arbiter.release(group, token).await;
        let store = self.node.store();
        if notice_of(store, group, self.node.name()).is_some_and(|notice| notice.token == token) {
            // Fails only for a key that cannot have been set.
            let _ = store.delete(leader_key(group));
        }
        released
    }

    /// How many other candidates are fitter. Of equal ones, the first in the alphabet is.
    fn fitter_candidates(&self, group: &str, fitness: Fitness) -> u32 {
        let (key, own) = (candidate_key(group), self.node.name());
        let candidates =
            self.node.store().prefix(&key).into_iter().filter(|(_, it, _)| **it == *key);
        let fitter = candidates.filter(|(member, _, value)| {
            let theirs = std::str::from_utf8(value).ok().and_then(|value| value.parse().ok());
            theirs.is_some_and(|theirs: Fitness| {
                theirs > fitness || theirs == fitness && member.as_str() < own
            })
        });
        u32::try_from(fitter.count()).unwrap_or(u32::MAX)
    }
}

impl<A: Keeper> Keeper for Contest<A> {
    async fn report(&self, group: &str, report: &Report) -> Result<Advice, ArbiterError> {
        check_group(group)?;
        self.arbiter.report(group, report).await
    }

    async fn order(&self, group: &str, order: &Order) -> Result<Status, ArbiterError> {
        check_group(group)?;
        self.arbiter.order(group, order).await
    }
}

fn check_group(group: &str) -> Result<(), ArbiterError> {
    if group.is_empty() || group.len() > GROUP_BYTES || group.chars().any(char::is_control) {
        let rule =
            format!("a group's name has 1 to {GROUP_BYTES} bytes without control characters");
        return Err(ArbiterError::Refused(rule));
    }
    Ok(())
}

/// Waits until a leader is gone that has been there, perhaps only `before` the arbiter answered. It has given its seat
/// back, or is dead.
async fn gone(node: &Node, group: &str, token: Token, before: Option<Leader>) {
    let has_token = |leader: Option<Leader>| leader.is_some_and(|leader| leader.token == token);
    let (mut was_there, mut changes) = (has_token(before), node.store().watch(&leader_key(group)));
    loop {
        let is_there = has_token(leader(node, group));
        if was_there && !is_there || changes.next().await.is_none() {
            return;
        }
        was_there |= is_there;
    }
}

/// The leaders that this node knows of, sorted by group.
pub fn leaders(node: &Node) -> Vec<Leader> {
    let mut leaders: Vec<Leader> = Vec::new();
    for (member, key, value) in node.store().prefix(LEADER) {
        let Ok(Notice { token, since_ms }) = serde_json::from_slice(&value) else { continue };
        let group = key[LEADER.len()..].to_owned();
        leaders.push(Leader { group, member: member.to_string(), token, since_ms });
    }
    // An earlier leader may not have noticed yet.
    leaders.sort_by(|a, b| (&a.group, b.token).cmp(&(&b.group, a.token)));
    leaders.dedup_by(|a, b| a.group == b.group);
    leaders
}

/// The leader of a group, as far as this node knows.
pub fn leader(node: &Node, group: &str) -> Option<Leader> {
    leaders(node).into_iter().find(|leader| leader.group == group)
}

/// Follows who leads each group, as far as a node knows.
#[derive(Debug)]
pub struct LeaderChanges {
    node: Node,
    store: Changes,
    known: BTreeMap<String, Leader>,
}

impl LeaderChanges {
    /// Tells what changes from now on.
    pub fn new(node: &Node) -> LeaderChanges {
        let store = node.store().watch(LEADER);
        LeaderChanges { known: by_group(node), node: node.clone(), store }
    }

    /// The next group with another leader, or without one. `None` once the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<(String, Option<Leader>)> {
        loop {
            let now = by_group(&self.node);
            let token = |of: &BTreeMap<String, Leader>, group| of.get(group).map(|it| it.token);
            let mut groups = self.known.keys().chain(now.keys());
            if let Some(group) = groups.find(|it| token(&self.known, *it) != token(&now, *it)) {
                let (group, leader) = (group.clone(), now.get(group).cloned());
                match &leader {
                    Some(leader) => self.known.insert(group.clone(), leader.clone()),
                    None => self.known.remove(&group),
                };
                return Some((group, leader));
            }
            self.store.next().await?;
        }
    }
}

fn by_group(node: &Node) -> BTreeMap<String, Leader> {
    leaders(node).into_iter().map(|leader| (leader.group.clone(), leader)).collect()
}

/// Asks the leader of a group to give its seat back to another candidate. Returns who that is; `None` if nobody leads.
///
/// # Errors
/// The group's name is too long.
pub fn ask_to_resign(node: &Node, group: &str) -> Result<Option<Leader>, headcount::store::Error> {
    let Some(leader) = leader(node, group) else { return Ok(None) };
    node.store().set_for(resign_key(group), leader.token.to_string(), RESIGN_TIME)?;
    Ok(Some(leader))
}

const LEADER: &str = "leader/";

fn leader_key(group: &str) -> String {
    format!("{LEADER}{group}")
}

pub(crate) fn candidate_key(group: &str) -> String {
    format!("candidate/{group}")
}

fn resign_key(group: &str) -> String {
    format!("resign/{group}")
}

fn notice_of(store: &Store, group: &str, member: &str) -> Option<Notice> {
    serde_json::from_slice(&store.get(member, &leader_key(group))?).ok()
}

fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
