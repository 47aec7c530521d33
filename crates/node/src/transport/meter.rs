//! Tells a slow connection from a stalled connection, by the bytes that pass below the encryption.

use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

/// A message with more bytes than this takes a full-size packet on Ethernet.
pub(crate) const PACKET_BYTES: usize = 1_500;

/// A sender sees progress only when the kernel frees a large part of the send buffer, so it waits
/// this many times as long as a receiver.
pub(crate) const SENDER_PATIENCE: u32 = 3;

/// No transfer takes longer. At 512 kbit/s, the largest reply of the store needs nine minutes.
pub(crate) const TRANSFER_TIME_MAX: Duration = Duration::from_secs(3_600);

/// Fewer bytes are no progress, so that a trickle does not keep a connection open.
const PROGRESS_BYTES: usize = 4_096;

/// Follows the progress of one connection. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter {
    state: Arc<Mutex<State>>,
    /// If set, a timeout is extended only with one of these permits.
    extensions: Option<Arc<Semaphore>>,
}

#[derive(Debug, Default)]
struct State {
    received_bytes: usize,
    bytes_since_progress: usize,
    last_progress: Option<Instant>,
    patience: Duration,
}

impl Meter {
    pub(crate) fn with_extensions(permits: Arc<Semaphore>) -> Meter {
        Meter { state: Arc::default(), extensions: Some(permits) }
    }

    /// Sets how long after its last progress the connection counts as stalled. The default is zero.
    pub(crate) fn set_patience(&self, patience: Duration) {
        self.lock().patience = patience;
    }

    pub(crate) fn received_bytes(&self) -> usize {
        self.lock().received_bytes
    }

    pub(crate) fn has_received_large_packet(&self) -> bool {
        self.received_bytes() > PACKET_BYTES
    }

    /// When the connection stalls without further progress. `None` if it has stalled already.
    pub(crate) fn stalls_at(&self) -> Option<Instant> {
        let state = self.lock();
        Some(state.last_progress? + state.patience).filter(|at| Instant::now() < *at)
    }

    /// Awaits `future` for `limit`, and beyond that until the connection stalls.
    pub(crate) async fn timeout<F: Future>(&self, limit: Duration, future: F) -> Option<F::Output> {
        let began = Instant::now();
        let mut future = pin!(future);
        let mut deadline = began + limit;
        let mut permit = None;
        loop {
            if let Ok(output) = timeout_at(deadline, future.as_mut()).await {
                return Some(output);
            }
            deadline = self.stalls_at().filter(|_| began.elapsed() < TRANSFER_TIME_MAX)?;
            if let Some(extensions) = self.extensions.as_ref().filter(|_| permit.is_none()) {
                permit = Some(extensions.try_acquire().ok()?);
            }
        }
    }

    fn count(&self, received_bytes: usize, sent_bytes: usize) {
        let mut state = self.lock();
        state.received_bytes = state.received_bytes.saturating_add(received_bytes);
        state.bytes_since_progress += received_bytes + sent_bytes;
        if state.bytes_since_progress >= PROGRESS_BYTES {
            state.bytes_since_progress = 0;
            state.last_progress = Some(Instant::now());
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // No code panics while it holds the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A stream that reports its bytes to a meter.
#[derive(Debug)]
pub(super) struct Metered<S> {
    pub(super) stream: S,
    pub(super) meter: Meter,
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.meter.count(buffer.filled().len().saturating_sub(before), 0);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.meter.count(0, written);
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, parts))?;
        self.meter.count(0, written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    /// The seconds until the timeout of a connection that receives for 25 s and then stalls.
    async fn seconds_until_timeout(meter: Meter, patience: Duration, bytes_per_s: usize) -> u64 {
        let began = Instant::now();
        let receive = async {
            for _ in 0..25 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                meter.count(bytes_per_s, 0);
            }
            std::future::pending::<()>().await;
        };
        meter.set_patience(patience);
        meter.timeout(LIMIT, receive).await;
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn only_progress_extends_a_timeout() {
        assert_eq!(seconds_until_timeout(Meter::default(), LIMIT, 5_000).await, 35);
        assert_eq!(seconds_until_timeout(Meter::default(), LIMIT, 100).await, 10);
        assert_eq!(seconds_until_timeout(Meter::default(), Duration::ZERO, 5_000).await, 10);
    }

    #[tokio::test(start_paused = true)]
    async fn one_permit_extends_one_timeout() {
        let permits = Arc::new(Semaphore::new(1));
        let run = || seconds_until_timeout(Meter::with_extensions(permits.clone()), LIMIT, 5_000);
        let (one, other) = tokio::join!(run(), run());
        assert_eq!((one.min(other), one.max(other), run().await), (10, 35, 35));
    }
}
