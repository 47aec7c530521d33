//! The network in memory, with faults that depend on the kind, the size or the address of a
//! message.

use std::collections::VecDeque;
use std::future::{Ready, pending, ready};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use headcount::testing::{Memory, Network};
use headcount::transport::Transport;
use headcount::{Builder, Node};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};

use super::slow_link::{SlowLink, Throttle};

const PORT: u16 = 7_946;

/// Translated messages come from this port.
const TRANSLATED_PORT: u16 = 40_000;

/// A load balancer for streams.
pub(super) const BALANCER: SocketAddr = address(99);

pub(super) const fn address(node: u8) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, node + 1)), PORT)
}

/// The address from which the translated messages of a node come.
pub(super) fn translated(node: u8) -> SocketAddr {
    SocketAddr::new(address(node).ip(), TRANSLATED_PORT)
}

#[derive(Default)]
pub(super) struct Faults {
    /// A longer datagram is lost. A longer write is lost with all that follows it on its stream.
    pub(super) bytes_max: Option<usize>,
    pub(super) drops_streams: bool,
    /// Messages arrive from another port than their sender's. Only datagrams get back there.
    pub(super) translates: bool,
    /// Streams to a translated address reach its node.
    pub(super) forwards_streams: bool,
    /// The nodes that the load balancer picks, in turn.
    pub(super) picks: VecDeque<u8>,
    /// Applies to the streams that open later.
    pub(super) slow_link: Option<SlowLink>,
}

impl Faults {
    fn throttle(&self, from: SocketAddr, to: SocketAddr) -> Option<Throttle> {
        self.slow_link.as_ref()?.throttle(from, to)
    }
}

#[derive(Clone)]
pub(super) struct FaultyNetwork {
    network: Network,
    faults: Arc<Mutex<Faults>>,
}

impl FaultyNetwork {
    pub(super) fn new() -> FaultyNetwork {
        FaultyNetwork { network: Network::new(0), faults: Arc::default() }
    }

    pub(super) fn set(&self, faults: Faults) {
        *self.faults() = faults;
    }

    pub(super) async fn start(&self, node: u8, configure: impl FnOnce(Builder) -> Builder) -> Node {
        let builder = configure(Node::builder("networks").name(format!("n{node}")).plain());
        let transport = Faulty { memory: self.network.bind(address(node)), network: self.clone() };
        builder.start_on(transport).await.expect("it starts")
    }

    /// Nodes named n0, n1 and so on, which have known each other for a while.
    pub(super) async fn cluster(&self, size: u8) -> Vec<Node> {
        let mut nodes = Vec::new();
        for node in 0..size {
            nodes.push(self.start(node, |it| it.seeds([address(0)])).await);
        }
        tokio::time::sleep(Duration::from_secs(15)).await;
        nodes
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().expect("no test has failed")
    }

    fn loses(&self, message: &[u8]) -> bool {
        self.faults().bytes_max.is_some_and(|max| message.len() > max)
    }

    fn source(&self, from: SocketAddr) -> SocketAddr {
        SocketAddr::new(from.ip(), if self.faults().translates { TRANSLATED_PORT } else { PORT })
    }
}

struct Faulty {
    memory: Memory,
    network: FaultyNetwork,
}

impl Transport for Faulty {
    type Stream = Stream;
    type Incoming = Ready<io::Result<Stream>>;

    fn local(&self) -> SocketAddr {
        self.memory.local()
    }

    fn test_start(&self) -> Option<(u64, u64)> {
        self.memory.test_start()
    }

    async fn readable(&self) {
        self.memory.readable().await;
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.memory.receive(buffer).map(|(length, from)| (length, self.network.source(from)))
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        if self.network.loses(datagram) {
            return Ok(());
        }
        self.memory.send(SocketAddr::new(to.ip(), PORT), datagram)
    }

    async fn accept(&self) -> io::Result<(Self::Incoming, SocketAddr)> {
        let (incoming, from) = self.memory.accept().await?;
        let throttle = self.network.faults().throttle(from, self.local());
        let stream = Stream {
            inner: incoming.await?,
            network: self.network.clone(),
            stuck: false,
            throttle,
        };
        Ok((ready(Ok(stream)), self.network.source(from)))
    }

    fn connect(&self, to: SocketAddr) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        let (network, mut faults) = (self.network.clone(), self.network.faults());
        let to = if faults.forwards_streams { SocketAddr::new(to.ip(), PORT) } else { to };
        let pick = faults.picks.front().copied().filter(|_| to == BALANCER);
        faults.picks.rotate_left(usize::from(pick.is_some()));
        let (is_dropped, connect) =
            (faults.drops_streams, self.memory.connect(pick.map_or(to, address)));
        let throttle = faults.throttle(to, self.local());
        async move {
            if is_dropped {
                pending::<()>().await;
            }
            Ok(Stream { inner: connect.await?, network, stuck: false, throttle })
        }
    }
}

struct Stream {
    inner: DuplexStream,
    network: FaultyNetwork,
    stuck: bool,
    throttle: Option<Throttle>,
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Stream { inner, throttle, .. } = &mut *self;
        match throttle {
            Some(throttle) => throttle.poll_read(inner, cx, buffer),
            None => Pin::new(inner).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stuck |= self.network.loses(bytes);
        if self.stuck {
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
