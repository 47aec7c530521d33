//! Headcount over QUIC: three nodes find each other, and notice that one is gone.
//!
//! ```text
//! cargo run --manifest-path examples/quic/Cargo.toml
//! ```
//! All members have the same certificate and its key. Who does not have them gets no connection, so
//! the node needs no key of its own. QUIC does not tell that a process is gone, as TCP does by
//! refusing. So the others notice its silence, after the detection time.

#![allow(
    deprecated,
    reason = "`ring` builds in seconds; post-quantum key exchange takes `aws-lc-rs`"
)]

mod certificate;

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use certificate::{Certificate, NAME};
use headcount::transport::{Inbox, Transport};
use headcount::{Event, Node};
use quinn::{Connection, Endpoint, RecvStream, SendStream};

/// Fits a packet of 1,200 bytes, which every QUIC path takes.
const DATAGRAM_MAX: usize = 1_150;

type Stream = tokio::io::Join<RecvStream, SendStream>;
type Incoming = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

struct Quic {
    endpoint: Endpoint,
    shared: Arc<Shared>,
}

struct Shared {
    /// One connection to each peer. It carries datagrams and streams.
    connections: Mutex<BTreeMap<SocketAddr, Connection>>,
    datagrams: Inbox<(SocketAddr, Bytes)>,
    streams: Inbox<(SocketAddr, Stream)>,
}

impl Quic {
    fn bind(at: SocketAddr, certificate: &Certificate) -> Result<Quic, Box<dyn Error>> {
        let (server, client) = certificate.configs()?;
        let mut endpoint = Endpoint::server(server, at)?;
        endpoint.set_default_client_config(client);
        let shared = Arc::new(Shared {
            connections: Mutex::default(),
            datagrams: Inbox::new(4_096),
            streams: Inbox::new(1_024),
        });
        let accepting = endpoint.clone();
        let peers = Arc::clone(&shared);
        tokio::spawn(async move {
            while let Some(incoming) = accepting.accept().await {
                let shared = Arc::clone(&peers);
                tokio::spawn(async move {
                    if let Ok(connection) = incoming.await {
                        shared.use_connection(connection);
                    }
                });
            }
        });
        Ok(Quic { endpoint, shared })
    }
}

impl Shared {
    fn connections(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, Connection>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes everything that comes on a connection until it ends.
    fn use_connection(self: &Arc<Shared>, connection: Connection) {
        let peer = connection.remote_address();
        let shared = Arc::clone(self);
        self.connections().insert(peer, connection.clone());
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    Ok(datagram) = connection.read_datagram() => shared.datagrams.push((peer, datagram)),
                    Ok((send, receive)) = connection.accept_bi() => {
                        shared.streams.push((peer, tokio::io::join(receive, send)));
                    }
                    else => return,
                }
            }
        });
    }

    /// The open connection to a peer, or a new one.
    async fn connection(
        self: Arc<Shared>,
        endpoint: Endpoint,
        to: SocketAddr,
    ) -> io::Result<Connection> {
        let open = self.connections().get(&to).filter(|c| c.close_reason().is_none()).cloned();
        if let Some(connection) = open {
            return Ok(connection);
        }
        let connection = endpoint.connect(to, NAME).map_err(io::Error::other)?.await?;
        self.use_connection(connection.clone());
        Ok(connection)
    }
}

impl Transport for Quic {
    type Stream = Stream;
    type Incoming = Incoming;

    fn local(&self) -> SocketAddr {
        self.endpoint.local_addr().expect("it is bound")
    }

    fn datagram_max(&self) -> usize {
        DATAGRAM_MAX
    }

    fn is_encrypted(&self) -> bool {
        true
    }

    async fn readable(&self) {
        self.shared.datagrams.ready().await;
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (from, datagram) = self.shared.datagrams.pop().ok_or(io::ErrorKind::WouldBlock)?;
        buffer[..datagram.len()].copy_from_slice(&datagram);
        Ok((datagram.len(), from))
    }

    fn dropped(&self) -> u64 {
        self.shared.datagrams.dropped() + self.shared.streams.dropped()
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        let datagram = Bytes::copy_from_slice(datagram);
        let open =
            self.shared.connections().get(&to).filter(|c| c.close_reason().is_none()).cloned();
        if let Some(connection) = open {
            return connection.send_datagram(datagram).map_err(io::Error::other);
        }
        let connecting = Arc::clone(&self.shared).connection(self.endpoint.clone(), to);
        tokio::spawn(async move {
            if let Ok(connection) = connecting.await {
                let _ = connection.send_datagram(datagram); // it may get lost
            }
        });
        Ok(())
    }

    async fn accept(&self) -> io::Result<(Incoming, SocketAddr)> {
        loop {
            self.shared.streams.ready().await;
            if let Some((from, stream)) = self.shared.streams.pop() {
                return Ok((Box::pin(async { Ok(stream) }), from));
            }
        }
    }

    fn connect(&self, to: SocketAddr) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        let connecting = Arc::clone(&self.shared).connection(self.endpoint.clone(), to);
        async move {
            let (send, receive) = connecting.await?.open_bi().await?;
            Ok(tokio::io::join(receive, send))
        }
    }
}

impl Drop for Quic {
    fn drop(&mut self) {
        self.endpoint.close(0_u32.into(), b"the node has stopped");
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let certificate = Certificate::new()?;
    let mut nodes: Vec<Node> = Vec::new();
    for name in ["a", "b", "c"] {
        let quic = Quic::bind(([127, 0, 0, 1], 0).into(), &certificate)?;
        let builder = Node::builder("over-quic").name(name).seeds(nodes.first().map(Node::address));
        nodes.push(builder.start_on(quic).await?);
    }
    let mut events = nodes[0].events();
    println!("{} members found each other", nodes[0].wait_for(3).await?.live_len());
    nodes[2].shutdown().await;
    while let Some(event) = events.next().await {
        if let Event::Failed(member) = event {
            println!("{} is gone", member.name());
            return Ok(());
        }
    }
    Err("the node stopped".into())
}
