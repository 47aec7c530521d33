//! Carries the Raft leader's `AppendEntries` requests to one follower.
//!
//! Each unanswered call needs a connection of its own, and openraft confirms its leadership with new
//! calls for every lease request. So equal requests share a call, and calls start less often the more
//! of them are unanswered.
//!
//! **A request takes the answer only of a call that started after the request was made.** For Raft,
//! that is the same as a network that delays and duplicates requests.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::Vote;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tracing::Instrument;

use crate::message::{Reply, Request, VoterRequest};
use crate::network::{CallError, Network, Peers};
use crate::state::Types;

/// An unanswered request is sent again after this many heartbeats. The follower then hears its leader
/// before it starts an election, and no request waits for TCP's backoff after an outage.
const REPEAT_HEARTBEATS: u32 = 3;

/// Copies of larger entries would fill a slow link, so a heartbeat is sent in their place.
const REPEATED_BYTES_MAX: usize = 4 << 10;

type Append = AppendEntriesRequest<Types>;
type Answer = Result<AppendEntriesResponse<u64>, CallError>;

/// The handle of the task that calls one follower. The task ends with the last clone.
#[derive(Clone, Debug)]
pub(crate) struct Appends(
    /// Needs no bound, because the task takes each request at once, and each has a waiting caller.
    mpsc::UnboundedSender<Waiter>,
);

/// A request that waits for its answer.
struct Waiter {
    request: Append,
    reply: oneshot::Sender<Answer>,
    /// `None` until a call has started for it.
    sent: Option<Sent>,
    second_copy: SecondCopy,
}

#[derive(Clone, Copy)]
struct Sent {
    /// The number of the first call whose answer counts.
    first_call: usize,
    last_at: Instant,
}

/// A large request gets one second copy, if its call seems to wait for TCP's backoff after an outage.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SecondCopy {
    NotNeeded,
    Due,
    Sent,
}

impl Waiter {
    fn overtaken_by(&mut self, call: usize) {
        let is_earlier = self.sent.is_some_and(|sent| sent.first_call < call);
        if is_earlier && self.second_copy == SecondCopy::NotNeeded {
            self.second_copy = SecondCopy::Due;
        }
    }
}

impl Appends {
    pub(crate) fn start<N: Network>(peers: Arc<Peers<N>>, id: u64, name: String) -> Appends {
        let (sender, requests) = mpsc::unbounded_channel();
        tokio::spawn(run(peers, id, name, requests).in_current_span());
        Appends(sender)
    }

    /// Whether this handle has no clone.
    pub(crate) fn is_unused(&self) -> bool {
        self.0.strong_count() == 1
    }

    pub(crate) async fn send(&self, request: Append) -> Answer {
        let (reply, answer) = oneshot::channel();
        // If the task has ended, this drops `reply`.
        let _ =
            self.0.send(Waiter { request, reply, sent: None, second_copy: SecondCopy::NotNeeded });
        answer.await.unwrap_or_else(|_| Err(CallError::other("this voter has stopped")))
    }
}

/// A request that only tells the follower of its leader.
pub(crate) fn heartbeat(vote: Vote<u64>) -> Append {
    Append { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None }
}

async fn run<N: Network>(
    peers: Arc<Peers<N>>,
    id: u64,
    name: String,
    mut requests: mpsc::UnboundedReceiver<Waiter>,
) {
    let call = async |number: usize, request: Append| {
        let message = Request::Voter(id, VoterRequest::Append(request.clone()));
        (number, request, peers.call(&name, &message, peers.call_limit()).await)
    };
    let mut waiters: Vec<Waiter> = Vec::new();
    let mut calls = FuturesUnordered::new();
    let mut call_count = 0;
    let mut last_answered = 0;
    let mut last_call = Instant::now();
    loop {
        // Requests that were never sent come first.
        let next = waiters.iter().min_by_key(|waiter| waiter.sent.map(|sent| sent.last_at));
        // Calls that are stuck since an outage do not count once a later call has its answer.
        let unanswered = calls.len().min(call_count - last_answered);
        let allowed = last_call + peers.pause(unanswered);
        let repeated = next.and_then(|waiter| waiter.sent).map(|sent| sent.last_at);
        let due =
            repeated.map_or(allowed, |at| allowed.max(at + peers.heartbeat * REPEAT_HEARTBEATS));

        if let Some(next) = next.filter(|_| due <= Instant::now()) {
            let request = next.request.clone();
            call_count += 1;
            last_call = Instant::now();
            let sent = Sent { first_call: call_count, last_at: last_call };
            calls.push(call(call_count, share(&mut waiters, request, sent)));
            continue;
        }

        tokio::select! {
            waiter = requests.recv() => match waiter {
                Some(waiter) => waiters.push(waiter),
                None => return,
            },
            Some((number, request, reply)) = calls.next() => {
                if reply.is_ok() {
                    // A heartbeat overtakes one large request on any slow link, but seldom several calls.
                    if number > last_answered + 2 {
                        waiters.iter_mut().for_each(|waiter| waiter.overtaken_by(number));
                    }
                    last_answered = number.max(last_answered);
                }
                let is_answered = |waiter: &mut Waiter| {
                    waiter.sent.is_some_and(|sent| sent.first_call <= number)
                        && is_equal(&waiter.request, &request)
                };
                for waiter in waiters.extract_if(.., is_answered) {
                    // openraft may have stopped.
                    let _ = waiter.reply.send(answer(&reply));
                }
            }
            () = sleep_until(due), if !waiters.is_empty() => {}
        }
    }
}

/// Marks all requests that equal `request` as sent, and returns what to send for them.
fn share(waiters: &mut [Waiter], mut request: Append, call: Sent) -> Append {
    let mut is_repeated = true;
    for waiter in waiters {
        if is_equal(&waiter.request, &request) {
            is_repeated &= waiter.sent.is_some();
            if waiter.second_copy == SecondCopy::Due {
                waiter.second_copy = SecondCopy::Sent;
                is_repeated = false;
            }
            request.leader_commit = request.leader_commit.max(waiter.request.leader_commit);
            waiter.sent.get_or_insert(call).last_at = call.last_at;
        }
    }
    let is_large =
        || serde_json::to_vec(&request).is_ok_and(|text| text.len() > REPEATED_BYTES_MAX);
    if is_repeated && is_large() { heartbeat(request.vote) } else { request }
}

/// Whether two requests get the same answer. That does not depend on the commit index.
fn is_equal(one: &Append, other: &Append) -> bool {
    let last = |request: &Append| request.entries.last().map(|entry| entry.log_id);
    (one.vote, one.prev_log_id, last(one)) == (other.vote, other.prev_log_id, last(other))
}

/// A copy of the answer, whose type is not `Clone`.
fn answer(reply: &Result<Reply, CallError>) -> Answer {
    use AppendEntriesResponse::{Conflict, HigherVote, PartialSuccess, Success};
    match reply {
        Ok(Reply::Append(Success)) => Ok(Success),
        Ok(Reply::Append(PartialSuccess(matching))) => Ok(PartialSuccess(*matching)),
        Ok(Reply::Append(Conflict)) => Ok(Conflict),
        Ok(Reply::Append(HigherVote(vote))) => Ok(HigherVote(*vote)),
        Ok(other) => Err(CallError::unexpected(other)),
        Err(error) => Err(error.clone()),
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(50);

    /// Answers its nth call with the term n, after the time that the function returns for n.
    struct Follower(Arc<AtomicU64>, fn(u64) -> Duration);

    impl Network for Follower {
        async fn call(&self, _: &str, _: Vec<u8>) -> io::Result<Vec<u8>> {
            let number = self.0.fetch_add(1, Ordering::Relaxed) + 1;
            sleep(self.1(number)).await;
            let reply = Reply::Append(AppendEntriesResponse::HigherVote(Vote::new(number, 0)));
            Ok(serde_json::to_vec(&reply)?)
        }
    }

    /// The handle, and the number of calls so far.
    fn start(answer_time: fn(u64) -> Duration) -> (Appends, Arc<AtomicU64>) {
        let calls = Arc::new(AtomicU64::new(0));
        let peers = Peers::new(Follower(calls.clone(), answer_time), HEARTBEAT);
        (Appends::start(Arc::new(peers), 1, "b".to_owned()), calls)
    }

    /// The number of the call that answers a heartbeat.
    async fn answering_call(appends: &Appends) -> Option<u64> {
        match appends.send(heartbeat(Vote::new_committed(1, 0))).await {
            Ok(AppendEntriesResponse::HigherVote(vote)) => Some(vote.leader_id().term),
            _ => None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn requests_share_calls_but_none_that_has_started_before_them() {
        let (appends, calls) = start(|_| HEARTBEAT * 6);
        let request = async |ms| {
            sleep(Duration::from_millis(ms)).await;
            let started = calls.load(Ordering::Relaxed);
            assert!(answering_call(&appends).await > Some(started), "at {ms} ms");
        };
        join_all((0..1_000).map(request)).await;
        assert!(calls.load(Ordering::Relaxed) <= 20, "{calls:?} calls");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_call_is_repeated() {
        let (appends, _) = start(|call| if call == 1 { Duration::MAX } else { Duration::ZERO });
        let begun = Instant::now();
        assert_eq!(answering_call(&appends).await, Some(2));
        assert_eq!(begun.elapsed(), HEARTBEAT * REPEAT_HEARTBEATS);
    }

    #[tokio::test(start_paused = true)]
    async fn a_dead_follower_gets_few_calls_and_every_request_ends() {
        let (appends, calls) = start(|_| Duration::MAX);
        let request = async |ms| {
            sleep(Duration::from_millis(ms)).await;
            assert_eq!(answering_call(&appends).await, None);
        };
        join_all((0..10_000).step_by(10).map(request)).await;
        // The requests last for two timeouts of a call, with at most 30 calls in each.
        assert!(calls.load(Ordering::Relaxed) <= 2 * 30, "{calls:?} calls");
    }
}
