//! A link of limited bandwidth between two sites, which streams share equally. Datagrams pass
//! freely.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, DuplexStream, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

const SEGMENT_BYTES: usize = 2_048;

pub(super) struct SlowLink {
    /// The second site has this address and all higher ones.
    second_site: SocketAddr,
    kbit_per_s: u32,
    /// When each direction has carried all its segments.
    idle_at: [Arc<Mutex<Instant>>; 2],
}

/// Limits how fast one end of a stream reads.
pub(super) struct Throttle {
    kbit_per_s: u32,
    idle_at: Arc<Mutex<Instant>>,
    next_segment: Pin<Box<Sleep>>,
}

impl SlowLink {
    pub(super) fn new(second_site: SocketAddr, kbit_per_s: u32) -> SlowLink {
        let idle_at = [(); 2].map(|()| Arc::new(Mutex::new(Instant::now())));
        SlowLink { second_site, kbit_per_s, idle_at }
    }

    /// `None` within a site.
    pub(super) fn throttle(&self, from: SocketAddr, to: SocketAddr) -> Option<Throttle> {
        let [from, to] = [from, to].map(|address| usize::from(address >= self.second_site));
        (from != to).then(|| Throttle {
            kbit_per_s: self.kbit_per_s,
            idle_at: Arc::clone(&self.idle_at[to]),
            next_segment: Box::pin(sleep(Duration::ZERO)),
        })
    }
}

impl Throttle {
    pub(super) fn poll_read(
        &mut self,
        stream: &mut DuplexStream,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.next_segment.as_mut().poll(cx));
        let mut bytes = [0; SEGMENT_BYTES];
        let mut segment = ReadBuf::new(&mut bytes[..buffer.remaining().min(SEGMENT_BYTES)]);
        ready!(Pin::new(stream).poll_read(cx, &mut segment))?;
        buffer.put_slice(segment.filled());
        let time = Duration::from_millis(8 * segment.filled().len() as u64) / self.kbit_per_s;
        let mut idle_at = self.idle_at.lock().expect("no test has failed");
        *idle_at = Instant::now().max(*idle_at) + time;
        // Headers are read in small pieces, but arrive in one segment.
        if segment.filled().len() > 16 {
            self.next_segment.as_mut().reset(*idle_at);
        }
        Poll::Ready(Ok(()))
    }
}
