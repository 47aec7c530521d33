//! An arbiter in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use headcount_lead::{Answer, Arbiter, ArbiterError, Claim, Decision, Desk, GrantedSeat, Token};
use headcount_state::Time;
use tokio::time::Instant;

#[derive(Debug)]
pub(crate) struct Memory(Mutex<State>);

#[derive(Debug)]
struct State {
    started: Instant,
    desk: Desk,
    seats: BTreeMap<String, GrantedSeat>,
    last: u64,
    cut_off: BTreeSet<String>,
    answer_time: Duration,
}

impl Default for Memory {
    fn default() -> Memory {
        Memory(Mutex::new(State {
            started: Instant::now(),
            desk: Desk::new(Time::ZERO),
            seats: BTreeMap::new(),
            last: 0,
            cut_off: BTreeSet::new(),
            answer_time: Duration::ZERO,
        }))
    }
}

impl Memory {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Answers this member no more.
    pub(crate) fn cut_off(&self, member: &str) {
        self.state().cut_off.insert(member.to_owned());
    }

    /// Answers to claims arrive this long after the decision.
    pub(crate) fn set_answer_time(&self, time: Duration) {
        self.state().answer_time = time;
    }

    pub(crate) fn is_free(&self, group: &str) -> bool {
        !self.state().seats.contains_key(group)
    }
}

impl Arbiter for Memory {
    async fn claim(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        let answer = self.decide(claim);
        let on_its_way = self.state().answer_time;
        tokio::time::sleep(on_its_way).await;
        answer
    }

    async fn release(&self, group: &str, token: Token) -> Result<(), ArbiterError> {
        let mut state = self.state();
        if state.seats.get(group).is_some_and(|seat| seat.token == token) {
            state.seats.remove(group);
        }
        Ok(())
    }
}

impl Memory {
    fn decide(&self, claim: &Claim) -> Result<Answer, ArbiterError> {
        let mut state = self.state();
        let State { started, desk, seats, last, cut_off, .. } = &mut *state;
        if cut_off.contains(&claim.candidate.name) {
            return Err(ArbiterError::Unreachable("cut off".to_owned()));
        }
        loop {
            let now = Time::ZERO + started.elapsed();
            match desk.decide(now, claim, seats.get(&claim.group)) {
                Decision::Answer(answer) => return Ok(answer),
                Decision::Grant { .. } => {
                    *last += 1;
                    let Claim { group, candidate, lease } = claim.clone();
                    let seat = GrantedSeat { holder: candidate, token: Token(*last), lease };
                    seats.insert(group, seat);
                }
            }
        }
    }
}
