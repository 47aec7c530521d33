//! What a candidate does: it asks for the seat of a group, and keeps it once it has it.

use std::time::Duration;

use headcount_state::Time;

use crate::arbiter::{Answer, ArbiterError, Claim, Token};

/// A holder renews after this part of a lease.
const RENEWAL: u32 = 4;

/// An answer is late when this part of a lease has passed.
const LATE: u32 = 2;

/// After an error, a candidate asks again when this part of a lease has passed.
const RETRY: u32 = 10;

/// With a lease of zero, a candidate would otherwise ask without ever yielding.
const RETRY_TIME_MIN: Duration = Duration::from_millis(1);

/// An arbiter that waits for nothing answers within this time.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// How long before the end of its lease a leader stops leading: a fifth of the lease. This covers the demotion, and a
/// clock that is slower than the arbiter's.
pub fn lease_margin(lease: Duration) -> Duration {
    lease / 5
}

/// The rules of a candidate, without I/O. A driver sends what [`Campaign::poll_claim`] returns, one claim at a time,
/// and passes on the answers. All times are of a clock that goes on while the host is suspended.
#[derive(Clone, Debug)]
pub struct Campaign {
    claim: Claim,
    state: State,
    /// When the claim without an answer was sent.
    asked: Option<Time>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Waiting { ask_at: Time },
    Leading { token: Token, lease: Lease, must_resign: bool },
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    /// The holder stops leading.
    until: Time,
    /// The arbiter may grant the seat to another.
    free_at: Time,
    renew_at: Time,
}

impl Lease {
    fn new(asked: Time, lease: Duration) -> Lease {
        let free_at = asked + lease;
        Lease { until: free_at - lease_margin(lease), free_at, renew_at: asked + lease / RENEWAL }
    }
}

impl Campaign {
    /// A candidate that asks at once.
    pub fn new(claim: Claim) -> Campaign {
        Campaign { claim, state: State::Waiting { ask_at: Time::ZERO }, asked: None }
    }

    /// A candidate that already has the seat, since another process asked with the same claim. It renews at once.
    pub fn resume(claim: Claim, token: Token, until: Time) -> Campaign {
        let free_at = until + lease_margin(claim.lease);
        let lease = Lease { until, free_at, renew_at: Time::ZERO };
        Campaign { claim, state: State::Leading { token, lease, must_resign: false }, asked: None }
    }

    /// The claim to send now, if one is due.
    pub fn poll_claim(&mut self, now: Time) -> Option<&Claim> {
        if self.asked.is_some() || self.next_claim().is_none_or(|at| now < at) {
            return None;
        }
        self.asked = Some(now);
        Some(&self.claim)
    }

    /// When to call [`Campaign::poll_claim`]. `None`: after the next answer.
    pub fn next_claim(&self) -> Option<Time> {
        match self.state {
            _ if self.asked.is_some() => None,
            State::Waiting { ask_at } => Some(ask_at),
            State::Leading { lease, .. } => Some(lease.renew_at),
        }
    }

    /// Wait this long for an answer. Then pass an error to [`Campaign::answered`].
    pub fn answer_timeout(&self) -> Duration {
        match self.state {
            State::Leading { .. } => self.claim.lease / RENEWAL,
            // The answer may come when the seat is free.
            State::Waiting { .. } => self.claim.lease.saturating_mul(2).saturating_add(ANSWER_TIME),
        }
    }

    /// Takes in the answer to the last claim.
    pub fn answered(&mut self, now: Time, answer: Result<Answer, ArbiterError>) {
        let Some(asked) = self.asked.take() else { return };
        let time = self.claim.lease;
        match (&mut self.state, answer) {
            (State::Waiting { .. }, Ok(Answer::Granted(token))) => {
                // After a late answer, little of the lease is left. The next one has the same token.
                self.state = match now < asked + time / LATE {
                    true => {
                        let lease = Lease::new(asked, time);
                        State::Leading { token, lease, must_resign: false }
                    }
                    false => State::Waiting { ask_at: now },
                };
            }
            (State::Waiting { ask_at }, Ok(Answer::Taken { free_in, .. })) => {
                *ask_at = now + free_in;
            }
            // It has the seat since a late answer, and must not keep it.
            (State::Waiting { ask_at }, Ok(Answer::Resign)) => {
                *ask_at = now + time.saturating_mul(2)
            }
            (State::Waiting { ask_at }, Err(_)) => *ask_at = now + RETRY_TIME_MIN.max(time / RETRY),
            // The leadership has ended at the deadline, and its holder may have noticed that.
            (State::Leading { lease, .. }, Ok(Answer::Granted(_) | Answer::Resign))
                if now >= lease.until =>
            {
                lease.renew_at = now + time / RETRY;
            }
            (State::Leading { token, lease, .. }, Ok(Answer::Granted(same))) if same == *token => {
                *lease = Lease::new(asked, time);
            }
            // The lease goes on until all work of the leader has stopped.
            (State::Leading { must_resign, lease, .. }, Ok(Answer::Resign)) => {
                *must_resign = true;
                *lease = Lease::new(asked, time);
            }
            // Another one has the seat, or this candidate has it anew.
            (State::Leading { lease, .. }, Ok(_)) => (lease.until, lease.free_at) = (now, now),
            (State::Leading { lease, .. }, Err(_)) => lease.renew_at = now + time / RETRY,
        }
    }

    /// The token with which this candidate leads. It must stop at [`Campaign::deadline`], whatever the arbiter says
    /// later.
    pub fn leads(&self, now: Time) -> Option<Token> {
        match self.state {
            State::Leading { token, lease, .. } if now < lease.until => Some(token),
            _ => None,
        }
    }

    /// When this candidate stops leading, unless it can renew its lease.
    pub fn deadline(&self) -> Option<Time> {
        match self.state {
            State::Leading { lease, .. } => Some(lease.until),
            _ => None,
        }
    }

    /// When the arbiter may grant the seat to another candidate, unless this one can renew its lease. All work of the
    /// leader must have stopped by then.
    pub fn free_at(&self) -> Option<Time> {
        match self.state {
            State::Leading { lease, .. } => Some(lease.free_at),
            _ => None,
        }
    }

    /// Whether the leader was asked to give its seat back.
    pub fn must_resign(&self) -> bool {
        matches!(self.state, State::Leading { must_resign: true, .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arbiter::Candidate;

    #[test]
    fn a_renewal_that_arrives_after_the_deadline_brings_no_leadership_back() {
        let (at, token) = (Time::from_millis, Token(7));
        for answer in [Answer::Granted(token), Answer::Resign] {
            let candidate = Candidate { name: "a".to_owned(), term: 1 };
            let claim = Claim { group: "g".to_owned(), candidate, lease: Duration::from_secs(1) };
            let mut campaign = Campaign::resume(claim, token, at(800));
            assert!(campaign.poll_claim(at(700)).is_some());
            assert_eq!(campaign.leads(at(800)), None);
            campaign.answered(at(800), Ok(answer));
            assert_eq!(campaign.leads(at(801)), None);
        }
    }
}
