//! The driver of a running node, on a transport that fails as a test wants.

use std::sync::{Mutex, MutexGuard};

use headcount_seal::KeyList;
use tokio::io::{AsyncWriteExt, DuplexStream, copy_bidirectional, duplex};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::*;
use crate::base::clock::WallClock;
use crate::start::NewProcess;
use crate::testing::{Cluster, Memory, Network, freeze};
use crate::{Builder, Node};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Script {
    /// The number of empty datagrams that wait in the socket, without waking the driver.
    backlog: usize,
    backlog_at_first_send: Option<usize>,
    send_error: Option<io::ErrorKind>,
    connect_error: Option<io::ErrorKind>,
    /// The codes with which the next calls fail.
    receive_errors: Vec<i32>,
    accept_errors: Vec<i32>,
    refuses_datagrams: bool,
    connects: usize,
    /// Each task carries one accepted stream.
    proxy: JoinSet<io::Result<(u64, u64)>>,
}

#[derive(Clone)]
struct World {
    network: Network,
    script: Arc<Mutex<Script>>,
}

struct Scripted(Memory, World);

impl Transport for Scripted {
    type Stream = DuplexStream;
    type Incoming = <Memory as Transport>::Incoming;

    fn local(&self) -> SocketAddr {
        self.0.local()
    }

    async fn readable(&self) {
        if self.1.script().receive_errors.is_empty() {
            self.0.readable().await;
        }
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let mut script = self.1.script();
        if let Some(code) = script.receive_errors.pop() {
            return Err(io::Error::from_raw_os_error(code));
        }
        if script.backlog == 0 {
            return self.0.receive(buffer);
        }
        script.backlog -= 1;
        Ok((0, address(2)))
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        let script = &mut *self.1.script();
        script.backlog_at_first_send.get_or_insert(script.backlog);
        script.send_error.map_or_else(|| self.0.send(to, datagram), |kind| Err(kind.into()))
    }

    async fn accept(&self) -> io::Result<(Self::Incoming, SocketAddr)> {
        if let Some(code) = self.1.script().accept_errors.pop() {
            return Err(io::Error::from_raw_os_error(code));
        }
        let (incoming, from) = self.0.accept().await?;
        let (near, mut far) = duplex(4_096);
        let carry = async move { copy_bidirectional(&mut incoming.await?, &mut far).await };
        self.1.script().proxy.spawn(carry);
        Ok((std::future::ready(Ok(near)), from))
    }

    fn connect(
        &self,
        to: SocketAddr,
    ) -> impl Future<Output = io::Result<DuplexStream>> + Send + 'static {
        self.1.script().connects += 1;
        let (error, connect) = (self.1.script().connect_error, self.0.connect(to));
        async move { if let Some(kind) = error { Err(kind.into()) } else { connect.await } }
    }

    fn refuses_datagrams(&self, _to: SocketAddr) -> impl Future<Output = bool> + Send + 'static {
        std::future::ready(self.1.script().refuses_datagrams)
    }
}

fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn builder(name: &str) -> Builder {
    Node::builder("test").name(name)
}

/// Starts a node whose random choices are the same in every run.
async fn start(builder: Builder, transport: impl Transport) -> Node {
    let (seed, generation) = (transport.local().port().into(), 1_800_000_000_000);
    let wall = WallClock::Virtual(Arc::new(generation.into()), Instant::now());
    let process = NewProcess { generation, wall, secret: Default::default(), seed };
    builder.start_as(transport, process).await.unwrap()
}

impl World {
    fn new() -> World {
        World { network: Network::new(0), script: Arc::default() }
    }

    fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }

    /// Starts the node that follows the script.
    async fn start(&self, builder: Builder) -> Node {
        start(builder, Scripted(self.network.bind(address(1)), self.clone())).await
    }

    /// The scripted node and its peer, five seconds after their start.
    async fn start_pair(&self) -> (Node, Node) {
        let a = self.start(builder("a")).await;
        let b = start(builder("b").seeds([a.address()]), self.network.bind(address(2))).await;
        sleep(SECOND * 5).await;
        (a, b)
    }

    fn silent_hosts(&self, count: u16) -> Vec<Memory> {
        (0..count).map(|host| self.network.bind(address(100 + host))).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_pause_up_to_4096_waiting_datagrams_are_read_before_the_timers_fire() {
    let world = World::new();
    let (a, _b) = world.start_pair().await;
    let frozen = freeze(&a).await;
    sleep(SECOND * 2).await;
    world.script().backlog = 5_000;
    world.script().backlog_at_first_send = None;
    drop(frozen);
    sleep(SECOND).await;
    assert_eq!(world.script().backlog_at_first_send, Some(5_000 - 4_096));
}

#[tokio::test(start_paused = true)]
async fn a_failing_socket_is_tried_every_20_ms_and_its_errors_are_counted() {
    let world = World::new();
    world.script().receive_errors = vec![1; 100];
    world.script().accept_errors = vec![1; 100];
    let node = world.start(builder("a")).await;
    sleep(SECOND).await;
    assert!((35..45).contains(&world.script().receive_errors.len()));
    assert!((35..45).contains(&world.script().accept_errors.len()));
    sleep(SECOND * 2).await;
    let stats = node.stats().sockets;
    assert_eq!((stats.receive_errors, stats.accept_errors), (100, 100));
}

#[tokio::test(start_paused = true)]
async fn a_full_send_buffer_is_counted_and_is_no_error() {
    let world = World::new();
    world.script().send_error = Some(io::ErrorKind::WouldBlock);
    let stats = world.start_pair().await.0.stats().sockets;
    assert!(stats.send_blocked > 0 && stats.send_errors == 0, "{stats:?}");
}

#[cfg(unix)]
#[tokio::test(start_paused = true)]
async fn a_lack_of_file_descriptors_suspends_fast_crash_detection() {
    // EPERM, ENFILE and EMFILE.
    for (code, wills) in [(1, 1), (23, 0), (24, 0)] {
        let world = World::new();
        world.script().accept_errors = vec![code];
        assert_eq!(world.start_pair().await.0.stats().protocol.wills_taken, wills, "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_proxy_counts_as_a_crash_only_if_both_ports_refuse_and_the_member_reports_it() {
    use io::ErrorKind::{ConnectionRefused, TimedOut, WouldBlock};
    let cases = [
        (true, ConnectionRefused, true),
        (false, ConnectionRefused, false),
        (true, TimedOut, false),
    ];
    for (refuses_datagrams, error, is_crash) in cases {
        let world = World::new();
        let (a, b) = world.start_pair().await;
        let (connect_error, send_error) = (Some(error), Some(WouldBlock));
        // Also drops the proxy, which ends the accepted streams.
        *world.script() =
            Script { refuses_datagrams, connect_error, send_error, ..Script::default() };
        sleep(SECOND / 2).await;
        *world.script() = Script::default();
        sleep(SECOND * 10).await;
        assert_eq!(a.stats().protocol.failures_proven, u64::from(is_crash));
        assert_eq!(b.problems().iter().any(|it| it.kind == "will_used"), is_crash);
    }
}

#[tokio::test(start_paused = true)]
async fn incoming_streams_are_counted_by_their_outcome_and_at_most_128_are_served() {
    let (http, silent, half_frame) = (&b"GET /"[..], &[][..], &[0, 0, 0, 100][..]);
    let cases = [
        (http, 3, [0, 0, 3, 3]),
        (silent, 130, [0, 2, 128, 0]),
        (half_frame, 130, [128, 2, 130, 0]),
    ];
    for (bytes, count, expected) in cases {
        let world = World::new();
        let (node, client) = (world.start(builder("a")).await, world.network.bind(address(2)));
        let mut streams = Vec::new();
        for index in 0..count {
            streams.push(client.connect(node.address()).await.unwrap());
            streams[index].write_all(bytes).await.unwrap();
        }
        sleep(SECOND * 6).await;
        let it = node.stats().sockets;
        let counts =
            [it.streams_accepted, it.streams_refused, it.streams_failed, it.streams_foreign];
        assert_eq!(counts, expected, "{bytes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn joins_may_open_256_streams_beyond_the_usual_128() {
    let world = World::new();
    let (node, seeds) = (world.start(builder("a")).await, world.silent_hosts(390));
    let (reply, answers) = mpsc::unbounded_channel();
    for seed in seeds.iter().map(Memory::local) {
        node.command(Command::Join { seed, reply: reply.clone() }).await.unwrap();
    }
    sleep(SECOND * 2).await;
    let stats = node.stats().sockets;
    assert_eq!((stats.streams_opened, stats.streams_refused, answers.len()), (384, 6, 6));
}

#[tokio::test(start_paused = true)]
async fn the_search_for_seeds_widens_on_time_until_the_node_leaves() {
    let world = World::new();
    let seeds = world.silent_hosts(50);
    let node = world.start(builder("a").seeds(seeds.iter().map(Memory::local))).await;
    sleep(Duration::from_millis(260)).await;
    // The engine's reconnect timer has a random phase, and may add one stream.
    let two_waves = 3 + 12..=3 + 12 + 1;
    assert!(two_waves.contains(&world.script().connects));
    node.leave(SECOND / 10).await;
    sleep(SECOND * 5).await;
    assert!(two_waves.contains(&world.script().connects));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_an_address_to_advertise_neither_contacts_nor_hears_peers() {
    let world = World::new();
    let seed = world.network.bind(address(2));
    world.script().backlog = 1;
    world.script().accept_errors = vec![1];
    let transport = Scripted(world.network.bind(([0; 4], 1).into()), world.clone());
    let builder = builder("a").plain().advertise("interface:absent0").seeds([seed.local()]);
    let node = start(builder, transport).await;
    assert!(!node.join([seed.local()], SECOND).await.joined());
    sleep(SECOND * 5).await;
    let script = world.script();
    assert_eq!((script.connects, script.backlog, script.accept_errors.len()), (0, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn new_keys_close_the_idle_connections_for_calls() {
    let world = World::new();
    let (a, b) = world.start_pair().await;
    b.serve("echo", async |body| body);
    let connects_for_call = async || {
        world.script().connects = 0;
        a.call("b", "echo", "").await.unwrap();
        world.script().connects
    };
    assert_eq!([connects_for_call().await, connects_for_call().await], [1, 0]);
    a.command(Command::SetKeys(KeyList::plain())).await.unwrap();
    sleep(SECOND / 10).await;
    assert_eq!(connects_for_call().await, 1);
}

#[tokio::test(start_paused = true)]
async fn every_caller_gets_the_result_of_a_census() {
    let cluster = Cluster::start(3).await;
    let census = || tokio::time::timeout(SECOND * 10, cluster.node("n0").census());
    for result in <[_; 2]>::from(tokio::join!(census(), census())) {
        assert_eq!(result.unwrap().unwrap().agree, 3);
    }
}
