//! What happens to the service of one host, and when. It has no clock and does no I/O.
//!
//! ```text
//!                     the seat is granted
//!     Candidate ────────────────────────────────> Leader
//!         ^                                          │  seat lost, asked to resign, not healthy, told to stop
//!         └──────────────── Demoting <───────────────┘
//!       demoted, or the seat is free
//! ```
//!
//! One command runs at a time. If a command does not fit the role of the service, it is ended before another begins.
//! During a pause the role does not change.

mod commands;
mod diagnosis;
mod reports;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use headcount_lead::ledger::Position;
use headcount_lead::{Answer, ArbiterError, Campaign, Claim, Fitness, Token, lease_margin};
use headcount_state::Time;

use crate::action::{Action, Hook, Leader, Reason, Rules};
use crate::duty::Duty;
use crate::record::Record;
use crate::retry::Retry;
use reports::Reports;

/// How often the leader's service is checked, in parts of a lease. A candidate that is not healthy is checked as often.
const CHECKS: u32 = 4;

/// A service is not healthy after this many failed checks in a row.
const CHECKS_FAILED: u32 = 2;

/// A leader that gave its seat back leaves others this many leases to take it.
const LEASES_OFF: u32 = 2;

/// `--fence` runs when this part of a lease is left before the seat is free.
const FENCE: u32 = 10;

/// A leader counts as gone when the agent has not named it for this part of a lease: its agent may have restarted.
const GONE: u32 = 2;

/// Timers stand still while the host is suspended, so the clock is read at least this often.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The same problem is told again after this time.
const REMINDER: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Candidate { stands_at: Time },
    Leader { token: Token, is_promoted: bool },
    Demoting { token: Token, free_at: Time },
}

#[derive(Debug)]
struct Running {
    hook: Hook,
    until: Time,
    /// It was killed: for this reason, if it failed.
    end: Option<Option<String>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Fencing {
    /// The demotion has time left, or there is no `--fence`.
    #[default]
    NotYet,
    Needed,
    Done,
}

/// How the service stops being a leader.
#[derive(Debug, Default)]
struct Demotion {
    reason: Reason,
    was_tried: bool,
    is_done: bool,
    fencing: Fencing,
    /// Demotion and fence take turns until one of them succeeds.
    is_fence_next: bool,
    retry: Retry,
}

/// What `--position` has printed.
#[derive(Clone, Copy, Debug)]
struct Measured {
    at: Time,
    position: Position,
    is_primary: bool,
}

/// The runs of `--position`.
#[derive(Debug, Default)]
struct Gauge {
    has_run: bool,
    /// `None` if the last run has failed.
    last: Option<Measured>,
    /// The vacancy that the last run was for.
    round: Option<u64>,
    at: Time,
    retry: Retry,
}

/// The state of one host's service in one group.
///
/// The safety rules, which the fields below refine:
///
/// 1. `--on-promote` runs only in `Role::Leader`, and that role ends at the deadline of `campaign`.
/// 2. The seat is released only after `demotion.is_done`. Otherwise the lease expires, and `--fence` runs before that.
/// 3. A token is used for one leadership only, because each new candidacy has a new term.
/// 4. A position counts for an election only if it was measured for that vacancy, after the demotion.
pub struct Service {
    /// Never changes.
    rules: Rules,
    /// No hook changes the service unless this is `Active`. While it is `Paused`, `role` is frozen and `seat` is `None`.
    duty: Duty,
    /// At the start, no hook changes the service until this time, or until the voters have said whether the group is
    /// paused. Always `None` if an earlier process has left a seat, whose demotion cannot wait.
    listens_until: Option<Time>,
    /// The exchange with the voters. At most one report is unanswered.
    reports: Reports,
    /// The runs of `--position`. Unused without `rules.replication`.
    gauge: Gauge,
    /// What the service should be. `demotion` and `seat` tell what it may still be.
    role: Role,

    /// The lease. Replaced whenever the term of `claim` changes, so that an expired lease cannot be renewed.
    campaign: Campaign,
    /// The lease request. Its term changes after each leadership, and is kept across a pause or a new watchdog.
    claim: Claim,
    /// A lease request is unanswered. There is at most one.
    has_asked: bool,
    /// The last lease, from its grant until the service is demoted. It may outlast `role`. The next watchdog reads it
    /// to continue the leadership or the demotion; `is_promoted` in it is cleared as soon as a demotion begins.
    seat: Option<Record>,
    /// The token of the last leadership that has ended. Its release may have been lost, or never sent.
    ended: Option<Token>,
    /// A release is unanswered. The exit waits for it until this time, when the lease expires anyway.
    releasing: Option<Time>,
    /// After the present or last leadership, the service does not compete for [`LEASES_OFF`] leases.
    rests: bool,
    /// It has resigned in an asynchronous group, and no member has led since. Only this host may have the last writes.
    hands_over: bool,

    /// The only hook that runs. It stays here after [`Action::End`], until its result arrives.
    running: Option<Running>,
    /// `is_done` only while the service is known not to be a primary. Reset by a grant, by the end of a pause, and by a
    /// candidate's `--position` that prints `primary`.
    demotion: Demotion,
    /// A lease has expired before the service was demoted or fenced. A later `--on-follow` does not clear this, because
    /// it does not show that `--on-demote` works. It decides nothing.
    was_demoted_late: bool,

    /// Failed checks in a row. At [`CHECKS_FAILED`] a leader steps down and a candidate does not compete. Each candidacy
    /// starts there, so it begins with a successful check.
    failed_checks: u32,
    /// When `--check` runs next.
    check_at: Time,
    /// The fitness for the next lease request of a candidate, which consumes it.
    fitness: Option<Fitness>,
    /// `--fitness` does not run before this time.
    fitness_at: Time,
    /// The last `--fitness` printed an acceptable number. True before its first run.
    is_fit: bool,

    /// The other member that leads. With `rules.replication` it comes from the voters alone, otherwise from gossip.
    leader: Option<Leader>,
    /// When gossip last named a leader. Unused with `rules.replication`.
    leader_seen: Time,
    /// With `rules.replication`, the last token in gossip. A change causes a report and decides nothing.
    rumour: Option<Token>,
    /// The highest token that the service has followed or held. Only a leader with a higher token is followed, so 0
    /// makes `--on-follow` run again.
    followed: Token,
    /// When a failed `--on-follow` is repeated.
    follow: Retry,
    /// Failed checks in a row since `--on-follow` last succeeded.
    failed_since_follow: u32,

    /// Why the program must exit. Never cleared. Once it is set, no candidacy begins.
    stops: Option<String>,
    /// When each lasting problem was last logged, and its latest text.
    told: BTreeMap<&'static str, (Time, String)>,
    /// Actions that are decided, in order. `poll` decides nothing new until all have been taken.
    next: VecDeque<Action>,
    /// The earliest deadline that the last `poll` has seen, at most [`LOOK_INTERVAL`] after it.
    wake: Time,
}

impl Service {
    /// A service that may still be what an earlier process has made of it. `term` is random. `seat` is the last one of
    /// this host, if its service was not demoted. If the service `resumes`, it goes on to lead with that.
    pub fn new(now: Time, rules: Rules, term: u64, seat: Option<Record>, resumes: bool) -> Service {
        let candidate = headcount_lead::Candidate { name: String::new(), term };
        let mut claim = Claim { group: rules.group.clone(), candidate, lease: rules.lease };
        let mut campaign = Campaign::new(claim.clone());
        let role = match seat {
            Some(seat) if resumes && seat.is_promoted && now < seat.until => {
                claim.candidate.term = seat.term;
                campaign = Campaign::resume(claim.clone(), seat.token, seat.until);
                Role::Leader { token: seat.token, is_promoted: true }
            }
            Some(Record { token, free_at, .. }) => {
                // Perhaps somebody has demoted the service since, so that it needs no fence. One attempt shows it.
                let late = now + lease_margin(rules.lease);
                Role::Demoting { token, free_at: if now < free_at { free_at } else { late } }
            }
            None => Role::Candidate { stands_at: now },
        };
        let leads = matches!(role, Role::Leader { .. });
        Service {
            duty: Duty::Active,
            listens_until: seat.is_none().then(|| now + lease_margin(rules.lease)),
            reports: Reports::default(),
            gauge: Gauge::default(),
            failed_since_follow: 0,
            is_fit: true,
            rests: rules.replication.is_none(),
            hands_over: false,
            rumour: None,
            rules,
            role,
            campaign,
            claim,
            has_asked: false,
            running: None,
            demotion: Demotion::default(),
            was_demoted_late: false,
            seat,
            ended: None,
            releasing: None,
            failed_checks: if leads { 0 } else { CHECKS_FAILED },
            check_at: now,
            fitness: None,
            fitness_at: now,
            leader: None,
            leader_seen: now,
            followed: seat.map_or(Token(0), |seat| seat.token),
            follow: Retry::default(),
            stops: None,
            told: BTreeMap::new(),
            next: VecDeque::new(),
            wake: now,
        }
    }

    /// Goes on with the duty that an earlier process has left on the disk.
    pub fn with_duty(mut self, now: Time, duty: Duty) -> Service {
        match duty {
            Duty::Paused(Some((term, token))) => {
                self.claim.candidate.term = term;
                self.campaign = Campaign::resume(self.claim.clone(), token, now);
                self.role = Role::Leader { token, is_promoted: true };
            }
            Duty::Paused(None) if self.seat.is_none() => {}
            Duty::New if self.seat.is_none() && self.rules.replication.is_some() => {}
            _ => return self,
        }
        Service { duty, seat: None, listens_until: None, ..self }
    }

    /// Write this to the disk before a report, and before a hook that [needs it](Hook::needs_saved_duty).
    pub fn duty(&self) -> Duty {
        self.duty
    }

    /// What to do now. Call it again until it returns `None`, then at [`Service::wake_at`] and after each event.
    pub fn poll(&mut self, now: Time) -> Option<Action> {
        if self.next.is_empty() {
            self.wake = now + LOOK_INTERVAL;
            if self.stops.is_some() || self.listens_until.is_some_and(|at| self.is_due(now, at)) {
                self.listens_until = None;
            }
            if self.duty.is_paused() {
                self.complain(
                    now,
                    "pause",
                    "PAUSED: the service is left alone until `headcount resume`",
                );
            } else {
                self.change_role(now);
            }
            self.command(now);
            self.ask(now);
            self.report(now);
            self.exit(now);
        }
        self.next.pop_front()
    }

    pub fn wake_at(&self) -> Time {
        self.wake
    }

    /// The seat that this service may still use, for the process that comes after this one.
    pub fn seat(&self) -> Option<Record> {
        self.seat
    }

    /// Whether no first demotion is due, so that the agent may be asked.
    pub fn has_begun(&self) -> bool {
        self.demotion.was_tried
            || self.duty != Duty::Active
            || matches!(self.role, Role::Leader { .. })
    }

    pub fn is_demoted(&self) -> bool {
        self.demotion.is_done && self.duty == Duty::Active
    }

    /// Whether only a demotion is left to do, and no seat depends on it.
    pub fn only_tries_to_demote(&self) -> bool {
        let is_candidate = matches!(self.role, Role::Candidate { .. });
        let is_idle = self.running.is_none() && !self.demotion.is_done;
        self.stops.is_some() && is_candidate && is_idle
    }

    /// The time to write beside the [seat](Service::seat). The guard cannot write while it waits for its next attempt to
    /// demote, because it gives up its lock then. So the [`Watch`](crate::Watch) must expect nothing before that attempt.
    pub fn alive_until(&self, now: Time) -> Time {
        if self.only_tries_to_demote() { self.demotion.retry.at().max(now) } else { now }
    }

    /// Ends leadership, and then the program.
    pub fn stop(&mut self, why: &str) {
        self.stops.get_or_insert_with(|| why.to_owned());
    }

    /// The agent names the leader. `None`: nobody, or this member.
    pub fn sees(&mut self, now: Time, leader: Option<Leader>) {
        if self.rules.replication.is_some() {
            // Only the arbiter is believed, but gossip tells when to ask it.
            let token = leader.map(|leader| leader.token);
            if std::mem::replace(&mut self.rumour, token) != token {
                self.reports.hurry();
            }
        } else if leader.is_some() {
            (self.leader, self.leader_seen) = (leader, now);
        } else if now.since(self.leader_seen) >= self.rules.lease / GONE {
            self.leader = None;
        }
    }

    /// The answer to the last claim, or a text for the log.
    pub fn answered(&mut self, now: Time, answer: Result<Answer, String>) {
        self.has_asked = false;
        match &answer {
            Ok(_) => _ = self.told.remove("agent"),
            Err(problem) => {
                self.complain(now, "agent", &format!("no answer to the lease request: {problem}"))
            }
        }
        if matches!(answer, Ok(Answer::Granted(_))) {
            // If the answer is late, it must ask again at once. No other candidate has a chance.
            self.fitness = Some(Fitness::default());
        }
        self.campaign.answered(now, answer.map_err(ArbiterError::Unreachable));
    }

    pub fn released(&mut self) {
        self.releasing = None;
    }

    fn demoted(&mut self) {
        self.demotion = Demotion { was_tried: true, is_done: true, ..Demotion::default() };
        self.seat = None;
    }

    fn change_role(&mut self, now: Time) {
        match self.role {
            Role::Candidate { .. } => {
                if let Some(token) = self.campaign.leads(now) {
                    self.role = Role::Leader { token, is_promoted: false };
                    (self.duty, self.demotion) = (Duty::Active, Demotion::default());
                    (self.failed_checks, self.hands_over) = (0, false);
                    self.followed = self.followed.max(token);
                    self.next.push_back(Action::Say(format!("leads with token {token}")));
                }
            }
            Role::Leader { .. } => {
                let deadline = self.campaign.deadline().unwrap_or(now);
                if self.is_due(now, deadline) {
                    self.step_down(now, Reason::Lost, "its lease was not renewed");
                } else if let Some(why) = self.stops.clone() {
                    self.step_down(now, Reason::Stop, &why);
                } else if self.campaign.must_resign() {
                    self.step_down(now, Reason::Resign, "somebody asked it to resign");
                } else if self.failed_checks >= CHECKS_FAILED {
                    self.step_down(now, Reason::Unhealthy, "its service is not healthy");
                }
            }
            Role::Demoting { token, free_at } => {
                self.ended = Some(token);
                let fence_at = free_at - self.rules.lease / FENCE;
                if self.rules.fences
                    && !self.demotion.is_done
                    && self.demotion.fencing == Fencing::NotYet
                    && self.is_due(now, fence_at)
                {
                    self.demotion.fencing = Fencing::Needed;
                    self.demotion.is_fence_next = true;
                    self.demotion.retry = Retry::default();
                }
                // The voters must know of a handover before the seat is vacant.
                let may_release = !self.hands_over || self.reports.has_told_handover();
                if self.demotion.is_done && (may_release || self.is_due(now, free_at)) {
                    self.releasing = Some(free_at.max(now));
                    self.next.push_back(Action::Release(token));
                    self.stand_again(now);
                } else if self.is_due(now, free_at) {
                    let risk = match (self.demotion.fencing, self.rules.fences) {
                        (Fencing::Done, _) => "fenced",
                        (_, true) => "neither demoted nor fenced: TWO PRIMARIES are possible",
                        _ => "not demoted: TWO PRIMARIES are possible; --fence prevents that",
                    };
                    self.was_demoted_late |= self.demotion.fencing != Fencing::Done;
                    let text = format!("another can lead, and this service is {risk}");
                    self.next.push_back(Action::Say(text));
                    self.stand_again(now);
                }
            }
        }
        self.note_seat();
    }

    fn note_seat(&mut self) {
        if let Role::Leader { token, is_promoted } = self.role {
            let (until, free_at) = (self.campaign.deadline(), self.campaign.free_at());
            if let (Some(until), Some(free_at)) = (until, free_at) {
                let term = self.claim.candidate.term;
                self.seat = Some(Record { term, token, until, free_at, is_promoted });
            }
        }
    }

    /// Leadership ends, and so do the renewals: the seat is free when the lease is over.
    fn step_down(&mut self, now: Time, reason: Reason, why: &str) {
        let Role::Leader { token, .. } = self.role else { return };
        self.next.push_back(Action::Say(format!("leads no more: {why}")));
        let free_at = self.campaign.free_at().unwrap_or(now);
        self.role = Role::Demoting { token, free_at };
        self.demotion.reason = reason;
        // Nothing is wrong with a service that has only lost its seat, and it may have the most data.
        self.rests = reason != Reason::Lost || self.rules.replication.is_none();
        let is_async = self.rules.replication.as_ref().is_some_and(|rule| rule.sync == 0);
        self.hands_over = is_async && reason == Reason::Resign;
        if let Some(seat) = &mut self.seat {
            // A process that comes after this one must not lead again.
            seat.is_promoted = false;
        }
    }

    fn stand_again(&mut self, now: Time) {
        let leases = if self.rests { LEASES_OFF } else { 0 };
        self.role = Role::Candidate { stands_at: now + self.rules.lease * leases };
        // A new term, so that it never leads twice with the same token.
        self.claim.candidate.term = self.claim.candidate.term.wrapping_add(1);
        self.campaign = Campaign::new(self.claim.clone());
        (self.failed_checks, self.check_at) = (CHECKS_FAILED, now);
        (self.fitness, self.reports.advice) = (None, None);
    }

    fn may_stand(&self) -> bool {
        let follows = matches!(&self.running, Some(Running { hook: Hook::Follow(_), .. }));
        self.stops.is_none()
            && self.failed_checks < CHECKS_FAILED
            && !follows
            && !self.duty.is_paused()
    }

    fn withdraw(&mut self, now: Time) {
        if std::mem::take(&mut self.has_asked) {
            self.next.push_back(Action::Withdraw);
            let withdrawn = ArbiterError::Unreachable("the lease request was withdrawn".to_owned());
            self.campaign.answered(now, Err(withdrawn));
        }
    }

    /// Asks for the seat, or to keep it.
    fn ask(&mut self, now: Time) {
        let has_positions = self.rules.replication.is_some();
        let is_next = self.reports.advice.as_ref().is_some_and(|advice| advice.is_next);
        let stands = match self.role {
            Role::Leader { .. } => true,
            Role::Demoting { .. } => false,
            Role::Candidate { .. } => self.may_stand() && (is_next || !has_positions),
        };
        if !stands {
            self.withdraw(now);
        } else if let Some(at) = self.campaign.next_claim()
            && self.is_due(now, at)
        {
            let leads = matches!(self.role, Role::Leader { .. });
            // A leader renews its lease without a comparison, and must not lose it to a slow command.
            let fitness =
                if leads || has_positions { Some(Fitness::default()) } else { self.fitness.take() };
            let limit = self.campaign.answer_timeout();
            if let Some(fitness) = fitness
                && let Some(claim) = self.campaign.poll_claim(now)
            {
                self.has_asked = true;
                self.next.push_back(Action::Claim(claim.clone(), fitness, limit));
            }
        }
    }

    fn exit(&mut self, now: Time) {
        let is_idle = self.running.is_none() && self.next.is_empty();
        let is_demoted = self.demotion.is_done && matches!(self.role, Role::Candidate { .. });
        if is_idle && self.stops.is_some() && (is_demoted || self.duty != Duty::Active) {
            let released = self.releasing.unwrap_or(now);
            if self.is_due(now, released) {
                self.next.push_back(Action::Exit);
            }
        }
    }

    /// Whether a moment has come. If not, [`Service::wake_at`] is not later.
    fn is_due(&mut self, now: Time, at: Time) -> bool {
        if now < at {
            self.wake = self.wake.min(at);
        }
        now >= at
    }

    /// Writes a problem to the log, once a minute while it lasts.
    fn complain(&mut self, now: Time, about: &'static str, problem: &str) {
        let logged = self.told.get(about).map(|(at, _)| *at).filter(|at| now < *at + REMINDER);
        self.told.insert(about, (logged.unwrap_or(now), problem.to_owned()));
        if logged.is_none() {
            self.next.push_back(Action::Say(problem.to_owned()));
        }
    }
}
