//! Replaces services that failed. A balancer drops a service whose `poll_ready` fails, and tells
//! nobody.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::{Context, Poll};
use std::time::Duration;

use headcount::member::MemberId;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tower::Service;
use tower::load::Load;

/// The pause after the first failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(250);

const PAUSE_MAX: Duration = Duration::from_secs(8);

/// Earlier failures do not count for a service that lasted this long.
const STEADY_AFTER: Duration = Duration::from_secs(60);

/// A member whose service failed, and the flag that identifies the replica.
pub(crate) type Failure = (MemberId, Arc<AtomicBool>);

/// A service that is made anew after its `poll_ready` fails. Returned by
/// [`Replica::supervise`](crate::Replica::supervise).
#[derive(Clone, Debug)]
pub struct Supervised<S> {
    pub(crate) service: S,
    /// Taken by the first failure, which bounds the channel.
    pub(crate) report: Option<(mpsc::UnboundedSender<Failure>, Failure)>,
}

impl<S> Supervised<S> {
    /// The wrapped service.
    pub fn get_ref(&self) -> &S {
        &self.service
    }
}

impl<S: Service<Request>, Request> Service<Request> for Supervised<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        let ready = self.service.poll_ready(context);
        if matches!(ready, Poll::Ready(Err(_)))
            && let Some((failures, failure)) = self.report.take()
        {
            // Fails only if nobody follows the members any more.
            let _ = failures.send(failure);
        }
        ready
    }

    fn call(&mut self, request: Request) -> S::Future {
        self.service.call(request)
    }
}

impl<S: Load> Load for Supervised<S> {
    type Metric = S::Metric;

    fn load(&self) -> S::Metric {
        self.service.load()
    }
}

/// When a member whose service failed gets another one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retry {
    pub(crate) at: Instant,
    pause: Duration,
}

impl Retry {
    pub(crate) fn after(last: Option<&Retry>, now: Instant) -> Retry {
        let recent = last.filter(|last| now < last.at + STEADY_AFTER);
        let pause = recent.map_or(PAUSE_MIN, |last| (last.pause * 2).min(PAUSE_MAX));
        Retry { at: now + pause, pause }
    }
}
