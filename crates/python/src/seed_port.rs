//! Keeps a seed's port open while the workers of a host are replaced.
//!
//! In a graceful reload the new workers start before the old ones exit, so none of them gets the
//! seed's port. A running node cannot change its port. So a worker binds the seed's port once it is
//! free, and forwards its traffic to the node, as a load balancer would.
//!
//! The port may also belong to an agent or to a node with a fixed `bind=`, which needs it back
//! after a restart. So a worker that holds the port sets a [`marker`], and only a marked port is
//! taken over.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use headcount::Node;
use headcount::internal::NodeInternals;
use headcount::transport::{Transport, Udp};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(crate) use marker::is_held_by_worker;

/// Long enough that fast crash detection almost always finds the port of a killed worker closed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An exiting process may close its marker before its port, so one attempt is not enough.
const TAKEOVER_ATTEMPTS: u32 = 5;

/// At most this many streams, and this many datagrams, are forwarded at once. Further ones wait in
/// the kernel.
const FORWARDED_MAX: usize = 64;

/// A join takes one exchange of member tables. The limit frees the place of a peer that has
/// vanished.
const STREAM_TIMEOUT: Duration = Duration::from_secs(60);

const REPLY_TIMEOUT: Duration = Duration::from_millis(200);

const ACCEPT_ERROR_PAUSE: Duration = Duration::from_millis(100);

const DATAGRAM_BYTES_MAX: usize = u16::MAX as usize;

/// Holds or waits for the ports of the seeds on this host, until it is closed or dropped.
#[derive(Default)]
pub(crate) struct SeedPorts(JoinSet<()>);

impl SeedPorts {
    /// The node has bound `own` itself. `of_workers` are the seeds that other workers held a moment
    /// ago.
    pub(crate) fn start(
        node: &Node,
        seeds: &[SocketAddr],
        own: Option<SocketAddr>,
        of_workers: &[SocketAddr],
    ) -> SeedPorts {
        let mut target = node.bound();
        if target.ip().is_unspecified() {
            target.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let mut tasks = JoinSet::new();
        for seed in BTreeSet::from_iter(seeds.iter().copied()) {
            if own == Some(seed) {
                tasks.spawn(keep_marker(seed));
            } else {
                let task = take_over(seed, target, of_workers.contains(&seed));
                tasks.spawn(tracing::Instrument::instrument(task, node.span().clone()));
            }
        }
        SeedPorts(tasks)
    }

    /// Returns when the ports are free.
    pub(crate) async fn close(mut self) {
        self.0.shutdown().await;
    }
}

/// Never returns. The port's previous holder may still have the marker for a moment.
async fn keep_marker(seed: SocketAddr) {
    loop {
        match marker::set(seed) {
            Some(_marker) => std::future::pending().await,
            None => sleep(CHECK_INTERVAL).await,
        }
    }
}

async fn take_over(seed: SocketAddr, target: SocketAddr, was_held_by_worker: bool) {
    let mut attempts = if was_held_by_worker { TAKEOVER_ATTEMPTS } else { 0 };
    loop {
        if is_held_by_worker(seed) {
            attempts = TAKEOVER_ATTEMPTS;
        }
        sleep(CHECK_INTERVAL).await;
        if attempts > 0 {
            attempts -= 1;
            if let Ok(port) = Udp::bind(seed).await {
                tracing::info!(target: "headcount", "this node has taken over the seed's port {}", seed.port());
                tokio::join!(keep_marker(seed), forward(port, target));
            }
        }
    }
}

/// A peer whose stream or datagram is lost here tries the seed again.
async fn forward(mut port: Udp, target: SocketAddr) {
    let (mut streams, mut datagrams) = (JoinSet::new(), JoinSet::new());
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        tokio::select! {
            accepted = port.accept(), if streams.len() < FORWARDED_MAX => match accepted {
                Ok((incoming, _)) => {
                    streams.spawn(timeout(STREAM_TIMEOUT, async move {
                        let (mut peer, mut node) = (incoming.await?, TcpStream::connect(target).await?);
                        node.set_nodelay(true)?;
                        copy_bidirectional(&mut peer, &mut node).await
                    }));
                }
                Err(_) => sleep(ACCEPT_ERROR_PAUSE).await,
            },
            () = port.readable(), if datagrams.len() < FORWARDED_MAX => {
                if let Ok((length, peer)) = port.receive(&mut buffer) {
                    let reply = timeout(REPLY_TIMEOUT, exchange(buffer[..length].to_vec(), target));
                    datagrams.spawn(async move { Some((peer, reply.await.ok()?.ok()?)) });
                }
            }
            Some(_) = streams.join_next() => {}
            Some(done) = datagrams.join_next() => {
                if let Ok(Some((peer, reply))) = done {
                    let _ = port.send(peer, &reply);
                }
            }
        }
    }
}

/// Sends a datagram to the node, and returns its reply.
async fn exchange(datagram: Vec<u8>, target: SocketAddr) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind((target.ip(), 0)).await?;
    socket.connect(target).await?;
    socket.send(&datagram).await?;
    let mut reply = Vec::with_capacity(DATAGRAM_BYTES_MAX);
    socket.recv_buf(&mut reply).await?;
    Ok(reply)
}

/// An abstract Unix socket. Like a port, it belongs to a network namespace and disappears with its
/// process.
#[cfg(target_os = "linux")]
mod marker {
    use std::io;
    use std::net::SocketAddr;
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{self, UnixDatagram};

    fn name(seed: SocketAddr) -> io::Result<net::SocketAddr> {
        net::SocketAddr::from_abstract_name(format!("headcount-seed-{seed}"))
    }

    /// The socket is registered with the runtime, so that a forked child closes it.
    pub(super) fn set(seed: SocketAddr) -> Option<tokio::net::UnixDatagram> {
        let socket = UnixDatagram::bind_addr(&name(seed).ok()?).ok()?;
        socket.set_nonblocking(true).ok()?;
        tokio::net::UnixDatagram::from_std(socket).ok()
    }

    pub(crate) fn is_held_by_worker(seed: SocketAddr) -> bool {
        UnixDatagram::unbound().and_then(|socket| socket.connect_addr(&name(seed)?)).is_ok()
    }
}

/// Other systems have no abstract sockets, so no port is taken over there.
#[cfg(not(target_os = "linux"))]
mod marker {
    use std::net::SocketAddr;

    pub(super) fn set(_: SocketAddr) -> Option<()> {
        Some(())
    }

    pub(crate) fn is_held_by_worker(_: SocketAddr) -> bool {
        false
    }
}
