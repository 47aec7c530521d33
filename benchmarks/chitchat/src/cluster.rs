//! Starts the nodes of a cluster, and measures them.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::Serialize;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, sleep, timeout_at};

use crate::node::{COMPLETE, Library, changed_value};
use crate::usage;

/// Once all nodes have all keys, the cluster gets this time to come to rest.
const SETTLE: Duration = Duration::from_secs(8);
const IDLE: Duration = Duration::from_secs(20);

/// At most so many changes, each by another node.
const CHANGES_MAX: u16 = 20;
/// No multiple of the gossip interval, so that changes come at any time within it.
const CHANGE_INTERVAL: Duration = Duration::from_millis(530);

/// Under steady load, each node rewrites this many keys in each round.
const BUSY_KEYS: u16 = 20;
const BUSY_ROUND: Duration = Duration::from_secs(5);
/// The first and the last round are not timed.
const BUSY_ROUNDS: u16 = 5;

const JOINS: u16 = 5;
const JOIN_INTERVAL: Duration = Duration::from_secs(2);

/// The longest wait for the nodes.
const DEADLINE: Duration = Duration::from_secs(120);

/// The figures of one library. Bytes include IP, UDP and TCP headers.
#[derive(Serialize)]
pub struct Measurement {
    pub library: Library,
    pub idle_bytes_per_node_second: f64,
    pub idle_cpu_us_per_node_second: f64,
    /// Median of all nodes.
    pub resident_bytes: u64,
    /// From the write of a key until all nodes have it.
    pub change_median_seconds: f64,
    pub change_worst_seconds: f64,
    /// From the start of a process until it has all keys.
    pub join_median_seconds: f64,
    pub join_worst_seconds: f64,
    /// Traffic of the whole cluster in this time, without that of the idle cluster.
    pub join_median_bytes: f64,
    /// From a write until all nodes have it or a later one, while all nodes write.
    pub busy_median_seconds: f64,
    pub busy_worst_seconds: f64,
    pub busy_bytes_per_node_second: f64,
    pub busy_cpu_us_per_node_second: f64,
}

pub async fn measure(library: Library, nodes: u16, keys: u16) -> Result<Measurement> {
    let progress = |step: &str| eprintln!("{}: {step}", library.name());
    progress(&format!("starting {nodes} nodes"));
    let mut cluster = Cluster::new(library, nodes, keys);
    for _ in 0..nodes {
        cluster.start_node()?;
    }
    cluster.wait_for(COMPLETE, nodes.into()).await?;
    sleep(SETTLE).await;

    progress("measuring the idle cluster");
    let start = Instant::now();
    let bytes = usage::network_bytes()?;
    let processor = cluster.processor_time()?;
    sleep(IDLE).await;
    let seconds = start.elapsed().as_secs_f64();
    let idle_bytes_per_second = (usage::network_bytes()? - bytes) as f64 / seconds;
    let processor = cluster.processor_time()?.saturating_sub(processor);
    let resident = cluster.processes().map(usage::resident_bytes).collect::<Result<Vec<_>>>()?;

    progress("changing keys");
    let mut written = Vec::new();
    for change in 0..nodes.min(CHANGES_MAX) {
        written.push(usage::now());
        cluster.write(change, 1, &changed_value(change)).await?;
        sleep(CHANGE_INTERVAL).await;
    }
    let mut change_seconds = Vec::new();
    for (change, written) in (0..).zip(written) {
        let seen = cluster.wait_for(&changed_value(change), nodes.into()).await?;
        change_seconds.push(seen.saturating_sub(written).as_secs_f64());
    }

    progress("writing steadily");
    let busy = write_steadily(&mut cluster).await?;
    progress(&format!("the median write took {:.2} s", median(busy.seconds.clone())));
    sleep(SETTLE).await;

    progress("adding nodes");
    let (mut join_seconds, mut join_bytes) = (Vec::new(), Vec::new());
    for join in 1..=JOINS {
        sleep(JOIN_INTERVAL).await;
        let start = usage::now();
        let bytes = usage::network_bytes()?;
        cluster.start_node()?;
        let complete = cluster.wait_for(COMPLETE, (nodes + join).into()).await?;
        let bytes = (usage::network_bytes()? - bytes) as f64;
        let seconds = complete.saturating_sub(start).as_secs_f64();
        join_seconds.push(seconds);
        join_bytes.push((bytes - idle_bytes_per_second * seconds).max(0.0));
    }
    // The next cluster needs the same ports.
    for child in &mut cluster.children {
        child.start_kill()?;
    }
    for child in &mut cluster.children {
        child.wait().await?;
    }
    Ok(Measurement {
        library,
        idle_bytes_per_node_second: idle_bytes_per_second / f64::from(nodes),
        idle_cpu_us_per_node_second: processor.as_secs_f64() * 1e6 / seconds / f64::from(nodes),
        resident_bytes: median(resident),
        change_worst_seconds: change_seconds.iter().copied().fold(0.0, f64::max),
        change_median_seconds: median(change_seconds),
        join_worst_seconds: join_seconds.iter().copied().fold(0.0, f64::max),
        join_median_seconds: median(join_seconds),
        join_median_bytes: median(join_bytes),
        busy_worst_seconds: busy.seconds.iter().copied().fold(0.0, f64::max),
        busy_median_seconds: median(busy.seconds),
        busy_bytes_per_node_second: busy.bytes_per_node_second,
        busy_cpu_us_per_node_second: busy.cpu_us_per_node_second,
    })
}

struct Busy {
    seconds: Vec<f64>,
    bytes_per_node_second: f64,
    cpu_us_per_node_second: f64,
}

async fn write_steadily(cluster: &mut Cluster) -> Result<Busy> {
    let nodes = cluster.nodes;
    let value = |round: u16, node: u16| changed_value(CHANGES_MAX + round * nodes + node);

    let start = Instant::now();
    let bytes = usage::network_bytes()?;
    let processor = cluster.processor_time()?;
    let mut turns = interval(BUSY_ROUND / u32::from(nodes));
    let mut timed = Vec::new();
    for round in 0..BUSY_ROUNDS {
        for node in 0..nodes {
            turns.tick().await;
            if (1..BUSY_ROUNDS - 1).contains(&round) {
                timed.push((round, node, usage::now()));
            }
            cluster.write(node, BUSY_KEYS.min(cluster.keys), &value(round, node)).await?;
        }
    }

    let node_seconds = start.elapsed().as_secs_f64() * f64::from(nodes);
    let bytes = usage::network_bytes()? - bytes;
    let processor = cluster.processor_time()?.saturating_sub(processor);

    for node in 0..nodes {
        cluster.wait_for(&value(BUSY_ROUNDS - 1, node), nodes.into()).await?;
    }
    let seconds = timed.into_iter().map(|(round, node, written)| {
        // A reader that lags by a whole round skips a value.
        let seen_by = |reader| {
            (round..BUSY_ROUNDS)
                .find_map(|round| cluster.reports.get(&value(round, node))?.get(&reader))
        };
        let last = (0..usize::from(nodes)).filter_map(seen_by).max().context("a write was lost")?;
        Ok(last.saturating_sub(written).as_secs_f64())
    });

    Ok(Busy {
        seconds: seconds.collect::<Result<_>>()?,
        bytes_per_node_second: bytes as f64 / node_seconds,
        cpu_us_per_node_second: processor.as_secs_f64() * 1e6 / node_seconds,
    })
}

fn median<T: PartialOrd + Copy + Default>(mut values: Vec<T>) -> T {
    values.sort_by(|a, b| a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal));
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// The processes of one cluster. They end with it.
struct Cluster {
    library: Library,
    nodes: u16,
    keys: u16,
    children: Vec<Child>,
    /// Lines that the nodes printed. `None` if a node has ended.
    lines: mpsc::UnboundedReceiver<(usize, Option<String>)>,
    line_sender: mpsc::UnboundedSender<(usize, Option<String>)>,
    /// When each node first reported something.
    reports: BTreeMap<String, BTreeMap<usize, Duration>>,
}

impl Cluster {
    fn new(library: Library, nodes: u16, keys: u16) -> Cluster {
        let (line_sender, lines) = mpsc::unbounded_channel();
        let children = Vec::new();
        let reports = BTreeMap::new();
        Cluster { library, nodes, keys, children, lines, line_sender, reports }
    }

    fn start_node(&mut self) -> Result<()> {
        let number = self.children.len();
        let numbers = [number, self.nodes.into(), self.keys.into()].map(|n| n.to_string());
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["node", self.library.name()]).args(numbers).kill_on_drop(true);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = child.stdout.take().context("the node has no output")?;
        self.children.push(child);
        let sender = self.line_sender.clone();
        tokio::spawn(async move {
            let mut lines = BufReader::new(output).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                let _ = sender.send((number, Some(line)));
            }
            let _ = sender.send((number, None));
        });
        Ok(())
    }

    /// Waits until so many nodes have reported this. Returns when the last of them did.
    async fn wait_for(&mut self, what: &str, nodes: usize) -> Result<Duration> {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let reports = self.reports.get(what);
            let reported = reports.map_or(0, BTreeMap::len);
            if let Some(last) = reports.and_then(|reports| reports.values().max())
                && reported >= nodes
            {
                return Ok(*last);
            }
            let Ok(line) = timeout_at(deadline, self.lines.recv()).await else {
                let what = what.trim_end_matches('-');
                bail!("only {reported} of {nodes} nodes reported `{what}` within {DEADLINE:?}");
            };
            let Some((node, Some(line))) = line else { bail!("a node has ended") };
            let (what, microseconds) = line.rsplit_once(' ').context("a node printed nonsense")?;
            let at = Duration::from_micros(microseconds.parse()?);
            self.reports.entry(what.to_owned()).or_default().entry(node).or_insert(at);
        }
    }

    /// Tells a node to rewrite `keys` keys, the first with `value`.
    async fn write(&mut self, node: u16, keys: u16, value: &str) -> Result<()> {
        let input = self.children.get_mut(usize::from(node)).and_then(|child| child.stdin.as_mut());
        let input = input.context("there is no such node")?;
        Ok(input.write_all(format!("{keys} {value}\n").as_bytes()).await?)
    }

    fn processes(&self) -> impl Iterator<Item = u32> {
        self.children.iter().filter_map(Child::id)
    }

    fn processor_time(&self) -> Result<Duration> {
        self.processes().map(usage::processor_time).sum()
    }
}
