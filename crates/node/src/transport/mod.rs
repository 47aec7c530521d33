//! How a node exchanges datagrams and streams with its peers.
//!
//! A node uses UDP and TCP unless it is started on another [`Transport`] with
//! [`Builder::start_on`](crate::Builder::start_on). All members of a cluster must use the same
//! transport.
//!
//! | transport | start a node with |
//! |---|---|
//! | UDP and TCP on the same port number (the default) | `builder.start()` |
//! | TCP only, for networks that block UDP | `builder.tcp_only().start()` |
//! | in memory, for tests | the module `testing` |
//! | your own | `builder.start_on(transport)` |

pub(crate) mod cause;
pub(crate) mod connection;
mod inbox;
pub(crate) mod lookup;
pub(crate) mod meter;
mod port_probe;
mod received;
mod sockets;
mod tcp;
pub(crate) mod udp;

use std::any::Any;
use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncWrite};

pub use inbox::Inbox;
pub(crate) use port_probe::PortNotShared;
pub(crate) use sockets::Sockets;
pub use tcp::Tcp;
pub use udp::Udp;

/// Whether this is the transport that uses no UDP.
pub(crate) fn is_tcp_only(transport: &dyn Any) -> bool {
    transport.is::<Tcp>() || matches!(transport.downcast_ref(), Some(Sockets::Tcp(_)))
}

/// Whether each stream of this transport is an open file.
pub(crate) fn has_sockets(transport: &dyn Any) -> bool {
    transport.is::<Sockets>() || transport.is::<Udp>() || transport.is::<Tcp>()
}

/// Carries datagrams and streams between this node and its peers. Peers are identified by their
/// socket addresses.
///
/// One task owns the transport. `readable` and `accept` must be cancel safe: the task waits for
/// both at once, and drops the future that is not ready.
///
/// # Writing a transport
/// Six methods are required. The repository's `examples/quic` implements them over QUIC. Besides
/// each method's contract, the protocol expects the following:
///
/// - **A node must be reachable at the address that it advertises.** Its packets may come from
///   another address, as long as a reply to that address reaches it.
/// - **Datagrams** must hold at least 512 bytes. They may be lost, duplicated and reordered. It is
///   better to drop a datagram than to delay it.
/// - **`send` and `receive` must not block**, because the task that calls them also runs the
///   protocol's timers. To receive in your own tasks, let them fill an [`Inbox`], and return its
///   count of drops from `dropped`.
/// - **`readable` must return while a datagram is waiting, and wait otherwise.** If it keeps
///   returning without a datagram, the node spins.
/// - **Streams** must be reliable and ordered. They carry up to a few megabytes.
/// - **Fast crash detection needs [`Transport::refuses_datagrams`]**, and streams that close
///   cleanly when a process dies. If you wrap another transport, forward this method. Without it, a
///   crash takes the full detection time to detect, unless you turn the feature off with
///   `Builder::will(false)`.
pub trait Transport: Send + Sync + 'static {
    /// A stream to a peer.
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// A future that finishes setting up an incoming stream, for example with a TLS handshake. Each
    /// future runs in its own task, so a slow peer does not delay other peers.
    type Incoming: Future<Output = io::Result<Self::Stream>> + Send + 'static;

    /// The address at which this node listens.
    fn local(&self) -> SocketAddr;

    /// The maximum datagram size that the transport supports, in bytes. The value must never
    /// decrease.
    fn datagram_max(&self) -> usize {
        usize::MAX
    }

    /// Whether the transport itself encrypts all traffic and admits only cluster members. If true,
    /// the node needs no key and adds no encryption.
    fn is_encrypted(&self) -> bool {
        false
    }

    /// Waits until a datagram may be ready for [`Transport::receive`]. Spurious wake-ups are
    /// allowed.
    fn readable(&self) -> impl Future<Output = ()> + Send;

    /// Copies the next datagram into `buffer` without waiting, and returns its length and the
    /// sender's address. The address must be usable for replies.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if no datagram is available. Any other error is counted and
    /// logged.
    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// Number of incoming datagrams and streams that were dropped because a queue of the transport
    /// was full.
    fn dropped(&self) -> u64 {
        0
    }

    /// Sends a datagram without waiting. Delivery is not guaranteed.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the datagram is dropped because the send queue is full. Any
    /// other error is counted and logged.
    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()>;

    /// Waits for the next stream from a peer.
    fn accept(&self) -> impl Future<Output = io::Result<(Self::Incoming, SocketAddr)>> + Send;

    /// Opens a stream to a peer.
    ///
    /// The future fails with [`io::ErrorKind::ConnectionRefused`] only if the peer's host is up and
    /// nothing listens on the port. The failure detector treats this error as evidence that the
    /// peer's process has exited.
    fn connect(
        &self,
        to: SocketAddr,
    ) -> impl Future<Output = io::Result<Self::Stream>> + Send + 'static;

    /// Tests whether the peer's datagram port is closed. The future resolves to true if the peer's
    /// host rejects datagrams because nothing listens on the port. Otherwise the future may stay
    /// pending. An implementation must send its test datagram from the socket that
    /// [`Transport::send`] uses, because a firewall may reject packets from a new socket.
    ///
    /// [Fast crash detection](crate::Builder::will) makes two checks before it declares a member
    /// dead. First, this method must return true. Then the member's host must refuse a connection
    /// from [`Transport::connect`].
    ///
    /// If a transport sends datagrams over connections such as TCP, there is no datagram port to
    /// test. Always return true in that case, so that the second check alone decides. The default
    /// implementation returns false, which disables fast crash detection.
    fn refuses_datagrams(&self, _to: SocketAddr) -> impl Future<Output = bool> + Send + 'static {
        std::future::ready(false)
    }

    /// The start time in Unix milliseconds and the random seed of a node on the in-memory network, so
    /// that a test repeats. Any other node takes both from the system.
    #[doc(hidden)]
    fn test_start(&self) -> Option<(u64, u64)> {
        None
    }
}
