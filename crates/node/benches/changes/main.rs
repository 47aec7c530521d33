//! What a change costs one real node, with its driver and a UDP socket, at 1,000 changes a second.
//!
//! ```text
//! cargo bench -p headcount --bench changes -- [MEMBERS]... [READER]...
//! ```
//! The node and one reader share a thread. Prints the CPU time of that thread per change, and the
//! delay from the sending of a change until the reader has it. Needs Linux.

#![allow(clippy::print_stdout, reason = "a program for the terminal")]

mod peers;

use std::hint::black_box;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use headcount::store::ServingChange;
use headcount::{Member, Node};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use peers::{CLUSTER, Peers, TAG, name};

const SIZES: [usize; 3] = [100, 1_000, 10_000];

/// All but `restarts` read tag changes. `restarts` reads the events of members that restart.
const READERS: [&str; 5] = ["events", "watch", "watch_serving", "assignment", "restarts"];

const CHANGES: usize = 1_500;
const CHANGE_INTERVAL: Duration = Duration::from_millis(1);

/// The reader `assignment` looks up an owner this often. Its delay is the time of that lookup.
const REQUEST_INTERVAL: Duration = Duration::from_millis(5);

const JOINS_PER_DATAGRAM: usize = 10;

/// The node has stopped looking for further members by then.
const SETTLE: Duration = Duration::from_secs(1);

const DEADLINE: Duration = Duration::from_secs(30);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let sizes: Vec<usize> = arguments.iter().filter_map(|it| it.parse().ok()).collect();
    let is_named = |reader: &&str| arguments.iter().any(|it| it == reader);
    let readers: Vec<&str> = READERS.into_iter().filter(is_named).collect();
    println!("members reader          CPU per change   median delay   99th percentile");
    for members in if sizes.is_empty() { &SIZES[..] } else { &sizes } {
        let members = (*members).max(3);
        let (node, peers) = timeout(DEADLINE, start(members)).await.expect("all members in time");
        let readers = if readers.is_empty() { &READERS[..] } else { &readers };
        for (turn, reader) in readers.iter().enumerate() {
            let run = Run::new(members, 1 + turn * CHANGES);
            let (cpu, mut delays) = run.measure(&node, &peers, reader).await;
            assert_eq!(node.members().live_len(), members, "no member has failed");
            delays.sort_unstable();
            let ms = |percent: usize| delays[delays.len() * percent / 100].as_secs_f64() * 1e3;
            let (cpu_us, median, high) = (cpu.as_secs_f64() * 1e6 / CHANGES as f64, ms(50), ms(99));
            println!("{members:7} {reader:15} {cpu_us:11.1} µs {median:11.3} ms {high:14.3} ms");
        }
        node.shutdown().await;
    }
}

async fn start(members: usize) -> (Node, Arc<Peers>) {
    let builder = Node::builder(CLUSTER).name("measured").bind("127.0.0.1:0").plain();
    let node = builder.start().await.expect("a node");
    let peers = Peers::start(node.address(), &node.own().expect("a member").update(node.now()));
    for first in (0..members - 1).step_by(JOINS_PER_DATAGRAM) {
        let end = (first + JOINS_PER_DATAGRAM).min(members - 1);
        peers.send(first..end, 0, false);
        while node.member(&name(end - 1)).is_none() {
            tokio::task::yield_now().await;
        }
    }
    sleep(SETTLE).await;
    (node, peers)
}

/// A series of changes.
#[derive(Clone)]
struct Run {
    members: usize,
    /// The number of the first change.
    first: usize,
    sent_at: Arc<[OnceLock<Instant>]>,
}

impl Run {
    fn new(members: usize, first: usize) -> Run {
        Run { members, first, sent_at: (0..CHANGES).map(|_| OnceLock::new()).collect() }
    }

    /// The member that makes a change. The first member only sends the datagrams.
    fn member_of(&self, change: usize) -> usize {
        1 + change * 7_919 % (self.members - 2)
    }

    async fn measure(
        &self,
        node: &Node,
        peers: &Arc<Peers>,
        reader: &str,
    ) -> (Duration, Vec<Duration>) {
        let (run, peers, restarts) = (self.clone(), Arc::clone(peers), reader == "restarts");
        let send = async {
            // The reader first gets the present members.
            sleep(SETTLE / 4).await;
            let before = cpu_time();
            let sent = tokio::task::spawn_blocking(move || run.send(&peers, restarts));
            sent.await.expect("all changes are sent");
            before
        };
        let (before, delays) = tokio::join!(send, timeout(DEADLINE, self.read(node, reader)));
        (cpu_time() - before, delays.expect("all changes in time"))
    }

    fn send(&self, peers: &Peers, restarts: bool) {
        let mut due = Instant::now();
        for (change, sent_at) in (self.first..).zip(&*self.sent_at) {
            due += CHANGE_INTERVAL;
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            sent_at.get_or_init(Instant::now);
            peers.send(std::iter::once(self.member_of(change)), change as u32, restarts);
        }
    }

    async fn read(&self, node: &Node, reader: &str) -> Vec<Duration> {
        let mut delays = Vec::with_capacity(CHANGES);
        match reader {
            "watch" => {
                let mut watch = node.watch();
                while delays.len() < CHANGES && watch.changed().await.is_ok() {
                    let members = watch.borrow_and_update().clone();
                    black_box(members.serving().count());
                    while let Some(member) =
                        members.get(&name(self.member_of(self.first + delays.len())))
                        && self.record(member, &mut delays)
                    {}
                }
            }
            "watch_serving" => {
                let mut changes = node.store().watch_serving(&[]);
                while delays.len() < CHANGES {
                    if let Some(ServingChange::Updated { current, .. }) = changes.next().await {
                        self.record(&current.member, &mut delays);
                    }
                }
            }
            "assignment" => {
                let mut requests = interval(REQUEST_INTERVAL);
                requests.set_missed_tick_behavior(MissedTickBehavior::Delay);
                while self.sent_at[CHANGES - 1].get().is_none() {
                    requests.tick().await;
                    if self.sent_at[0].get().is_some() {
                        let start = Instant::now();
                        black_box(node.assignment(|_| true).owner("key"));
                        delays.push(start.elapsed());
                    }
                }
            }
            _ => {
                let mut events = node.events();
                while delays.len() < CHANGES {
                    if let Some(member) = events.next().await.expect("a running node").member() {
                        self.record(member, &mut delays);
                    }
                }
            }
        }
        delays
    }

    /// Adds the delays of all changes up to the member's latest one. Returns whether there were
    /// any.
    fn record(&self, member: &Member, delays: &mut Vec<Duration>) -> bool {
        let latest = member.tags().get(TAG).and_then(|tag| tag.parse::<usize>().ok());
        let known = (latest.unwrap_or(0) + 1).saturating_sub(self.first);
        let new = self.sent_at.get(delays.len()..known).unwrap_or_default();
        delays.extend(new.iter().filter_map(|sent_at| Some(sent_at.get()?.elapsed())));
        !new.is_empty()
    }
}

/// The CPU time of this thread.
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanos = text.split(' ').next().and_then(|nanos| nanos.parse().ok());
    Duration::from_nanos(nanos.expect("a number"))
}
