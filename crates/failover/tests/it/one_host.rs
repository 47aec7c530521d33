//! One host with scripted hooks, and voters that always renew its lease.

use std::time::Duration;

use headcount_failover::{Action, Hook, Record, Rules, Service};
use headcount_lead::ledger::Rule;
use headcount_lead::{Answer, Token};
use headcount_state::Time;

use crate::{LEASE, STEP, ms, rules};

const TOKEN: Token = Token(7);

/// How long a hook runs, and its output if it succeeds.
type Outcome = (Duration, Option<&'static str>);

const SUCCEEDS: Outcome = (STEP, Some(""));

struct Host {
    now: Time,
    service: Service,
    hook: Option<(Time, Option<&'static str>)>,
    /// How long a renewal takes, and when the one in flight is answered.
    renewal_time: Duration,
    answer_at: Option<Time>,
    /// When the lease ends for the voters.
    free_at: Time,
    actions: Vec<Action>,
}

impl Host {
    fn new(service: Service) -> Host {
        Host {
            now: Time::ZERO,
            service,
            hook: None,
            renewal_time: STEP,
            answer_at: None,
            free_at: Time::ZERO + LEASE,
            actions: Vec::new(),
        }
    }

    fn leading(rules: Rules) -> Host {
        let (now, free_at) = (Time::ZERO, Time::ZERO + LEASE);
        let until = free_at - LEASE / 5;
        let seat = Record { term: 1, token: TOKEN, until, free_at, is_promoted: true };
        Host::new(Service::new(now, rules, 2, Some(seat), true))
    }

    fn run(&mut self, time: Duration, outcome: impl Fn(&Hook) -> Outcome) {
        let end = self.now + time;
        while self.now < end {
            self.now += STEP;
            let (now, service) = (self.now, &mut self.service);
            if let Some((_, output)) = self.hook.take_if(|(ends_at, _)| *ends_at <= now) {
                service.ended(now, output.map(str::to_owned).ok_or_else(String::new));
            }
            if self.answer_at.take_if(|at| *at <= now).is_some() {
                self.free_at = now + LEASE;
                service.answered(now, Ok(Answer::Granted(TOKEN)));
            }
            while let Some(action) = service.poll(now) {
                match &action {
                    Action::Run(hook) => {
                        let (takes, output) = outcome(hook);
                        self.hook = Some((now + takes, output));
                    }
                    Action::End => self.hook = Some((now, None)),
                    // The claim of a candidate waits.
                    Action::Claim(..) if service.seat().is_some() => {
                        self.answer_at = Some(now + self.renewal_time);
                    }
                    Action::Release(_) => {
                        self.free_at = self.free_at.min(now);
                        service.released();
                    }
                    Action::Exit => break,
                    _ => {}
                }
                self.actions.push(action);
            }
        }
    }

    fn has_demoted(&self) -> bool {
        self.actions.iter().any(|action| matches!(action, Action::Run(Hook::Demote(..))))
    }

    /// Stops the program, and returns when the lease ends.
    fn stop(&mut self, demotion: Outcome) -> Duration {
        self.run(STEP, |_| SUCCEEDS);
        self.service.stop("it must");
        self.run(LEASE * 20, |_| demotion);
        self.free_at.since(Time::ZERO)
    }
}

fn with_slow_hooks(fences: bool) -> Host {
    Host::leading(Rules { command_timeout: LEASE * 3, ..rules(fences) })
}

#[test]
fn without_a_fence_a_planned_demotion_keeps_the_lease_until_it_succeeds() {
    let slow = (ms(2100), Some(""));
    assert!((ms(2100)..ms(2150)).contains(&with_slow_hooks(false).stop(slow)));
    assert!(with_slow_hooks(true).stop(slow) < LEASE + ms(50));
}

#[test]
fn a_planned_demotion_that_fails_or_hangs_does_not_block_the_failover() {
    assert!(with_slow_hooks(false).stop((STEP, None)) < LEASE + ms(50));
    let hangs = with_slow_hooks(false).stop((LEASE * 100, None));
    assert!((LEASE * 3..LEASE * 4 + ms(50)).contains(&hangs), "{hangs:?}");
}

#[test]
fn the_release_follows_the_answer_to_the_last_renewal() {
    let mut host = Host { renewal_time: ms(200), ..with_slow_hooks(false) };
    assert_eq!(host.stop(SUCCEEDS), ms(205));
}

#[test]
fn a_leader_steps_down_after_two_positions_in_a_row_without_primary() {
    let replication = Some(Rule::new(vec!["a".to_owned()], 0, None));
    let mut host = Host::leading(Rules { replication, ..rules(false) });
    let demoted = ["1 1", "1 1 primary", "1 1", "1 1 primary", "1 1", "1 1"].map(|output| {
        host.run(LEASE, |_| (STEP, Some(output)));
        host.has_demoted()
    });
    assert_eq!(demoted, [false, false, false, false, false, true]);
}

#[test]
fn a_waiting_candidate_announces_each_new_fitness_and_withdraws_only_below_the_minimum() {
    let mut rules = rules(false);
    rules.min_fitness = Some("1".parse().unwrap());
    let mut host = Host::new(Service::new(Time::ZERO, rules, 1, None, false));
    for output in ["1", "1", "2", "none", "3", "0", "4"] {
        host.run(LEASE / 3, |_| (STEP, Some(output)));
    }
    let told = host.actions.iter().filter_map(|action| match action {
        Action::Claim(_, fitness, _) => Some(format!("claim {fitness}")),
        Action::Announce(fitness) => Some(fitness.to_string()),
        Action::Withdraw => Some("withdraw".to_owned()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(told), ["claim 1", "2", "3", "withdraw", "claim 4"]);
}
