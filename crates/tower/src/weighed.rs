//! A service that reports its load.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pin_project_lite::pin_project;
use tokio::time::Instant;
use tower::Service;
use tower::load::Load;
use tower::load::completion::{CompleteOnResponse, TrackCompletion};

use crate::latency::Latency;
use crate::replica::Replica;
use crate::retry::Supervised;

/// Latencies below this count as equal.
const RESOLUTION_S: f64 = 100e-6;

/// Factor on the cost of a suspect member.
const SUSPECT_FACTOR: f64 = 10.0;

/// Reported loads above this count as this, in percent.
const REPORTED_LOAD_MAX: f64 = 95.0;

/// Settings of the load metric.
///
/// The load is the product of:
/// - the expected latency in seconds,
/// - the number of pending requests, plus one,
/// - `1 / (1 - load)` for the load reported by the member: 2 at 50 %, 10 at 90 %, 20 from 95 % on,
/// - 10 for a suspect member.
///
/// The latency is a peak-sensitive moving average, as in tower's
/// [`PeakEwma`](tower::load::PeakEwma), with two differences. A pending request counts with its
/// age, so a stalled member soon gets no more requests. A failed request counts as a slow one, so a
/// member that refuses at once does not seem the fastest. Before the first response, the round-trip
/// time of the node's own pings is used.
///
/// The reported load is the value that the member passes to [`headcount::Node::set_load`]. It is
/// carried in acks, so a client knows it for only about eight members, and assumes 0 for the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadMetric {
    decay: Duration,
    penalty: Duration,
}

impl Default for LoadMetric {
    /// Decay 5 s, penalty 1 s.
    fn default() -> LoadMetric {
        LoadMetric { decay: Duration::from_secs(5), penalty: Duration::from_secs(1) }
    }
}

impl LoadMetric {
    /// Sets the time in which the average decays to 1/e: at least 1 ms, default 5 s.
    #[must_use]
    pub fn decay(self, decay: Duration) -> LoadMetric {
        LoadMetric { decay: decay.max(Duration::from_millis(1)), ..self }
    }

    /// Sets the smallest latency assumed for a failed request, and for the first request while it
    /// is pending. Default 1 s.
    #[must_use]
    pub fn penalty(self, penalty: Duration) -> LoadMetric {
        LoadMetric { penalty, ..self }
    }
}

/// The load of a service. Lower is better.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Cost(f64);

impl Cost {
    /// The weighted latency in seconds.
    pub fn as_f64(self) -> f64 {
        self.0
    }
}

/// The cost of one more request. `load` is the member's reported load in percent.
fn cost(seconds: f64, pending: usize, load: u8, suspect: bool) -> Cost {
    let load_factor = 1.0 / (1.0 - f64::from(load).min(REPORTED_LOAD_MAX) / 100.0);
    let suspect_factor = if suspect { SUSPECT_FACTOR } else { 1.0 };
    Cost(seconds.max(RESOLUTION_S) * (pending as f64 + 1.0) * load_factor * suspect_factor)
}

/// A replica's service that reports its load. It is [`Supervised`], too.
///
/// `C` determines when a request is complete, as in tower. By default that is when the response
/// head arrives.
#[derive(Debug)]
pub struct Weighed<S, C = CompleteOnResponse> {
    service: Supervised<S>,
    completion: C,
    replica: Replica<()>,
    latency: Arc<Mutex<Latency>>,
}

impl<S> Weighed<S> {
    pub(crate) fn new(service: S, replica: Replica<()>, metric: LoadMetric) -> Weighed<S> {
        let latency = Latency::new(metric.decay, metric.penalty);
        Weighed {
            service: replica.supervise(service),
            completion: CompleteOnResponse::default(),
            replica,
            latency: Arc::new(Mutex::new(latency)),
        }
    }
}

impl<S, C> Weighed<S, C> {
    /// Replaces the rule for when a request is complete, for example for streamed responses.
    pub fn completed_by<D>(self, completion: D) -> Weighed<S, D> {
        let Weighed { service, replica, latency, .. } = self;
        Weighed { service, completion, replica, latency }
    }

    /// The wrapped service.
    pub fn get_ref(&self) -> &S {
        self.service.get_ref()
    }
}

impl<S, C> Load for Weighed<S, C> {
    type Metric = Cost;

    fn load(&self) -> Cost {
        let contact = self.replica.contact();
        let round_trip = contact.and_then(|contact| contact.round_trip).unwrap_or_default();
        let load = contact.and_then(|contact| contact.load).unwrap_or_default();
        let (seconds, pending) = {
            let latency = lock(&self.latency);
            (latency.seconds(Instant::now()), latency.pending())
        };
        let seconds = match seconds > 0.0 {
            true => seconds,
            false => round_trip.as_secs_f64(),
        };
        cost(seconds, pending, load, self.replica.is_suspect())
    }
}

impl<S, C, Request> Service<Request> for Weighed<S, C>
where
    S: Service<Request>,
    C: TrackCompletion<InFlight, S::Response>,
{
    type Response = C::Output;
    type Error = S::Error;
    type Future = Tracked<S::Future, C>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request) -> Tracked<S::Future, C> {
        let number = lock(&self.latency).begin(Instant::now());
        let in_flight = InFlight { latency: Arc::clone(&self.latency), number, failed: false };
        let completion = self.completion.clone();
        Tracked { answer: self.service.call(request), in_flight: Some(in_flight), completion }
    }
}

/// A pending request. Dropping it completes the request.
pub struct InFlight {
    latency: Arc<Mutex<Latency>>,
    number: u64,
    failed: bool,
}

impl fmt::Debug for InFlight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InFlight").field("number", &self.number).finish_non_exhaustive()
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        lock(&self.latency).end(self.number, Instant::now(), self.failed);
    }
}

pin_project! {
    /// The response future of a [`Weighed`] service.
    #[derive(Debug)]
    pub struct Tracked<F, C> {
        #[pin]
        answer: F,
        in_flight: Option<InFlight>,
        completion: C,
    }
}

impl<F, C, T, E> Future for Tracked<F, C>
where
    F: Future<Output = Result<T, E>>,
    C: TrackCompletion<InFlight, T>,
{
    type Output = Result<C::Output, E>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let answer = ready!(this.answer.poll(context));
        let Some(mut in_flight) = this.in_flight.take() else { return Poll::Pending };
        Poll::Ready(match answer {
            Ok(response) => Ok(this.completion.track_completion(in_flight, response)),
            Err(error) => {
                in_flight.failed = true;
                Err(error)
            }
        })
    }
}

/// A panic elsewhere cannot leave the latency half changed.
fn lock(latency: &Mutex<Latency>) -> MutexGuard<'_, Latency> {
    latency.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_combines_latency_pending_requests_load_and_suspicion() {
        let times = |cost: Cost| (cost.as_f64() / 0.01 * 100.0).round() / 100.0;
        assert_eq!(times(cost(0.01, 0, 0, false)), 1.0);
        assert_eq!(times(cost(0.01, 3, 0, false)), 4.0);
        assert_eq!(
            [50, 90, 95, 100].map(|load| times(cost(0.01, 0, load, false))),
            [2.0, 10.0, 20.0, 20.0]
        );
        assert_eq!(times(cost(0.01, 1, 50, true)), 40.0);
        assert_eq!(cost(0.0, 0, 0, false), cost(50e-6, 0, 0, false), "too fast to tell apart");
    }
}
