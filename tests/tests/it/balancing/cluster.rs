//! The client's node and the replica processes.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use headcount::Node;
use headcount_tests::{Running, cluster_name, eventually, signal};

use super::replica::{self, DETECTION_TIME, READY};

const REPLICAS: usize = 3;

/// The client's node and the replicas. Its methods block, so the node needs a runtime with worker
/// threads.
pub(crate) struct Cluster {
    pub(crate) node: Node,
    pub(crate) addresses: Vec<SocketAddr>,
    replicas: Vec<Running>,
}

impl Cluster {
    /// Starts the client's node and all replicas. Each replica keeps its port across restarts.
    pub(crate) async fn start() -> Cluster {
        let builder = Node::builder(cluster_name()).name("client").bind("127.0.0.1:0");
        let node = builder.detection_time(DETECTION_TIME).start().await.expect("it starts");
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        let (replicas, addresses) =
            (0..REPLICAS).map(|place| spawn(place, node.address(), any_port)).unzip();
        let cluster = Cluster { node, addresses, replicas };
        cluster.wait_until_complete();
        cluster
    }

    /// Sends a replica a signal.
    pub(crate) fn signal(&self, place: usize, name: &str) {
        assert!(signal(name, self.replicas[place].id()), "the replica runs");
    }

    /// Asks a replica to drain, leave and exit.
    pub(crate) fn drain(&mut self, place: usize) {
        let input = self.replicas[place].0.stdin.as_mut().expect("piped");
        input.write_all(b"drain\n").expect("the replica runs");
    }

    /// Restarts a replica on its old port, after killing it if it still runs.
    pub(crate) fn restart(&mut self, place: usize) {
        self.replicas[place].kill();
        (self.replicas[place], _) = spawn(place, self.node.address(), self.addresses[place]);
        self.wait_until_complete();
    }

    fn wait_until_complete(&self) {
        let serves = |member: &&headcount::Member| member.tags().contains_key("http");
        eventually("the client sees all replicas serve", || {
            self.node.members().serving().filter(serves).count() == REPLICAS
        });
    }
}

/// Runs the calling test again in a new process, as a replica. Returns the address of its service.
fn spawn(place: usize, seed: SocketAddr, http: SocketAddr) -> (Running, SocketAddr) {
    let test = std::thread::current();
    let settings = format!("{} replica-{} {seed} {http}", cluster_name(), place + 1);
    let mut command = Command::new(std::env::current_exe().expect("the test binary has a path"));
    command.args(["--exact", test.name().expect("a test's thread"), "--nocapture"]);
    command.env(replica::SETTINGS, settings).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = Running(command.spawn().expect("it starts"));

    // The test harness prints its own text first.
    let output = BufReader::new(process.0.stdout.take().expect("piped"));
    let mut lines = output.lines().map_while(Result::ok);
    let address = lines.find_map(|line| line.split_once(READY)?.1.parse().ok());
    (process, address.expect("the replica starts"))
}
