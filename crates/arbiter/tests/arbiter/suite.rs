//! What every arbiter must do. Each test takes an arbiter that nobody uses yet.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use headcount_lead::{Answer, Arbiter, ArbiterError, Candidate, Claim, Token};
use tokio::time::{Instant, sleep};

pub(crate) const LEASE: Duration = Duration::from_secs(2);

pub(crate) fn claim(group: &str, name: &str, term: u64) -> Claim {
    let candidate = Candidate { name: name.to_owned(), term };
    Claim { group: group.to_owned(), candidate, lease: LEASE }
}

/// Checks that no holder of a seat may believe that it still has it when the next one gets it.
#[derive(Default)]
pub(crate) struct Referee(Mutex<BTreeMap<(String, Token), Held>>);

struct Held {
    holder: Candidate,
    from: Instant,
    until: Instant,
}

impl Referee {
    /// Passes a claim on, and checks the answer.
    pub(crate) async fn claim(
        &self,
        arbiter: &impl Arbiter,
        claim: &Claim,
    ) -> Result<Answer, ArbiterError> {
        let asked = Instant::now();
        let answer = arbiter.claim(claim).await;
        if let Ok(Answer::Granted(token)) = answer {
            self.granted(claim, token, asked);
        }
        answer
    }

    fn granted(&self, claim: &Claim, token: Token, asked: Instant) {
        let mut seats = self.0.lock().unwrap();
        let until = asked + claim.lease;
        let new = Held { holder: claim.candidate.clone(), from: Instant::now(), until };
        let held = seats.entry((claim.group.clone(), token)).or_insert(new);
        assert_eq!(held.holder, claim.candidate, "two candidates have token {token}");
        held.until = held.until.max(until);
        let group: Vec<_> = seats.iter().filter(|((group, _), _)| *group == claim.group).collect();
        for pair in group.windows(2) {
            let [((_, earlier), first), ((_, later), second)] = pair else { unreachable!() };
            assert!(
                first.until <= second.from,
                "{later} was granted during the lease of {earlier}"
            );
        }
    }

    /// The holder gives its seat back.
    pub(crate) async fn release(
        &self,
        arbiter: &impl Arbiter,
        group: &str,
        token: Token,
    ) -> Result<(), ArbiterError> {
        if let Some(held) = self.0.lock().unwrap().get_mut(&(group.to_owned(), token)) {
            held.until = Instant::now();
        }
        arbiter.release(group, token).await
    }

    /// How often a seat was granted to a new holder.
    pub(crate) fn grants(&self) -> usize {
        self.0.lock().unwrap().len()
    }
}

/// Asks until it gets the seat. An arbiter may have no answer for a while.
pub(crate) async fn wait(arbiter: &impl Arbiter, referee: &Referee, claim: &Claim) -> Token {
    let mut failures = 0;
    loop {
        match referee.claim(arbiter, claim).await {
            Ok(Answer::Granted(token)) => return token,
            Err(error) => {
                failures += 1;
                assert!(failures < 100, "{error}");
                sleep(claim.lease / 20).await;
            }
            Ok(Answer::Resign) => panic!("only operators ask for this"),
            Ok(Answer::Taken { free_in, .. }) => {
                assert!(free_in <= claim.lease, "{free_in:?}");
                sleep(free_in).await;
            }
        }
    }
}

pub(crate) async fn all(arbiter: &impl Arbiter) {
    one_candidate_has_the_seat_until_its_lease_is_over(arbiter).await;
    a_seat_that_is_given_back_is_free_at_once(arbiter).await;
    groups_do_not_wait_for_each_other(arbiter).await;
    many_candidates_lead_one_after_the_other(arbiter).await;
}

async fn one_candidate_has_the_seat_until_its_lease_is_over(arbiter: &impl Arbiter) {
    let (referee, a, b) = (Referee::default(), claim("lease", "a", 1), claim("lease", "b", 1));
    let first = wait(arbiter, &referee, &a).await;
    for _ in 0..3 {
        sleep(LEASE / 2).await;
        assert_eq!(referee.claim(arbiter, &a).await, Ok(Answer::Granted(first)), "renewed");
        let Ok(Answer::Taken { holder, token, .. }) = referee.claim(arbiter, &b).await else {
            panic!("b must wait");
        };
        assert_eq!((holder, token), (a.candidate.clone(), first));
    }
    let second = wait(arbiter, &referee, &b).await;
    assert!(second > first);
    let answer = referee.claim(arbiter, &a).await.unwrap();
    assert_matches!(answer, Answer::Taken { token, .. } if token == second);
}

async fn a_seat_that_is_given_back_is_free_at_once(arbiter: &impl Arbiter) {
    let (referee, a, b) = (Referee::default(), claim("release", "a", 1), claim("release", "b", 1));
    let first = wait(arbiter, &referee, &a).await;
    referee.release(arbiter, "release", first).await.unwrap();
    let Ok(Answer::Granted(second)) = referee.claim(arbiter, &b).await else {
        panic!("the seat is free");
    };
    assert!(second > first);
    // The same request arrives again, late.
    arbiter.release("release", first).await.unwrap();
    let answer = referee.claim(arbiter, &a).await.unwrap();
    assert_matches!(answer, Answer::Taken { token, .. } if token == second);
}

async fn groups_do_not_wait_for_each_other(arbiter: &impl Arbiter) {
    for group in ["one", "two"] {
        let answer = arbiter.claim(&claim(group, group, 1)).await;
        assert_matches!(answer, Ok(Answer::Granted(_)));
    }
}

/// Each candidate renews once, gives the seat back or lets it go, and begins a new term.
async fn many_candidates_lead_one_after_the_other(arbiter: &impl Arbiter) {
    let referee = Referee::default();
    let candidate = async |name: &str| {
        for term in 1..=3 {
            let claim = claim("many", name, term);
            let token = wait(arbiter, &referee, &claim).await;
            assert_eq!(referee.claim(arbiter, &claim).await, Ok(Answer::Granted(token)));
            if term == 2 {
                referee.release(arbiter, "many", token).await.unwrap();
            }
        }
    };
    tokio::join!(candidate("a"), candidate("b"), candidate("c"));
    assert_eq!(referee.grants(), 9);
}

/// Grants every claim at once.
struct Careless(AtomicU64);

impl Arbiter for Careless {
    async fn claim(&self, _: &Claim) -> Result<Answer, ArbiterError> {
        Ok(Answer::Granted(Token(self.0.fetch_add(1, Ordering::Relaxed))))
    }

    async fn release(&self, _: &str, _: Token) -> Result<(), ArbiterError> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "1 was granted during the lease of 0")]
async fn an_arbiter_that_grants_a_seat_twice_is_noticed() {
    let (arbiter, referee) = (Careless(AtomicU64::new(0)), Referee::default());
    for name in ["a", "b"] {
        wait(&arbiter, &referee, &claim("g", name, 1)).await;
    }
}
