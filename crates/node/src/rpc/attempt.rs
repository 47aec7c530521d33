//! One attempt to send a request on one connection. The caller hands it to the connection's task.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use headcount_swim::StreamEnd;
use headcount_wire::EncodedRequest;
use tokio::sync::oneshot;

use crate::rpc::admission::Slot;
use crate::rpc::request::Reply;

/// Receives the outcome of an [`Attempt`].
pub(crate) type Answer = oneshot::Receiver<Result<Reply, StreamEnd>>;

/// A request for a connection's task to send, with the channel for its reply.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) request: EncodedRequest,
    /// Shared with the caller, so that a request counts as in flight until both are done with it.
    pub(crate) slot: Arc<Slot>,
    pub(crate) reply: oneshot::Sender<Result<Reply, StreamEnd>>,
    /// The request only keeps its connection open, and no caller waits for it.
    pub(crate) is_ping: bool,
    claim: Claim,
}

/// Settles the race between the connection, which sends a request, and the caller, which may
/// withdraw it. The first to take the claim wins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claim(Arc<AtomicBool>);

impl Claim {
    /// Returns true only the first time, across all clones.
    pub(crate) fn take(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }
}

impl Attempt {
    /// Returns the attempt, and the caller's handles to withdraw it and to await its outcome.
    pub(crate) fn new(request: EncodedRequest, slot: Arc<Slot>) -> (Attempt, Claim, Answer) {
        let (reply, answer) = oneshot::channel();
        let claim = Claim::default();
        (Attempt { request, slot, reply, is_ping: false, claim: claim.clone() }, claim, answer)
    }

    /// Claims the request for sending. Returns false if the caller has given up, in which case it
    /// must not be sent.
    pub(crate) fn claim(&self) -> bool {
        !self.reply.is_closed() && self.claim.take()
    }

    pub(crate) fn finish(self, outcome: Result<Reply, StreamEnd>) {
        // Drop the slot before replying, so that it is free for the caller's next request.
        drop(self.slot);
        // The caller may have stopped waiting.
        let _ = self.reply.send(outcome);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn exactly_one_of_several_threads_takes_each_claim() {
        let claims: Vec<Claim> = std::iter::repeat_with(Claim::default).take(100_000).collect();
        let start = Barrier::new(4);
        let take_all = || {
            start.wait();
            claims.iter().filter(|claim| claim.take()).count()
        };
        let taken: usize = std::thread::scope(|scope| {
            let threads = [(); 4].map(|()| scope.spawn(take_all));
            threads.into_iter().map(|thread| thread.join().expect("no panic")).sum()
        });
        assert_eq!(taken, claims.len());
    }
}
