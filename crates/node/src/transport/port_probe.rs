//! The port probe: whether a host refuses the datagrams that this node's pings travel in.
//!
//! Only a connected socket learns of ICMP's "port unreachable". A socket with a port of its own
//! would start a new flow, which a stateful firewall may reject although the process behind it
//! runs. So the probe shares the node's address and port. While it is open, it receives that peer's
//! datagrams, and hands them back to the node.
//!
//! The node's socket allows sharing only while the probe's socket binds. In that moment, another
//! process that sets the same option could bind the port too. gVisor reads the option only when a
//! socket binds, so there the port always allows sharing, unless fast crash detection is off. A
//! second node is still refused, because the TCP port is not shared.

use std::io;
use std::net::{self, Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::UdpSocket;

use crate::transport::Inbox;
use crate::transport::udp::configure_and_bind;

/// Datagrams that probes have received, each with its source, and the errors of probes that could
/// not share the port.
pub(super) type Diverted = Inbox<io::Result<(Vec<u8>, SocketAddr)>>;

/// A probe could not bind to the node's port. The node's own socket still works.
#[derive(Debug, thiserror::Error)]
#[error("fast crash detection cannot share the node's UDP port: {0}")]
pub(crate) struct PortNotShared(String);

/// At most this many wait for the node. A probe ends at its first datagram, so there are rarely
/// more than a few.
pub(super) const DIVERTED_MAX: usize = 256;

/// Sends an empty datagram from the address of `own`. True if the host refuses it, and false if the
/// peer sends anything or the system does not let two sockets share a port.
pub(super) fn is_refused(
    own: &net::UdpSocket,
    to: SocketAddr,
    diverted: Arc<Diverted>,
) -> impl Future<Output = bool> + Send + use<> {
    let socket = share_port(own).inspect_err(|error| {
        diverted.push(Err(io::Error::other(PortNotShared(error.to_string()))));
    });
    let socket = socket.and_then(|socket| socket.connect(to).map(|()| socket));
    let probe = async move {
        let socket = UdpSocket::from_std(socket?)?;
        socket.send(&[]).await?;
        socket.peek_sender().await?;
        let socket = socket.into_std()?;
        let mut buffer = vec![0; usize::from(u16::MAX)];
        for _ in 0..DIVERTED_MAX {
            let Ok((length, from)) = socket.recv_from(&mut buffer) else { break };
            diverted.push(Ok((buffer[..length].to_vec(), from)));
        }
        io::Result::Ok(())
    };
    async move { probe.await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) }
}

/// Binds the node's own socket. With `may_probe`, a probe can share its port.
pub(super) fn bind_own(local: SocketAddr, may_probe: bool) -> io::Result<Socket> {
    bind(local, may_probe && *READS_SHARING_ONLY_AT_BIND)
}

/// A port that stays shared is not tested for other users. After a dual-stack probe has connected
/// to an IPv4 address, gVisor keeps the IPv6 half of the port reserved for the life of the sandbox,
/// so an exclusive bind fails there.
fn bind(local: SocketAddr, stays_shared: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_reuse_address(stays_shared)?;
    configure_and_bind(&socket, local).map(|()| socket)
}

/// Whether this system claims to be Linux, but cannot share a port that is already bound.
static READS_SHARING_ONLY_AT_BIND: LazyLock<bool> = LazyLock::new(|| {
    cfg!(target_os = "linux")
        && net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).is_ok_and(|trial| {
            share_port(&trial).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
        })
});

/// A second socket at the address of `own`.
fn share_port(own: &net::UdpSocket) -> io::Result<net::UdpSocket> {
    match bind_beside(own, Socket::set_reuse_address) {
        // macOS and the BSDs share a unicast address only with `SO_REUSEPORT`. That is the second
        // choice, because Linux spreads the datagrams of all peers over such sockets.
        #[cfg(all(
            unix,
            not(any(target_os = "solaris", target_os = "illumos", target_os = "cygwin"))
        ))]
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            bind_beside(own, Socket::set_reuse_port)
        }
        shared => shared,
    }
}

/// Binds a socket to the address of `own`, while both have the option that `set_sharing` sets.
fn bind_beside(
    own: &net::UdpSocket,
    set_sharing: fn(&Socket, bool) -> io::Result<()>,
) -> io::Result<net::UdpSocket> {
    let local = own.local_addr()?;
    let own = SockRef::from(own);
    let socket = Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))?;
    set_sharing(&socket, true)?;
    set_sharing(&own, true)?;
    let bound = configure_and_bind(&socket, local);
    set_sharing(&own, false)?;
    bound.map(|()| socket.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_port_is_shared_by_reuse_port_if_reuse_address_fails() {
        let own = net::UdpSocket::bind("127.0.0.1:0").unwrap();
        // This socket lacks `SO_REUSEADDR`, so Linux applies the rule of macOS.
        let _other = bind_beside(&own, Socket::set_reuse_port).unwrap();
        let shared = share_port(&own).unwrap();
        assert_eq!(shared.local_addr().unwrap(), own.local_addr().unwrap());
        let own = SockRef::from(&own);
        assert!(!own.reuse_port().unwrap() && !own.reuse_address().unwrap());
    }

    #[test]
    fn a_port_can_be_bound_again_only_if_both_sockets_stay_shared() {
        for (first, second) in [(false, false), (false, true), (true, false), (true, true)] {
            let own = bind((Ipv4Addr::LOCALHOST, 0).into(), first).unwrap();
            let again = bind(own.local_addr().unwrap().as_socket().unwrap(), second);
            assert_eq!(again.is_ok(), first && second, "{first}, {second}");
        }
    }
}
