//! Acquires a lease, and renews it in the background.

use std::sync::Arc;
use std::time::Duration;

use headcount::internal::ProblemKind;
use headcount::{Problem, ProblemReporter};
use headcount_state::Time;
use rand::TryRng;
use rand::rngs::SysRng;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use tracing::{Instrument, Span};

use crate::arbiter::{Arbiter, ArbiterError, Candidate, Claim, Token};
use crate::campaign::Campaign;
use crate::clock::{Clock, time_since_boot};

/// Waits read the clock at least this often, because timers stop while the host is suspended.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Errors that last this long are reported as a [`Problem`]. A Raft election takes less time.
const PROBLEM_DELAY: Duration = Duration::from_secs(5);

/// The leadership of a group, held by this process. Its lease is renewed until the seat is lost or
/// dropped. A drop lets the lease expire, because the leader's work may still be running.
/// [`Seat::resign`] releases it at once.
#[derive(Debug)]
pub struct Seat {
    group: String,
    token: Token,
    clock: Clock,
    held: watch::Receiver<Held>,
    /// Asks the background task to release the lease.
    release: Option<oneshot::Sender<oneshot::Sender<()>>>,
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
    /// The token of the lost leadership.
    pub token: Token,
}

/// Waits until this process leads a group. Errors of the arbiter are logged and retried. Cancel
/// safe, but a lease that was just granted stays taken until it expires.
pub async fn campaign<A: Arbiter>(
    arbiter: Arc<A>,
    name: &str,
    group: &str,
    lease: Duration,
) -> Seat {
    campaign_reporting(arbiter, name, group, lease, None, Span::none()).await
}

/// As [`campaign`], and reports errors that last. The task that renews the lease logs in `span`.
pub(crate) async fn campaign_reporting<A: Arbiter>(
    arbiter: Arc<A>,
    name: &str,
    group: &str,
    lease: Duration,
    reporter: Option<ProblemReporter>,
    span: Span,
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
    let (release, release_requested) = oneshot::channel();
    let renewing = candidacy.keep_renewing(group.to_owned(), token, sender, release_requested);
    tokio::spawn(renewing.instrument(span));
    Seat { group: group.to_owned(), token, clock, held, release: Some(release) }
}

struct Candidacy<A> {
    campaign: Campaign,
    clock: Clock,
    arbiter: Arc<A>,
    /// The error of the last claim, kept so that only changes are logged.
    problem: Option<ArbiterError>,
    /// When the arbiter last answered without an error, or when the candidacy began.
    answered: Time,
}

impl<A: Arbiter> Candidacy<A> {
    /// Sends a claim and handles its answer if one is due. Otherwise sleeps briefly, at most until
    /// the lease's deadline.
    async fn step(&mut self, group: &str) {
        let now = self.clock.now();
        let timeout_after = self.campaign.answer_timeout();
        let Some(claim) = self.campaign.poll_claim(now) else {
            let due = self.campaign.next_claim().into_iter().chain(self.campaign.deadline()).min();
            let pause = due.map_or(POLL_INTERVAL, |due| due.since(now).min(POLL_INTERVAL));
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
            .filter(|_| self.clock.now().since(self.answered) >= PROBLEM_DELAY)?;
        let problem = ProblemKind::CannotLead
            .finding(format!("this member cannot compete in the group {group:?}: {error}"));
        Some(match error {
            ArbiterError::Refused(_) => problem,
            _ => problem.with_remedy("check the names of the voters, and that most of them run"),
        })
    }

    fn held(&self) -> Held {
        let until = self.campaign.deadline().unwrap_or(Time::ZERO);
        Held { until, must_resign: self.campaign.must_resign() }
    }

    /// Passes a renewal to the [`Seat`], unless its deadline has passed. This and [`Seat::left`]
    /// read the clock under the same lock, so a seat that was seen as lost stays lost, however long
    /// this task was delayed.
    fn publish(&self, held: &watch::Sender<Held>) {
        held.send_modify(|held| {
            if self.clock.now() < held.until {
                *held = self.held();
            }
        });
    }

    /// Renews the lease until it is lost, or the [`Seat`] resigns or is dropped.
    async fn keep_renewing(
        mut self,
        group: String,
        token: Token,
        held: watch::Sender<Held>,
        mut release_requested: oneshot::Receiver<oneshot::Sender<()>>,
    ) {
        while self.clock.now() < held.borrow().until {
            tokio::select! {
                done = &mut release_requested => {
                    held.send_replace(Held { until: Time::ZERO, must_resign: false });
                    if let Ok(done) = done {
                        // If this fails, the lease ends by itself.
                        let _ = self.arbiter.release(&group, token).await;
                        tracing::info!(group, %token, "this member released the leadership");
                        // The caller may have stopped waiting.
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

    /// The fencing token to send to resources. Call this before each use.
    ///
    /// # Errors
    /// [`Lost`] once another process may lead. A lost seat stays lost.
    pub fn token(&self) -> Result<Token, Lost> {
        if !self.left().is_zero() {
            return Ok(self.token);
        }
        Err(Lost { group: self.group.clone(), token: self.token })
    }

    /// The time until this process stops leading, unless the lease is renewed.
    pub fn left(&self) -> Duration {
        // The clock is read under the lock, as in `Candidacy::publish`.
        let held = self.held.borrow();
        held.until.since(self.clock.now())
    }

    /// Waits until the seat is lost. No other process leads before that. Cancel safe.
    pub async fn lost(&self) {
        while self.token().is_ok() {
            sleep(self.left().min(POLL_INTERVAL)).await;
        }
    }

    /// Waits until this leader is asked to resign. Then stop the leader's work, and call
    /// [`Seat::resign`]. Cancel safe.
    pub async fn must_resign(&self) {
        let mut held = self.held.clone();
        if held.wait_for(|held| held.must_resign).await.is_err() {
            std::future::pending().await
        }
    }

    /// Releases the lease, so that another candidate can lead at once. Call it after all work of
    /// the leader has stopped.
    pub async fn resign(mut self) {
        let (done, is_done) = oneshot::channel();
        if let Some(release) = self.release.take()
            && release.send(done).is_ok()
        {
            // Fails only if the seat was lost.
            let _ = is_done.await;
        }
    }
}
