//! Opens the TCP ports of the HTTP servers.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};

/// Connections that may wait to be accepted.
const BACKLOG: u32 = 1_024;

/// Listens on an address. `[::]` stands for all addresses of both families, or for those of IPv4 if
/// the kernel has no IPv6, so that one setting fits every host.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(address, TcpSocket::new_v6)
}

fn listen_with(
    mut address: SocketAddr,
    ipv6_socket: fn() -> io::Result<TcpSocket>,
) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else if address.ip() != Ipv6Addr::UNSPECIFIED {
        ipv6_socket()?
    } else if let Ok(socket) = ipv6_socket() {
        // The default depends on the host (`net.ipv6.bindv6only`).
        SockRef::from(&socket).set_only_v6(false)?;
        socket
    } else {
        address.set_ip(Ipv4Addr::UNSPECIFIED.into());
        TcpSocket::new_v4()?
    };
    // A restarted agent must not wait for the connections of its predecessor to time out.
    socket.set_reuseaddr(true)?;
    // Connections inherit this. Otherwise an event can wait 40 ms for the delayed TCP ack of the
    // previous one.
    socket.set_nodelay(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn connections_send_small_writes_at_once() {
        let listener = listen((Ipv4Addr::LOCALHOST, 0).into()).expect("a free port");
        let address = listener.local_addr().expect("bound");
        let _client = tokio::net::TcpStream::connect(address).await.expect("it listens");
        let (connection, _) = listener.accept().await.expect("a client");
        assert!(connection.nodelay().expect("a TCP socket"));
    }

    #[tokio::test]
    async fn without_ipv6_in_the_kernel_only_the_unspecified_address_falls_back_to_ipv4() {
        let no_ipv6 = || Err(rustix::io::Errno::AFNOSUPPORT.into());
        let listen = |address: &str| listen_with(address.parse().expect("an address"), no_ipv6);
        let listener = listen("[::]:0").expect("a free port");
        assert_eq!(listener.local_addr().expect("bound").ip(), Ipv4Addr::UNSPECIFIED);
        assert!(listen("[::1]:0").is_err());
    }
}
