//! openraft's runtime, with longer timeouts for calls.
//!
//! openraft cancels a call after its heartbeat interval or its election timeout. Those must be short
//! for a quick failover, and a busy link would then let no call finish. It has no setting for the
//! timeout of calls, so this runtime stretches them all beyond [`CALL_HEARTBEATS`].

use std::time::Duration;

use openraft::{AsyncRuntime, TokioRuntime as Tokio};

/// The timeout of a call between voters, in heartbeats.
pub(crate) const CALL_HEARTBEATS: u32 = 200;

/// Tokio, except for [`AsyncRuntime::timeout`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = <Tokio as AsyncRuntime>::JoinError;
    type JoinHandle<T: Send + 'static> = <Tokio as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <Tokio as AsyncRuntime>::Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + Send> = <Tokio as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Tokio as AsyncRuntime>::ThreadLocalRng;
    type OneshotSender<T: Send> = <Tokio as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiverError = <Tokio as AsyncRuntime>::OneshotReceiverError;
    type OneshotReceiver<T: Send> = <Tokio as AsyncRuntime>::OneshotReceiver<T>;

    /// The shortest timeout of openraft is two heartbeats.
    fn timeout<R, F: Future<Output = R> + Send>(time: Duration, future: F) -> Self::Timeout<R, F> {
        // Only openraft's wait for its core to stop, after a dropped reply, has no result.
        let is_call = size_of::<R>() > 0;
        Tokio::timeout(if is_call { time.saturating_mul(CALL_HEARTBEATS) } else { time }, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout_at(deadline, future)
    }

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        Tokio::spawn(future)
    }

    fn sleep(time: Duration) -> Self::Sleep {
        Tokio::sleep(time)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(deadline)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        Tokio::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Tokio::thread_rng()
    }

    fn oneshot<T: Send>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        Tokio::oneshot()
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_timeout_of_a_call_is_stretched() {
        let (began, second) = (Instant::now(), Duration::from_secs(1));
        assert!(Runtime::timeout(second, pending::<()>()).await.is_err());
        assert_eq!(began.elapsed(), second);
        assert!(Runtime::timeout(second, pending::<Result<u64, ()>>()).await.is_err());
        assert_eq!(began.elapsed(), second * (1 + CALL_HEARTBEATS));
    }
}
