//! What a [`Keeper`](super::Keeper) is told, and what it answers.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::arbiter::Token;

/// How far a copy of the data is. A later timeline is further, whatever its offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Position {
    /// Each leader begins a higher one.
    pub timeline: u64,
    /// The end of the service's log, in bytes.
    pub offset: u64,
}

impl Position {
    /// An offset on a timeline.
    pub fn new(timeline: u64, offset: u64) -> Position {
        Position { timeline, offset }
    }
}

/// How a group replicates its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rule {
    /// The members with a copy, the leader included. Sorted. Others neither count nor lead.
    pub hosts: Vec<String>,
    /// The leader acknowledges a write once this many other hosts have it.
    pub sync: usize,
    /// A host that is more bytes behind the last leader does not lead.
    pub max_lag: Option<u64>,
}

impl Rule {
    /// A host that is named twice counts once.
    pub fn new(mut hosts: Vec<String>, sync: usize, max_lag: Option<u64>) -> Rule {
        hosts.sort();
        hosts.dedup();
        Rule { hosts, sync, max_lag }
    }
}

/// How a candidate is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Report {
    /// The name in its claims.
    pub member: String,
    /// The term in its claims.
    pub term: u64,
    /// The lease in its claims.
    pub lease: Duration,
    /// `None` if positions do not decide.
    pub rule: Option<Rule>,
    /// It is able and willing to lead.
    pub stands: bool,
    /// Its service is promoted, with this token.
    pub leads: Option<Token>,
    /// Its service accepts writes without a seat, and may be the first leader of a new group.
    pub is_founder: bool,
    /// How far its copy is.
    pub position: Option<Position>,
    /// The time since that was measured.
    pub age: Duration,
    /// It stopped receiving before that, in this round of [`Outlook::Vacant`].
    pub sealed: Option<u64>,
    /// It has resigned as the leader of an asynchronous group. The next leader must be as far as it is.
    pub hands_over: bool,
    /// It promotes and demotes its service.
    pub is_active: bool,
    /// It leaves its service alone.
    pub is_paused: bool,
    /// The last [`Advice::pause_id`] that it obeys, also after a restart.
    pub pause_id: u64,
}

/// What a candidate should know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Advice {
    /// The state of the seat.
    pub outlook: Outlook,
    /// By the positions, its claim would be granted.
    pub is_next: bool,
    /// The timeline on which it would lead.
    pub timeline: u64,
    /// It must leave its service alone. If it holds the seat, it keeps that without renewals.
    pub is_paused: bool,
    /// The pause ends for this holder. Its lease begins anew after this advice.
    pub resumes: bool,
    /// For [`Report::pause_id`].
    pub pause_id: u64,
    /// When to report again, unless something changes.
    pub report_in: Duration,
}

/// The state of a seat, for one candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outlook {
    /// The group has a rule, and has never had a leader.
    New,
    /// Nobody holds it, in this round.
    Vacant(u64),
    /// This member holds it.
    Own(Token),
    /// Another member holds it.
    Held(String, Token),
}

/// What an operator or a script wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "order", content = "with")]
#[non_exhaustive]
pub enum Order {
    /// Changes nothing.
    Look,
    /// Gives a key a value.
    Set(String, String),
    /// Gives a key a value, unless it has one.
    SetIfAbsent(String, String),
    /// Removes a key.
    Delete(String),
    /// Leaves the seat with its holder, or vacant.
    Pause,
    /// Ends the pause, once the holder has confirmed that.
    Resume,
    /// Ends the pause without the holder. Its service must be down.
    ForceResume,
    /// Drops the seat, the values and the rule of a paused group without candidates.
    Forget,
    /// Prefers this member, if the seat is given back within a lease and ten seconds.
    Prefer(String),
    /// Gives the vacant seat to the furthest host that stands, whatever the rule says.
    AcceptLoss,
}

/// What the arbiter knows of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Status {
    /// A later ledger has a higher one.
    pub version: u64,
    /// The holder of the seat. `None` during a pause if the holder reports that its service is not promoted.
    pub leader: Option<String>,
    /// What orders have set.
    pub values: BTreeMap<String, String>,
    /// The group is paused, or its holder has not confirmed the end.
    pub is_paused: bool,
    /// The holder and the running candidates that have not confirmed the last pause, or its end.
    pub unconfirmed: Vec<String>,
    /// That of the last leader.
    pub rule: Option<Rule>,
    /// Why the rule lets nobody have the vacant seat.
    pub obstacle: Option<Obstacle>,
    /// The hosts that have not told their position since the seat is vacant.
    pub waits_for: Vec<String>,
    /// The candidates that have reported, by name.
    pub members: BTreeMap<String, Member>,
}

/// Why nobody gets a vacant seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Obstacle {
    /// The group is new, and no service accepts writes.
    NoFounder,
    /// This many more hosts must tell their position.
    TooFew(usize),
    /// No host that is far enough stands.
    NoneStands,
    /// The furthest host exceeds [`Rule::max_lag`].
    Behind,
}

/// What the arbiter knows of a candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// It has reported lately.
    pub runs: bool,
    /// It could take the seat.
    pub stands: bool,
    /// The last one that it has told.
    pub position: Option<Position>,
    /// `None` unless both it and a leader have told a position.
    pub lag: Option<Lag>,
}

/// How far a copy is behind the leader, at least. Positions are told about once a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lag {
    /// What it lacks.
    pub bytes: u64,
    /// The age of the oldest write that it lacks.
    pub time: Duration,
}
