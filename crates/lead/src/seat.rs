//! Asks for a seat, and renews it in the background.

use std::sync::Arc;
use std::time::Duration;

use headcount::{Problem, ProblemReporter};
use headcount_state::Time;
use rand::TryRng;
use rand::rngs::SysRng;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use crate::arbiter::{Arbiter, ArbiterError, Candidate, Claim, Token};
use crate::campaign::Campaign;
use crate::clock::{Clock, time_since_boot};

/// A timer looks at the clock at least this often, because timers stand still while the host is suspended.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Errors that last this long are a problem. A Raft election takes less.
const LASTING_TIME: Duration = Duration::from_secs(5);

/// The seat of a group, held by this process. It is renewed until it is lost or dropped. After a drop it stays taken
/// until the lease is over, because work of the leader may still go on. [`Seat::resign`] gives it back at once.
#[derive(Debug)]
pub struct Seat {
    group: String,
    token: Token,
    clock: Clock,
    held: watch::Receiver<Held>,
    /// Asks the background task to give the seat back.
    give_back: Option<oneshot::Sender<oneshot::Sender<()>>>,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    until: Time,
    must_resign: bool,
}

/// This process does not lead any more.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the leadership of group {group} with token {token} is lost; stop what only its leader may do"
)]
pub struct Lost {
    /// The group.
    pub group: String,
    /// The token that is worth nothing now.
    pub token: Token,
}

/// Waits until this process has the seat of a group. Errors of the arbiter are logged, and it is asked again. Cancel
/// safe, but the seat may stay taken for a lease.
pub async fn campaign<A: Arbiter>(
    arbiter: Arc<A>,
    name: &str,
    group: &str,
    lease: Duration,
) -> Seat {
    campaign_reporting(arbiter, name, group, lease, None).await
}

/// As [`campaign`], and reports errors that last.
pub(crate) async fn campaign_reporting<A: Arbiter>(
    arbiter: Arc<A>,
    name: &str,
    group: &str,
    lease: Duration,
    reporter: Option<ProblemReporter>,
) -> Seat {
    // Without random numbers, the time since boot distinguishes terms well enough.
    let term = SysRng.try_next_u64().unwrap_or_else(|_| time_since_boot().as_micros());
    let candidate = Candidate { name: name.to_owned(), term };
    let claim = Claim { group: group.to_owned(), candidate, lease };
    let clock = Clock::start();
    let mut candidacy = Candidacy {
        campaign: Campaign::new(claim),
        clock,
        arbiter,
        problem: None,
        answered: clock.now(),
    };
    let token = loop {
        candidacy.step(group).await;
        if let Some(token) = candidacy.campaign.leads(clock.now()) {
            break token;
        }
        if let Some(reporter) = &reporter {
            reporter.set_without_log(candidacy.lasting_problem(group));
        }
    };
    tracing::info!(group, %token, "this member leads the group");
    let (sender, held) = watch::channel(candidacy.held());
    let (give_back, given_back) = oneshot::channel();
    tokio::spawn(candidacy.keep(group.to_owned(), token, sender, given_back));
    Seat { group: group.to_owned(), token, clock, held, give_back: Some(give_back) }
}

struct Candidacy<A> {
    campaign: Campaign,
    clock: Clock,
    arbiter: Arc<A>,
    /// What was logged last.
    problem: Option<ArbiterError>,
    /// The time of the last answer that was no error, or of the start.
    answered: Time,
}

impl<A: Arbiter> Candidacy<A> {
    /// Sends the next claim when it is due. Returns earlier if the seat is lost.
    async fn step(&mut self, group: &str) {
        let now = self.clock.now();
        let timeout_after = self.campaign.answer_timeout();
        let Some(claim) = self.campaign.poll_claim(now) else {
            let due = self.campaign.next_claim().into_iter().chain(self.campaign.deadline()).min();
            let pause = due.map_or(LOOK_INTERVAL, |due| due.since(now).min(LOOK_INTERVAL));
            return sleep(pause).await;
        };
        let answer = timeout(timeout_after, self.arbiter.claim(claim)).await.unwrap_or_else(|_| {
            Err(ArbiterError::Unreachable(format!("no answer within {timeout_after:?}")))
        });
        let problem = answer.as_ref().err().cloned();
        if problem.is_none() {
            self.answered = self.clock.now();
        }
        if problem != self.problem {
            match &problem {
                // Not a `Problem` yet: see `lasting_problem`.
                Some(problem) => {
                    tracing::event!(tracing::Level::WARN, group, %problem, "no answer to the lease request")
                }
                None => tracing::info!(group, "the arbiter answers again"),
            }
            self.problem = problem;
        }
        self.campaign.answered(self.clock.now(), answer);
    }

    fn lasting_problem(&self, group: &str) -> Option<Problem> {
        let error = self
            .problem
            .as_ref()
            .filter(|_| self.clock.now().since(self.answered) >= LASTING_TIME)?;
        let problem = Problem::custom(
            "cannot_lead",
            format!("this member cannot compete in the group {group:?}: {error}"),
        );
        Some(match error {
            ArbiterError::Refused(_) => problem,
            _ => problem.with_remedy("check the names of the voters, and that most of them run"),
        })
    }

    fn held(&self) -> Held {
        let until = self.campaign.deadline().unwrap_or(Time::ZERO);
        Held { until, must_resign: self.campaign.must_resign() }
    }

    /// Passes a renewal on to the seat, unless that is lost. Both read the clock under one lock, so a seat that was
    /// seen as lost stays lost, however long this task was delayed.
    fn publish(&self, held: &watch::Sender<Held>) {
        held.send_modify(|held| {
            if self.clock.now() < held.until {
                *held = self.held();
            }
        });
    }

    /// Renews the seat until it is lost or given back.
    async fn keep(
        mut self,
        group: String,
        token: Token,
        held: watch::Sender<Held>,
        mut given_back: oneshot::Receiver<oneshot::Sender<()>>,
    ) {
        while self.clock.now() < held.borrow().until {
            tokio::select! {
                done = &mut given_back => {
                    held.send_replace(Held { until: Time::ZERO, must_resign: false });
                    if let Ok(done) = done {
                        // If this fails, the lease ends by itself.
                        let _ = self.arbiter.release(&group, token).await;
                        tracing::info!(group, %token, "this member released the leadership");
                        // Nobody may wait for it.
                        let _ = done.send(());
                    }
                    return;
                }
                () = self.step(&group) => self.publish(&held),
            }
        }
        held.send_replace(Held { until: Time::ZERO, must_resign: false });
        // Not a `Problem`: it happens once, and the holder is told.
        tracing::event!(tracing::Level::WARN, group, %token, "this member lost the leadership");
    }
}

impl Seat {
    /// The group.
    pub fn group(&self) -> &str {
        &self.group
    }

    /// The token to show to resources. Call it before each use.
    ///
    /// # Errors
    /// [`Lost`] once another process may lead. A lost seat stays lost.
    pub fn token(&self) -> Result<Token, Lost> {
        if !self.left().is_zero() {
            return Ok(self.token);
        }
        Err(Lost { group: self.group.clone(), token: self.token })
    }

    /// How long this process leads at least, unless the seat is renewed.
    pub fn left(&self) -> Duration {
        // The clock is read under the lock, as in `Candidacy::publish`.
        let held = self.held.borrow();
        held.until.since(self.clock.now())
    }

    /// Waits until the seat is lost. No other process leads before that. Cancel safe.
    pub async fn lost(&self) {
        while self.token().is_ok() {
            sleep(self.left().min(LOOK_INTERVAL)).await;
        }
    }

    /// Waits until an operator asks for the seat. Stop what only the leader may do, and call [`Seat::resign`]. Cancel
    /// safe.
    pub async fn must_resign(&self) {
        let mut held = self.held.clone();
        if held.wait_for(|held| held.must_resign).await.is_err() {
            std::future::pending().await
        }
    }

    /// Gives the seat back, so that another takes it at once. Call it after all work of the leader has stopped.
    pub async fn resign(mut self) {
        let (done, is_done) = oneshot::channel();
        if let Some(give_back) = self.give_back.take()
            && give_back.send(done).is_ok()
        {
            // Fails only if the seat was lost.
            let _ = is_done.await;
        }
    }
}
