//! The port probe: whether a host refuses the datagrams that this node's pings travel in.
//!
//! Only a connected socket learns of ICMP's "port unreachable". A socket with a port of its own would start a new flow,
//! which a stateful firewall may reject although the process behind it runs. So the probe shares the node's address
//! and port. While it is open, it receives that peer's datagrams, and hands them back to the node.

use std::io;
use std::net::{self, SocketAddr};
use std::sync::Arc;

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::UdpSocket;

use crate::transport::Inbox;
use crate::transport::udp::configure_and_bind;

/// Datagrams that probes have received, each with its source.
pub(super) type Diverted = Inbox<(Vec<u8>, SocketAddr)>;

/// At most this many wait for the node. A probe ends at its first datagram, so there are rarely more than a few.
pub(super) const DIVERTED_MAX: usize = 256;

/// Sends an empty datagram from the address of `own`. True if the host refuses it, and false if the peer sends anything
/// or the system does not let two sockets share a port.
pub(super) fn is_refused(
    own: &net::UdpSocket,
    to: SocketAddr,
    diverted: Arc<Diverted>,
) -> impl Future<Output = bool> + Send + use<> {
    let socket = share_port(own, to);
    let probe = async move {
        let socket = UdpSocket::from_std(socket?)?;
        socket.send(&[]).await?;
        socket.peek_sender().await?;
        let (socket, mut buffer) = (socket.into_std()?, vec![0; usize::from(u16::MAX)]);
        for _ in 0..DIVERTED_MAX {
            let Ok((length, from)) = socket.recv_from(&mut buffer) else { break };
            diverted.push((buffer[..length].to_vec(), from));
        }
        io::Result::Ok(())
    };
    async move { probe.await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) }
}

/// A second socket at the address of `own`, connected to `to`.
fn share_port(own: &net::UdpSocket, to: SocketAddr) -> io::Result<net::UdpSocket> {
    let local = own.local_addr()?;
    let socket = Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_reuse_address(true)?;
    // Both sockets must allow it. The node's does so only for this moment, so that no other process can take its port.
    SockRef::from(own).set_reuse_address(true)?;
    let bound = configure_and_bind(&socket, local).and_then(|()| socket.connect(&to.into()));
    SockRef::from(own).set_reuse_address(false)?;
    bound.map(|()| socket.into())
}
