//! Real UDP and TCP sockets that obey the faults of a [`Network`], so that no firewall and no root are needed.
//!
//! Datagrams that cannot pass are dropped. Connections that cannot pass stall, and continue when the fault ends.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use headcount::NodeError;
use headcount::transport::{Transport, Udp};
use headcount_wire::{REQUEST_HEAD_BYTES, Request, is_request};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

use crate::local::network::{HostId, Hosts, Network, Power};

/// Room for a request for a node's view, with the names of two members.
const VIEW_REQUEST_BYTES: usize = 1_024;

/// The sockets of one node.
pub(crate) struct FaultyTransport {
    udp: Udp,
    network: Network,
    host: HostId,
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
        Ok(FaultyTransport { udp, network: network.clone(), host })
    }

    fn reaches(&self, address: SocketAddr) -> bool {
        let hosts = self.network.hosts();
        hosts.connects(self.host, hosts.at(address))
    }

    /// Stops the calling task while the host is paused or off. That task runs the protocol, so its timers stop too.
    fn stand_still(&self) {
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
        tokio::select! {
            () = self.udp.readable() => {}
            // The node then calls `receive`, where it stops.
            () = self.network.until(|hosts| hosts.is_frozen(self.host)) => {}
        }
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.stand_still();
        loop {
            let (length, from) = self.udp.receive(buffer)?;
            if self.reaches(from) {
                return Ok((length, from));
            }
        }
    }

    fn dropped(&self) -> u64 {
        self.udp.dropped()
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        if self.reaches(to) { self.udp.send(to, datagram) } else { Ok(()) }
    }

    async fn accept(&self) -> io::Result<(Self::Incoming, SocketAddr)> {
        let (incoming, from) = self.udp.accept().await?;
        let (network, own, local) = (self.network.clone(), self.host, self.local());
        let identify = async move {
            let tcp = incoming.await?;
            // A caller is recorded before it writes, so it is known once its first bytes are here.
            let mut first = [0; VIEW_REQUEST_BYTES];
            let length = tcp.peek(&mut first).await?;
            let peer = match network.take_caller(from, local) {
                None if is_view_request(&first[..length]) => Peer::Inspector,
                caller => Peer::Host(caller),
            };
            Ok(Stream { tcp, route: Route { network, own, peer }, stalled: None })
        };
        Ok((Box::pin(identify) as Self::Incoming, from))
    }

    fn connect(&self, to: SocketAddr) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        let callee = self.network.hosts().at(to);
        let route =
            Route { network: self.network.clone(), own: self.host, peer: Peer::Host(callee) };
        let connect = self.udp.connect(to);
        async move {
            route.clone().opened().await;
            let tcp = connect.await?;
            if callee.is_some() {
                route.network.add_caller(tcp.local_addr()?, to, route.own);
            }
            Ok(Stream { tcp, route, stalled: None })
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

/// Whether a connection begins with a request for the node's view, as that of `headcount members --node` does.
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
    /// A program outside that only reads the view. No partition applies to it, so that users can look at both sides.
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

    async fn opened(self) {
        self.network.until(|hosts| self.is_open(hosts)).await;
    }
}

/// A TCP connection that stalls while its route is closed. Even its end is not seen until then.
pub(crate) struct Stream {
    tcp: TcpStream,
    route: Route,
    stalled: Option<BoxFuture<'static, ()>>,
}

impl Stream {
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
        ready!(self.poll_open(context)).poll_read(context, buffer)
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
