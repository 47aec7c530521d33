//! Real UDP and TCP sockets that obey the faults of a [`Network`], so that no firewall and no root
//! are needed.
//!
//! Datagrams that cannot pass are dropped. Connections that cannot pass stall, and continue when
//! the fault ends. On a connection, packet loss takes the form of retransmission delays.
//!
//! A node that joined from outside does not use this transport, so some faults look different to
//! it. Its TCP connections to a powered-off or partitioned node open, but get no answer. It finds a
//! killed node's ports closed even across a partition, and receives TCP data without loss or delay.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use headcount::NodeError;
use headcount::transport::{Transport, Udp};
use headcount_wire::{ClusterId, FrameMessage, REQUEST_HEAD_BYTES, Request, is_request};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until};

use crate::local::impairment::{Impairment, InFlight};
use crate::local::network::{HostId, Hosts, Network, Power};

/// Room for a request for a node's view, with the names of two members.
const VIEW_REQUEST_BYTES: usize = 1_024;

/// The retransmission timeout begins with the minimum of Linux, and doubles. Its maximum is low, so
/// that a connection continues soon after the loss has ended.
const RETRANSMIT_MIN: Duration = Duration::from_millis(200);
const RETRANSMIT_MAX: Duration = Duration::from_secs(3);

/// The sockets of one node.
pub(crate) struct FaultyTransport {
    udp: Udp,
    network: Network,
    host: HostId,
    inbound: InFlight,
    outbound: InFlight,
}

impl FaultyTransport {
    /// Binds UDP and TCP at `address`, which becomes that of `host`.
    pub(crate) async fn bind(
        network: &Network,
        host: HostId,
        address: SocketAddr,
    ) -> Result<FaultyTransport, NodeError> {
        let udp = Udp::bind(address).await?;
        network.set_address(host, udp.local());
        Ok(FaultyTransport {
            udp,
            network: network.clone(),
            host,
            inbound: InFlight::default(),
            outbound: InFlight::default(),
        })
    }

    fn reaches(&self, address: SocketAddr) -> bool {
        let hosts = self.network.hosts();
        hosts.connects(self.host, hosts.at(address))
    }

    /// Stops the calling task while the host is paused or off. That task runs the protocol, so its
    /// timers stop too.
    fn block_while_frozen(&self) {
        if self.network.hosts().is_frozen(self.host) {
            let thawed = self.network.until(|hosts| !hosts.is_frozen(self.host));
            tokio::task::block_in_place(|| Handle::current().block_on(thawed));
        }
    }
}

impl Transport for FaultyTransport {
    type Stream = Stream;
    type Incoming = BoxFuture<'static, io::Result<Stream>>;

    fn local(&self) -> SocketAddr {
        self.udp.local()
    }

    async fn readable(&self) {
        let due = self.inbound.next_due().into_iter().chain(self.outbound.next_due()).min();
        tokio::select! {
            // The node then calls `receive`, which delivers the delayed datagrams of both
            // directions.
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            () = self.udp.readable() => {}
            // The node then calls `receive`, where it stops.
            () = self.network.until(|hosts| hosts.is_frozen(self.host)) => {}
        }
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.block_while_frozen();
        while let Some((to, datagram)) = self.outbound.pop_due() {
            if self.reaches(to) && self.udp.send(to, &datagram).is_err() {
                self.outbound.overflowed += 1;
            }
        }
        let link = self.network.hosts().link(self.host);
        loop {
            if let Some((from, datagram)) = self.inbound.pop_due() {
                return Ok((io::Read::read(&mut &datagram[..], buffer)?, from));
            }
            let (length, from) = self.udp.receive(buffer)?;
            match self.reaches(from) {
                true if link.is_none() => return Ok((length, from)),
                true => self.inbound.push(link, from, &buffer[..length]),
                false => {}
            }
        }
    }

    fn dropped(&self) -> u64 {
        self.udp.dropped() + self.inbound.overflowed + self.outbound.overflowed
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        let link = self.network.hosts().link(self.host);
        match self.reaches(to) {
            true if link.is_none() => self.udp.send(to, datagram)?,
            true => self.outbound.push(link, to, datagram),
            false => {}
        }
        Ok(())
    }

    async fn accept(&self) -> io::Result<(Self::Incoming, SocketAddr)> {
        let (incoming, from) = self.udp.accept().await?;
        let network = self.network.clone();
        let own = self.host;
        let local = self.local();
        let identify = async move {
            let tcp = incoming.await?;
            // A caller is recorded before it writes, so it is known once its first bytes are here.
            let mut first = [0; VIEW_REQUEST_BYTES];
            let length = tcp.peek(&mut first).await?;
            let peer = match network.take_caller(from, local) {
                None if is_inspection(&first[..length]) => Peer::Inspector,
                caller => Peer::Host(caller),
            };
            Ok(Stream {
                tcp,
                route: Route { network, own, peer },
                stalled: None,
                arrival: Arrival::Idle,
            })
        };
        Ok((Box::pin(identify) as Self::Incoming, from))
    }

    fn connect(&self, to: SocketAddr) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        let callee = self.network.hosts().at(to);
        let route =
            Route { network: self.network.clone(), own: self.host, peer: Peer::Host(callee) };
        let connect = self.udp.connect(to);
        async move {
            // The handshake takes a round trip.
            route.clone().crossed().await;
            route.clone().crossed().await;
            route.clone().opened().await;
            let tcp = connect.await?;
            if callee.is_some() {
                route.network.add_caller(tcp.local_addr()?, to, route.own);
            }
            Ok(Stream { tcp, route, stalled: None, arrival: Arrival::Idle })
        }
    }

    fn refuses_datagrams(&self, to: SocketAddr) -> impl Future<Output = bool> + Send + 'static {
        let probe = self.reaches(to).then(|| self.udp.refuses_datagrams(to));
        async move {
            match probe {
                Some(is_refused) => is_refused.await,
                None => false,
            }
        }
    }
}

/// Whether a connection begins as those of `headcount members --node` do. Without `--cluster`, that
/// command first learns the cluster's name, with a frame for the cluster id 0.
fn is_inspection(first: &[u8]) -> bool {
    let asks_for_name = first.split_first_chunk::<4>().is_some_and(|(_, frame)| {
        FrameMessage::decode(ClusterId::from_u64(0), frame, None).is_ok()
    });
    asks_for_name || is_view_request(first)
}

fn is_view_request(first: &[u8]) -> bool {
    let body = first.get(REQUEST_HEAD_BYTES..).unwrap_or_default();
    first.first_chunk().is_some_and(|prefix| is_request(*prefix))
        && matches!(Request::decode(body), Ok((_, Request::View)))
}

/// The other end of a connection.
#[derive(Clone, Copy)]
enum Peer {
    /// A host of the cluster, or the outside.
    Host(Option<HostId>),
    /// A program outside that only reads the view. No partition applies to it, so that users can
    /// look at both sides.
    Inspector,
}

/// The two ends of a connection.
#[derive(Clone)]
struct Route {
    network: Network,
    own: HostId,
    peer: Peer,
}

impl Route {
    fn is_open(&self, hosts: &Hosts) -> bool {
        match self.peer {
            Peer::Host(peer) => hosts.connects(self.own, peer),
            Peer::Inspector => hosts.power(self.own) == Power::On,
        }
    }

    /// The links of both ends.
    fn links(&self) -> [Impairment; 2] {
        let Peer::Host(peer) = self.peer else { return Default::default() };
        let hosts = self.network.hosts();
        [hosts.link(self.own), peer.map(|peer| hosts.link(peer)).unwrap_or_default()]
    }

    /// Waits as long as a packet takes from one end to the other, with its retransmissions.
    async fn crossed(self) {
        let mut timeout = RETRANSMIT_MIN;
        while self.links().into_iter().any(Impairment::loses_packet) {
            sleep(timeout).await;
            timeout = (timeout * 2).min(RETRANSMIT_MAX);
        }
        let delay: Duration = self.links().iter().map(|link| link.delay).sum();
        if !delay.is_zero() {
            sleep(delay).await;
        }
    }

    async fn opened(self) {
        self.network.until(|hosts| self.is_open(hosts)).await;
    }
}

/// A TCP connection that stalls while its route is closed. Even its end is not seen until then.
pub(crate) struct Stream {
    tcp: TcpStream,
    route: Route,
    stalled: Option<BoxFuture<'static, ()>>,
    arrival: Arrival,
}

/// The reader of a connection delays each burst of bytes as one packet.
enum Arrival {
    Idle,
    Crossing(BoxFuture<'static, ()>),
    Arrived,
}

impl Stream {
    fn poll_arrived(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.route.links().into_iter().all(Impairment::is_none) {
            self.arrival = Arrival::Idle;
        } else if matches!(self.arrival, Arrival::Idle) {
            ready!(self.tcp.poll_peek(context, &mut ReadBuf::new(&mut [0])))?;
            self.arrival = Arrival::Crossing(Box::pin(self.route.clone().crossed()));
        }
        if let Arrival::Crossing(crossed) = &mut self.arrival {
            ready!(crossed.as_mut().poll(context));
            self.arrival = Arrival::Arrived;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_open(&mut self, context: &mut Context<'_>) -> Poll<Pin<&mut TcpStream>> {
        while !self.route.is_open(&self.route.network.hosts()) {
            let opened = self.stalled.get_or_insert_with(|| Box::pin(self.route.clone().opened()));
            ready!(opened.as_mut().poll(context));
            self.stalled = None;
        }
        Poll::Ready(Pin::new(&mut self.tcp))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_open(context));
        ready!(self.poll_arrived(context))?;
        let read = Pin::new(&mut self.tcp).poll_read(context, buffer);
        if read.is_pending() {
            self.arrival = Arrival::Idle;
        }
        read
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(context)).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(context)).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(context)).poll_shutdown(context)
    }
}
