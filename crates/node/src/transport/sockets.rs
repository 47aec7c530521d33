use std::future::Ready;
use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;

use crate::base::error::NodeError;
use crate::transport::{Tcp, Transport, Udp};

/// The transports that a node opens by itself. One type, so that the driver is compiled once.
#[derive(Debug)]
pub(crate) enum Sockets {
    Udp(Udp),
    Tcp(Tcp),
}

impl Sockets {
    pub(crate) async fn bind(
        address: SocketAddr,
        tcp_only: bool,
        may_probe: bool,
    ) -> Result<Sockets, NodeError> {
        match tcp_only {
            true => Tcp::bind(address).await.map(Sockets::Tcp),
            false => Udp::bind_for(address, may_probe).await.map(Sockets::Udp),
        }
    }
}

/// Calls the same method of the transport in use.
macro_rules! either {
    ($sockets:expr, $transport:ident => $call:expr) => {
        match $sockets {
            Sockets::Udp($transport) => $call,
            Sockets::Tcp($transport) => $call,
        }
    };
}

impl Transport for Sockets {
    type Stream = TcpStream;
    type Incoming = Ready<io::Result<TcpStream>>;

    fn local(&self) -> SocketAddr {
        either!(self, transport => transport.local())
    }

    async fn readable(&self) {
        either!(self, transport => transport.readable().await);
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        either!(self, transport => transport.receive(buffer))
    }

    fn dropped(&self) -> u64 {
        either!(self, transport => transport.dropped())
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        either!(self, transport => transport.send(to, datagram))
    }

    async fn accept(&self) -> io::Result<(Self::Incoming, SocketAddr)> {
        either!(self, transport => transport.accept().await)
    }

    /// Both transports open streams alike. No sender of a UDP datagram is taken for a caller,
    /// because `Udp` drops the flow information.
    fn connect(
        &self,
        to: SocketAddr,
    ) -> impl Future<Output = io::Result<TcpStream>> + Send + 'static {
        super::tcp::open_stream(self.local().ip(), to)
    }

    fn refuses_datagrams(&self, to: SocketAddr) -> impl Future<Output = bool> + Send + 'static {
        let by_udp = match self {
            Sockets::Udp(udp) => Some(udp.refuses_datagrams(to)),
            Sockets::Tcp(_) => None,
        };
        async move {
            match by_udp {
                Some(is_refused) => is_refused.await,
                None => true,
            }
        }
    }
}
