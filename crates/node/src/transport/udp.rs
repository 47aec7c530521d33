//! UDP for datagrams and TCP for streams, on one port number.

use std::future::{Ready, ready};
use std::io;
use std::net::{self, IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};

use crate::base::error::NodeError;
use crate::transport::port_probe::{self, Diverted};
use crate::transport::{Inbox, Transport};

/// Attempts to find a port that is free for both TCP and UDP.
const PORT_ATTEMPTS: usize = 32;

/// Requested UDP receive buffer, for the bursts of a large cluster. The operating system may grant
/// less.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// Requested UDP send buffer, which Linux doubles. By default, the datagrams that wait for one
/// neighbor's ARP reply can take this much. A larger buffer would delay pings behind a slow link.
const SEND_BUFFER_BYTES: usize = 208 << 10;

/// A silent stream sends a probe at this interval. Some firewalls forget a stream after four
/// minutes.
const KEEPALIVE: Duration = Duration::from_secs(120);

const ACCEPT_BACKLOG: i32 = 1_024;

/// At most this many resets are skipped in one receive, so that the node's timers get their turn.
const RESETS_MAX: usize = 64;

/// UDP for datagrams and TCP for streams: the default transport.
#[derive(Debug)]
pub struct Udp {
    udp: UdpSocket,
    /// The same socket, to read datagrams that tokio has not polled for yet.
    std_udp: net::UdpSocket,
    /// Datagrams that a port probe received in place of the socket.
    diverted: Arc<Diverted>,
    tcp: TcpListener,
    local: SocketAddr,
}

impl Udp {
    /// Binds UDP and TCP at `address`. Port 0 takes a port that is free for both.
    ///
    /// # Errors
    /// [`NodeError::Bind`] if the address cannot be bound.
    pub async fn bind(address: SocketAddr) -> Result<Udp, NodeError> {
        Udp::bind_for(address, true).await
    }

    /// `may_probe`: the node uses fast crash detection, whose probes share the port.
    pub(super) async fn bind_for(address: SocketAddr, may_probe: bool) -> Result<Udp, NodeError> {
        let attempts = if address.port() == 0 { PORT_ATTEMPTS } else { 1 };
        let bind = || on_all_families(address, |address| bind_both(address, may_probe));
        let mut bound = bind();
        for _ in 1..attempts {
            match &bound {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                _ => break,
            }
            bound = bind();
        }
        let failed = |source| NodeError::Bind { address, source };
        let (std_udp, tcp, local) = bound.map_err(failed)?;
        let udp = std_udp.try_clone().and_then(UdpSocket::from_std).map_err(failed)?;
        // Before tokio has polled a new socket once, every send fails with `WouldBlock`.
        udp.writable().await.map_err(failed)?;
        let diverted = Arc::new(Inbox::new(port_probe::DIVERTED_MAX));
        Ok(Udp { udp, std_udp, diverted, tcp, local })
    }

    fn receive_from_socket(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        // After a pause of this process, tokio may not know yet that datagrams are there. Then it
        // does not call the closure. If it does, it learns from the error that all were read.
        let mut asked = false;
        let received = self.udp.try_io(Interest::READABLE, || {
            asked = true;
            self.std_udp.recv_from(buffer)
        });
        let received = if asked { received } else { self.std_udp.recv_from(buffer) };
        received.map(|(length, from)| (length, canonical(from)))
    }

    /// Maps IPv4 addresses to IPv6 if the socket is an IPv6 socket.
    fn to_socket_family(&self, to: SocketAddr) -> SocketAddr {
        match to {
            SocketAddr::V4(v4) if self.local.is_ipv6() => {
                SocketAddr::new(v4.ip().to_ipv6_mapped().into(), v4.port())
            }
            _ => to,
        }
    }
}

impl Transport for Udp {
    type Stream = TcpStream;
    type Incoming = Ready<io::Result<TcpStream>>;

    fn local(&self) -> SocketAddr {
        self.local
    }

    async fn readable(&self) {
        tokio::select! {
            biased;
            // An error here is reported again by the next receive.
            _ = self.udp.readable() => {}
            () = self.diverted.ready() => {}
        }
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        if let Some((datagram, from)) = self.diverted.pop().transpose()? {
            let length = datagram.len().min(buffer.len());
            buffer[..length].copy_from_slice(&datagram[..length]);
            return Ok((length, canonical(from)));
        }
        skip_resets(|| self.receive_from_socket(buffer))
    }

    fn dropped(&self) -> u64 {
        self.diverted.dropped()
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        self.udp.try_send_to(datagram, self.to_socket_family(to)).map(|_| ())
    }

    async fn accept(&self) -> io::Result<(Self::Incoming, SocketAddr)> {
        let (stream, from) = self.tcp.accept().await?;
        Ok((ready(Ok(without_delay(stream))), canonical(from)))
    }

    /// Outgoing streams come from the address of the datagrams, unless that is the unspecified
    /// address. So a host with several addresses uses one for both.
    fn connect(
        &self,
        to: SocketAddr,
    ) -> impl Future<Output = io::Result<TcpStream>> + Send + 'static {
        connect(self.local.ip(), to)
    }

    fn refuses_datagrams(&self, to: SocketAddr) -> impl Future<Output = bool> + Send + 'static {
        port_probe::is_refused(&self.std_udp, self.to_socket_family(to), self.diverted.clone())
    }
}

/// Receives a datagram. On Windows, each datagram that was sent to a closed port makes a later
/// receive fail with `ConnectionReset`. That is no fault of the socket, and datagrams may wait
/// behind it.
fn skip_resets<T>(mut receive: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let is_reset = |error: &io::Error| error.kind() == io::ErrorKind::ConnectionReset;
    let mut results = (0..RESETS_MAX).map(|_| receive());
    let received = results.find(|result| !result.as_ref().is_err_and(is_reset));
    received.unwrap_or_else(|| Err(io::ErrorKind::WouldBlock.into()))
}

/// Whether the system chooses `source` by itself for packets to this address. Sends nothing.
fn is_default_source(source: IpAddr, to: SocketAddr) -> bool {
    let any: IpAddr =
        if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let chosen =
        net::UdpSocket::bind((any, 0)).and_then(|probe| probe.connect(to).and(probe.local_addr()));
    chosen.is_ok_and(|chosen| chosen.ip() == source)
}

pub(crate) async fn connect(source: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // Binding reserves an ephemeral port for all destinations and all processes of the host, until
    // a minute after the connection has closed. Without it, a port serves many destinations.
    if !source.is_unspecified()
        && source.is_ipv4() == to.is_ipv4()
        && !is_default_source(source, to)
    {
        socket.bind((source, 0).into())?;
    }
    // Best effort: without it, a will may get lost.
    let _ = SockRef::from(&socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE));
    socket.connect(to).await.map(without_delay)
}

/// Avoids delays of small frames (Nagle's algorithm), as far as the system allows it.
pub(crate) fn without_delay(stream: TcpStream) -> TcpStream {
    let _ = stream.set_nodelay(true);
    stream
}

/// Converts an IPv4-mapped IPv6 address to IPv4.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Binds to all addresses of both families, if `address` is an unspecified one. Where the host has
/// no IPv6, to those of IPv4.
pub(crate) fn on_all_families<T>(
    address: SocketAddr,
    bind: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    if !address.ip().is_unspecified() {
        return bind(address);
    }
    match bind((Ipv6Addr::UNSPECIFIED, address.port()).into()) {
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
            bind((Ipv4Addr::UNSPECIFIED, address.port()).into())
        }
        bound => bound,
    }
}

fn bind_both(
    address: SocketAddr,
    may_probe: bool,
) -> io::Result<(net::UdpSocket, TcpListener, SocketAddr)> {
    let (tcp, local) = listen(address)?;
    let datagram = port_probe::bind_own(local, may_probe)?;
    // Best effort: a smaller buffer only drops more datagrams in a burst.
    let _ = datagram.set_recv_buffer_size(RECEIVE_BUFFER_BYTES);
    // A larger default is the operator's choice.
    if datagram.send_buffer_size().is_ok_and(|bytes| bytes <= SEND_BUFFER_BYTES) {
        let _ = datagram.set_send_buffer_size(SEND_BUFFER_BYTES);
    }
    Ok((datagram.into(), tcp, local))
}

/// Listens for TCP connections. Returns the address with its real port.
pub(crate) fn listen(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let stream = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // On Unix, this allows binding while connections of an earlier process are still closing. On
    // other systems it would let two processes share the port.
    #[cfg(unix)]
    stream.set_reuse_address(true)?;
    configure_and_bind(&stream, address)?;
    stream.listen(ACCEPT_BACKLOG)?;
    let tcp = TcpListener::from_std(stream.into())?;
    let local = tcp.local_addr()?;
    Ok((tcp, local))
}

pub(super) fn configure_and_bind(socket: &Socket, address: SocketAddr) -> io::Result<()> {
    if address.is_ipv6() {
        // The unspecified IPv6 address accepts IPv4 peers too.
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn at(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    #[tokio::test]
    async fn udp_and_tcp_share_one_port_number() {
        let udp = Udp::bind(at("127.0.0.1:0")).await.expect("free ports");
        let port = udp.local().port();
        assert_ne!(port, 0);
        assert_eq!(udp.udp.local_addr().expect("bound").port(), port);
        assert_eq!(udp.tcp.local_addr().expect("bound").port(), port);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn one_unresolved_neighbor_cannot_fill_the_send_buffer() {
        let udp = Udp::bind(at("127.0.0.1:0")).await.expect("free ports");
        assert!(socket2::SockRef::from(&udp.udp).send_buffer_size().unwrap() > 208 << 10);
    }

    #[tokio::test]
    async fn a_port_taken_for_udp_is_not_kept_for_tcp() {
        // A port that is chosen for UDP alone may be in use for TCP.
        let taken = Udp::bind(at("127.0.0.1:0")).await.expect("free ports");
        let address = taken.local();
        drop(taken.tcp);
        let error = Udp::bind(address).await.expect_err("taken");
        assert_matches!(error, NodeError::Bind { address: named, .. } if named == address);
        TcpListener::bind(address).await.expect("the stream port is free again");
    }

    async fn bounded<T>(wait: impl Future<Output = T>) -> T {
        tokio::time::timeout(Duration::from_secs(30), wait).await.expect("it ends in time")
    }

    async fn from_of_next(udp: &mut Udp) -> SocketAddr {
        loop {
            bounded(udp.readable()).await;
            if let Ok((_, from)) = udp.receive(&mut [0; 16]) {
                return from;
            }
        }
    }

    #[test]
    fn a_reset_is_no_error_and_hides_no_datagram() {
        let reset = || Err(io::ErrorKind::ConnectionReset.into());
        let mut results = [reset(), reset(), Ok(7)].into_iter();
        assert_eq!(skip_resets(|| results.next().expect("enough")).ok(), Some(7));
        assert_eq!(skip_resets(reset).expect_err("none").kind(), io::ErrorKind::WouldBlock);
    }

    /// Only Linux has more than one loopback address.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_stream_comes_from_the_address_of_the_node_and_reserves_a_port_only_if_it_must() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let to = listener.local_addr().expect("bound");
        for (source, is_default) in [([127, 0, 0, 1], true), ([127, 0, 0, 2], false)] {
            let source = IpAddr::from(source);
            assert_eq!(is_default_source(source, to), is_default);
            let _stream = connect(source, to).await.expect("it listens");
            assert_eq!(bounded(listener.accept()).await.expect("a connection").1.ip(), source);
        }
    }

    /// Otherwise the node would spin.
    #[tokio::test]
    async fn a_socket_is_not_readable_after_its_last_datagram() {
        let mut udp = Udp::bind(at("127.0.0.1:0")).await.expect("free ports");
        let own = udp.local();
        udp.send(own, b"hello").expect("sent");
        assert_eq!(from_of_next(&mut udp).await, own);
        let empty = udp.receive(&mut [0; 16]).expect_err("there was one datagram");
        assert_eq!(empty.kind(), io::ErrorKind::WouldBlock);
        let wait = std::time::Duration::from_millis(50);
        assert!(tokio::time::timeout(wait, udp.readable()).await.is_err());
    }

    #[tokio::test]
    async fn only_a_closed_port_refuses_datagrams() {
        let udp = Udp::bind(at("127.0.0.1:0")).await.expect("free ports");
        let peer = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
        let address = peer.local_addr().expect("bound");
        let within = |millis| {
            tokio::time::timeout(Duration::from_millis(millis), udp.refuses_datagrams(address))
        };
        assert!(within(50).await.is_err());
        drop(peer);
        assert_eq!(within(30_000).await, Ok(true));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_port_that_cannot_be_shared_is_counted_and_delays_no_datagram() {
        let udp = Udp::bind(at("127.0.0.1:0")).await.expect("free ports");
        let other = Socket::new(Domain::IPV4, Type::DGRAM, None).expect("a socket");
        other.set_reuse_address(true).expect("a socket");
        SockRef::from(&udp.std_udp).set_reuse_address(true).expect("a socket");
        other.bind(&udp.local().into()).expect("both allow it");
        other.set_reuse_address(false).expect("a socket");

        assert!(!bounded(udp.refuses_datagrams(udp.local())).await);
        drop(other);
        let (own, problems) = (udp.local(), crate::diagnosis::ReportedProblems::default());
        udp.diverted.push(Ok((b"ack".to_vec(), own)));
        let mut endpoint = crate::net::endpoint::Endpoint::new(udp, &problems);
        assert_eq!(endpoint.receive(&mut [0; 16]), Some((3, own)));
        assert_eq!((endpoint.stats.receive_errors, problems.list().len()), (1, 0));
    }

    /// A stateful firewall may reject new flows, and let the one of the pings pass.
    #[tokio::test]
    async fn a_port_probe_uses_the_flow_of_the_pings_and_loses_no_datagram() {
        for own in ["127.0.0.1:0", "0.0.0.0:0"] {
            let mut udp = Udp::bind(at(own)).await.expect("free ports");
            let peer = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
            let address = peer.local_addr().expect("bound");
            let probe = tokio::spawn(udp.refuses_datagrams(address));
            let (_, from) = bounded(peer.recv_from(&mut [0])).await.expect("the probe");
            assert_eq!(from.port(), udp.local().port());
            peer.send_to(b"ack", from).await.expect("sent");
            assert!(!bounded(probe).await.expect("no panic"));
            assert_eq!(from_of_next(&mut udp).await, address);
            assert!(!SockRef::from(&udp.std_udp).reuse_address().expect("a socket"));
        }
    }
}
