//! What the rules for a service are, and what they ask of the guard.

use std::time::Duration;

use headcount_lead::ledger::{Report, Rule};
use headcount_lead::{Claim, Fitness, Token};

/// What the user has chosen.
#[derive(Clone, Debug)]
pub struct Rules {
    pub group: String,
    pub lease: Duration,
    pub command_timeout: Duration,
    pub follow_timeout: Duration,
    /// There is an `--on-follow`.
    pub follows: bool,
    /// There is a `--fence`.
    pub fences: bool,
    pub min_fitness: Option<Fitness>,
    /// There is a `--position`.
    pub replication: Option<Rule>,
}

/// Another member that leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub member: String,
    pub token: Token,
}

/// A command of the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hook {
    /// With the token if the service leads.
    Check(Option<Token>),
    Fitness,
    /// With the round of a vacant seat, the service first stops receiving.
    Position(Option<u64>),
    /// With the timeline, if positions decide.
    Promote(Token, Option<u64>),
    /// With the time left.
    Demote(Reason, Duration),
    Follow(Leader),
    Fence,
}

impl Hook {
    /// Whether the hook must wait until the duty is on the disk: after a restart, the service that it changes must not
    /// be left alone. A demotion never waits.
    pub fn needs_saved_duty(&self) -> bool {
        matches!(self, Hook::Promote(..) | Hook::Follow(_) | Hook::Position(Some(_)))
    }

    pub fn option(&self) -> &'static str {
        match self {
            Hook::Check(_) => "--check",
            Hook::Fitness => "--fitness",
            Hook::Position(_) => "--position",
            Hook::Promote(..) => "--on-promote",
            Hook::Demote(..) => "--on-demote",
            Hook::Follow(_) => "--on-follow",
            Hook::Fence => "--fence",
        }
    }
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Call `Service::ended` with the result.
    Run(Hook),
    /// Kill the running command and its process group. Its result follows.
    End,
    /// Call `Service::answered` with the answer, or with an error after this time.
    Claim(Claim, Fitness, Duration),
    /// Call `Service::advised` with the answer, or with an error within a lease.
    Report(Report),
    /// Forget the last claim. No answer follows.
    Withdraw,
    /// Give the seat back, and call `Service::released`.
    Release(Token),
    /// Write a line to the log.
    Say(String),
    /// The program may end.
    Exit,
}

/// Why a service is demoted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reason {
    /// Nobody knows what it is.
    #[default]
    Start,
    Resign,
    Stop,
    Unhealthy,
    Lost,
}

impl Reason {
    pub fn word(self) -> &'static str {
        match self {
            Reason::Start => "start",
            Reason::Resign => "resign",
            Reason::Stop => "stop",
            Reason::Unhealthy => "unhealthy",
            Reason::Lost => "lost",
        }
    }
}
