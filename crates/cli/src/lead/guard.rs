//! The guard: runs the commands and holds the seat. Demotes the service if `headcount lead` dies.

use std::future::pending;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use futures_util::future::BoxFuture;
use headcount_lead::ledger::Advice;
use headcount_lead::{Answer, ArbiterError, time_since_boot};
use tokio::io::{AsyncBufReadExt, BufReader, Lines, Stdin};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::action::{Action, Hook, Leader};
use super::command::Commands;
use super::duty::DutyFile;
use super::hook::Running;
use super::lock::{Lock, Paths, read};
use super::seats::Seats;
use super::service::Service;
use super::{Args, RESUME, say};
use crate::failure::Failure;

/// How often the guard looks whether an earlier one has ended.
const LOCK_INTERVAL: Duration = Duration::from_millis(20);

/// After this time an agent that did not answer is asked again.
const AGENT_INTERVAL: Duration = Duration::from_secs(1);

/// What a guard waits for.
enum Event {
    Ended(Result<String, String>),
    Answered(Result<Answer, ArbiterError>),
    Advised(Result<Advice, ArbiterError>),
    Released,
    Leader(Option<Leader>),
    Member(Result<String, Failure>),
    Stop(String),
    Time,
}

struct Guard {
    commands: Commands,
    seats: Seats,
    paths: Paths,
    duty: DutyFile,
    /// The last attempt to write that has failed.
    is_unsaved: bool,
    /// `None` while nothing runs and another guard may take over.
    lock: Option<Lock>,
    running: Option<Running>,
    claim: Option<BoxFuture<'static, Result<Answer, ArbiterError>>>,
    report: Option<BoxFuture<'static, Result<Advice, ArbiterError>>>,
    release: Option<BoxFuture<'static, ()>>,
    member: Option<BoxFuture<'static, Result<String, Failure>>>,
}

/// Runs until `headcount lead` says so, or has died. Then the service is demoted.
///
/// # Errors
/// At its start, no agent answers. Or the lock cannot be used.
pub(crate) async fn guard(args: Args) -> Result<(), Failure> {
    // A signal to all processes of a unit must not end it: `headcount lead` says when to stop.
    for kind in [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()] {
        signal(kind).map(drop).map_err(|error| Failure::input("signals", error))?;
    }
    let Args { agent, lease, commands, state, .. } = args;
    let paths = Paths::new(&agent.key(), &commands.group);
    let mut orders = BufReader::new(tokio::io::stdin()).lines();
    let resumes = matches!(orders.next_line().await, Ok(Some(order)) if order == RESUME);
    let Some(lock) = wait_for_lock(&paths, &commands.group, &mut orders).await? else {
        return Ok(());
    };
    let last = read(&paths.commands).map(|written| written.record);
    // Each process has random keys.
    let term = RandomState::new().hash_one(time_since_boot());
    let rules = commands.rules(lease);
    let follows = rules.follows || rules.replication.is_some();
    let path = state.as_ref().unwrap_or(&paths.state);
    let duty = DutyFile::open(path, state.is_none());
    let duty = duty.map_err(|error| Failure::input(format!("state {}", path.display()), error))?;
    let now = time_since_boot();
    let service = Service::new(now, rules, term, last, resumes).with_duty(now, duty.saved);
    let seats = Seats::new(agent, commands.group.clone());
    let guard = Guard {
        commands,
        seats,
        paths,
        lock: Some(lock),
        running: None,
        claim: None,
        report: None,
        duty,
        is_unsaved: false,
        release: None,
        member: None,
    };
    serve(guard, service, orders, follows, !resumes).await
}

/// Carries out what the service asks for, and tells it what happens. If the guard `may_fail`, an agent that does
/// not answer at first ends it.
async fn serve(
    mut guard: Guard,
    mut service: Service,
    mut orders: Lines<BufReader<Stdin>>,
    follows: bool,
    mut may_fail: bool,
) -> Result<(), Failure> {
    let (to, mut leaders) = mpsc::channel(1);
    let (mut to, mut stops) = (Some(to), false);
    while guard.act_on_all(&mut service) {
        if to.is_some() && guard.member.is_none() && service.has_begun() {
            guard.ask_member(Duration::ZERO);
        }
        let event = tokio::select! {
            result = ended(&mut guard.running) => Event::Ended(result),
            answer = next(&mut guard.claim) => Event::Answered(answer),
            advice = next(&mut guard.report) => Event::Advised(advice),
            () = next(&mut guard.release) => Event::Released,
            member = next(&mut guard.member) => Event::Member(member),
            Some(leader) = leaders.recv() => Event::Leader(leader),
            why = stop(&mut orders), if !stops => Event::Stop(why),
            () = sleep(service.wake_at().since(time_since_boot())) => Event::Time,
        };
        let now = time_since_boot();
        match event {
            Event::Ended(result) => {
                guard.running = None;
                service.ended(now, result);
            }
            Event::Answered(answer) => service.answered(now, answer),
            Event::Advised(advice) => service.advised(now, advice),
            Event::Released => service.released(),
            Event::Leader(leader) => service.sees(now, leader),
            Event::Member(Ok(member)) => {
                if let Some(to) = to.take().filter(|_| follows) {
                    tokio::spawn(guard.seats.clone().watch(member, to));
                }
            }
            // The error is told at once, while the user still looks.
            Event::Member(Err(failure)) if may_fail && service.is_demoted() => {
                return Err(failure);
            }
            Event::Member(Err(_)) => {
                may_fail = false;
                guard.ask_member(AGENT_INTERVAL);
            }
            Event::Stop(why) => {
                stops = true;
                service.stop(&why);
            }
            Event::Time => {}
        }
    }
    Ok(())
}

impl Guard {
    fn ask_member(&mut self, after: Duration) {
        let seats = self.seats.clone();
        self.member = Some(Box::pin(async move {
            sleep(after).await;
            seats.member().await
        }));
    }

    /// Does all that is due. Returns whether the guard goes on.
    fn act_on_all(&mut self, service: &mut Service) -> bool {
        let now = time_since_boot();
        while let Some(action) = service.poll(now) {
            self.write(service);
            if !self.act(action, service) {
                return false;
            }
        }
        self.write(service);
        if service.only_tries_to_demote() {
            self.lock = None;
        }
        true
    }

    /// Returns whether the guard goes on.
    fn act(&mut self, action: Action, service: &mut Service) -> bool {
        match action {
            Action::Run(hook) => return self.run(&hook, service),
            Action::End => {
                if let Some(running) = &mut self.running {
                    running.kill();
                }
            }
            Action::Claim(claim, fitness, limit) => {
                let seats = self.seats.clone();
                self.claim = Some(Box::pin(async move {
                    let late = ArbiterError::Unreachable(format!("no answer within {limit:?}"));
                    timeout(limit, seats.claim(&claim, fitness)).await.unwrap_or(Err(late))
                }));
            }
            Action::Report(mut report) => {
                if self.is_unsaved {
                    // A restart would undo what it confirms.
                    report.pause_id = 0;
                }
                let seats = self.seats.clone();
                self.report = Some(Box::pin(async move { seats.report(&report).await }));
            }
            Action::Withdraw => self.claim = None,
            Action::Release(token) => {
                let seats = self.seats.clone();
                self.release = Some(Box::pin(async move { seats.release(token).await }));
            }
            Action::Say(text) => say(&self.commands.group, &text),
            Action::Exit => {
                if let Some(lock) = self.lock.take() {
                    lock.remove();
                }
                return false;
            }
        }
        true
    }

    fn run(&mut self, hook: &Hook, service: &mut Service) -> bool {
        let Some(command) = self.commands.command(hook) else {
            let output = if *hook == Hook::Fitness { "0" } else { "" };
            service.ended(time_since_boot(), Ok(output.to_owned()));
            return true;
        };
        if self.lock.is_none() {
            self.lock = Lock::take(&self.paths.commands).ok().flatten();
        }
        // Without the lock, another guard has taken over.
        let Some(lock) = &self.lock else { return false };
        match Running::start(
            command,
            &self.commands.variables(hook),
            lock,
            self.commands.is_heard(hook),
        ) {
            Ok(running) => self.running = Some(running),
            Err(error) => service.ended(time_since_boot(), Err(format!("cannot run: {error}"))),
        }
        true
    }

    /// Tells `headcount lead` and later guards what the service may still do.
    fn write(&mut self, service: &Service) {
        let Some(lock) = &self.lock else { return };
        // Without it, the next guard of a killed `headcount lead` demotes the service, but does not fence it.
        let write_seat = || _ = lock.write(time_since_boot(), service.seat());
        // At every moment, one of the two files has a leader's seat.
        if service.seat().is_some() {
            write_seat();
        }
        let saved = self.duty.save(service.duty());
        if service.seat().is_none() {
            write_seat();
        }
        if let Err(error) = &saved
            && !self.is_unsaved
        {
            let path = self.duty.path.display();
            say(
                &self.commands.group,
                &format!("cannot write {path}: {error}; a pause needs that, see --state"),
            );
        }
        self.is_unsaved = saved.is_err();
    }
}

/// Waits for the guard of an earlier `headcount lead`, and for its commands. `None`: this one must stop before that.
async fn wait_for_lock(
    paths: &Paths,
    group: &str,
    orders: &mut Lines<BufReader<Stdin>>,
) -> Result<Option<Lock>, Failure> {
    let mut told = false;
    loop {
        let path = &paths.commands;
        let lock = Lock::take(path).map_err(|error| Failure::input(path.display(), error))?;
        if lock.is_some() {
            return Ok(lock);
        }
        if !std::mem::replace(&mut told, true) {
            say(group, "waits for the watchdog of an earlier `headcount lead`");
        }
        if timeout(LOCK_INTERVAL, stop(orders)).await.is_ok() {
            return Ok(None);
        }
    }
}

/// Why the guard must stop.
async fn stop(orders: &mut Lines<BufReader<Stdin>>) -> String {
    match orders.next_line().await {
        Ok(Some(why)) => why,
        _ => "`headcount lead` has died".to_owned(),
    }
}

async fn ended(running: &mut Option<Running>) -> Result<String, String> {
    match running {
        Some(running) => running.ended().await,
        None => pending().await,
    }
}

/// Waits for the result of a future, which is gone then.
async fn next<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    let result = match future {
        Some(future) => future.await,
        None => pending().await,
    };
    *future = None;
    result
}
