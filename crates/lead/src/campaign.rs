//! The candidate's side of leader election: when to request and renew the lease, and when to stop
//! leading.

use std::time::Duration;

use headcount_state::Time;

use crate::arbiter::{Answer, ArbiterError, Claim, Token};

/// The holder renews every `lease / RENEWAL_DIVISOR`.
const RENEWAL_DIVISOR: u32 = 4;

/// A candidate does not lead on a grant that took `lease / LATE_DIVISOR` or longer to arrive.
const LATE_DIVISOR: u32 = 2;

/// A failed claim is retried after `lease / RETRY_DIVISOR`.
const RETRY_DIVISOR: u32 = 10;

/// With a lease of zero, a candidate would otherwise ask without ever yielding.
const RETRY_TIME_MIN: Duration = Duration::from_millis(1);

/// The time allowed for the request itself, in addition to the wait for the lease to become free.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// How long before the end of its lease a leader stops leading: a fifth of the lease. This covers
/// the demotion, and a clock that is slower than the arbiter's.
pub fn lease_margin(lease: Duration) -> Duration {
    lease / 5
}

/// The state machine of a candidate, without I/O. A driver sends what [`Campaign::poll_claim`]
/// returns, one claim at a time, and passes on the answers. Its clock must keep running while the
/// host is suspended.
#[derive(Clone, Debug)]
pub struct Campaign {
    claim: Claim,
    state: State,
    /// When the claim in flight was sent.
    sent_at: Option<Time>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Waiting { ask_at: Time },
    Leading { token: Token, lease: Lease, must_resign: bool },
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    /// When the holder stops leading.
    until: Time,
    /// When the arbiter may grant the lease to another candidate.
    free_at: Time,
    renew_at: Time,
}

impl Lease {
    fn new(sent_at: Time, lease: Duration) -> Lease {
        let free_at = sent_at + lease;
        Lease {
            until: free_at - lease_margin(lease),
            free_at,
            renew_at: sent_at + lease / RENEWAL_DIVISOR,
        }
    }
}

impl Campaign {
    /// A candidate that asks at once.
    pub fn new(claim: Claim) -> Campaign {
        Campaign { claim, state: State::Waiting { ask_at: Time::ZERO }, sent_at: None }
    }

    /// A candidate that already holds the lease, such as from an earlier process with the same
    /// claim. It renews at once.
    pub fn resume(claim: Claim, token: Token, until: Time) -> Campaign {
        let free_at = until + lease_margin(claim.lease);
        let lease = Lease { until, free_at, renew_at: Time::ZERO };
        Campaign {
            claim,
            state: State::Leading { token, lease, must_resign: false },
            sent_at: None,
        }
    }

    /// The claim to send now, if one is due.
    pub fn poll_claim(&mut self, now: Time) -> Option<&Claim> {
        if self.sent_at.is_some() || self.next_claim().is_none_or(|at| now < at) {
            return None;
        }
        self.sent_at = Some(now);
        Some(&self.claim)
    }

    /// When to call [`Campaign::poll_claim`]. `None`: after the next answer.
    pub fn next_claim(&self) -> Option<Time> {
        match self.state {
            _ if self.sent_at.is_some() => None,
            State::Waiting { ask_at } => Some(ask_at),
            State::Leading { lease, .. } => Some(lease.renew_at),
        }
    }

    /// Wait this long for an answer. Then pass an error to [`Campaign::answered`].
    pub fn answer_timeout(&self) -> Duration {
        match self.state {
            // From a renewal that is sent on time until the deadline.
            State::Leading { .. } => {
                let lease = self.claim.lease;
                lease - lease / RENEWAL_DIVISOR - lease_margin(lease)
            }
            // The answer may be held back until the lease is free.
            State::Waiting { .. } => self.claim.lease.saturating_mul(2).saturating_add(ANSWER_TIME),
        }
    }

    /// Handles the answer to the last claim.
    pub fn answered(&mut self, now: Time, answer: Result<Answer, ArbiterError>) {
        let Some(sent_at) = self.sent_at.take() else { return };
        let time = self.claim.lease;
        match (&mut self.state, answer) {
            (State::Waiting { .. }, Ok(Answer::Granted(token))) => {
                // A late grant leaves little of the lease, so renew it before leading. The token
                // stays the same.
                self.state = match now < sent_at + time / LATE_DIVISOR {
                    true => {
                        let lease = Lease::new(sent_at, time);
                        State::Leading { token, lease, must_resign: false }
                    }
                    false => State::Waiting { ask_at: now },
                };
            }
            (State::Waiting { ask_at }, Ok(Answer::Taken { free_in, .. })) => {
                *ask_at = now + free_in;
            }
            // This candidate holds the lease but does not lead yet, as after a late grant. Let the
            // lease expire.
            (State::Waiting { ask_at }, Ok(Answer::Resign)) => {
                *ask_at = now + time.saturating_mul(2)
            }
            (State::Waiting { ask_at }, Err(_)) => {
                *ask_at = now + RETRY_TIME_MIN.max(time / RETRY_DIVISOR)
            }
            // The leadership ended at the deadline. The holder may have acted on that, so a late
            // renewal must not revive it.
            (State::Leading { lease, .. }, Ok(Answer::Granted(_) | Answer::Resign))
                if now >= lease.until =>
            {
                lease.renew_at = now + time / RETRY_DIVISOR;
            }
            (State::Leading { token, lease, .. }, Ok(Answer::Granted(same))) if same == *token => {
                *lease = Lease::new(sent_at, time);
            }
            // Keep renewing until the leader has stopped its work.
            (State::Leading { must_resign, lease, .. }, Ok(Answer::Resign)) => {
                *must_resign = true;
                *lease = Lease::new(sent_at, time);
            }
            // The lease is lost: it is taken, or was granted again with a new token.
            (State::Leading { lease, .. }, Ok(_)) => (lease.until, lease.free_at) = (now, now),
            (State::Leading { lease, .. }, Err(_)) => lease.renew_at = now + time / RETRY_DIVISOR,
        }
    }

    /// The token with which this candidate leads. It must stop at [`Campaign::deadline`], whatever
    /// the arbiter says later.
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

    /// When the arbiter may grant the lease to another candidate, unless it is renewed. All work of
    /// the leader must have stopped by then.
    pub fn free_at(&self) -> Option<Time> {
        match self.state {
            State::Leading { lease, .. } => Some(lease.free_at),
            _ => None,
        }
    }

    /// Whether the leader was asked to resign.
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
