//! One node of a cluster, in a process of its own.
//!
//! It prints `complete TIME` once it has the keys of all nodes. For each input line `COUNT VALUE`
//! it rewrites its first COUNT keys, and the very first key gets VALUE. Once it sees such a value
//! of any node, it prints `VALUE TIME`. It ends with its input.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use chitchat::transport::UdpTransport;
use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, ProtocolVersion,
    spawn_chitchat,
};
use clap::{Args, ValueEnum};
use headcount::Node;
use headcount::store::{Batch, Change};
use rand::distr::{Alphanumeric, SampleString};
use serde::Serialize;
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

use crate::usage;

pub const KEY_BYTES: usize = 24;
pub const VALUE_BYTES: usize = 100;

/// What a node prints once it has all keys.
pub const COMPLETE: &str = "complete";

/// New values begin with this.
const CHANGE: &str = "change-";

/// Nodes join through the first nodes of the cluster.
const SEEDS: u16 = 3;
const FIRST_PORT: u16 = 10_000;

/// The period of Headcount is the same by default.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Library {
    Headcount,
    ChitchatV0,
    ChitchatV1,
}

impl Library {
    pub fn name(self) -> &'static str {
        match self {
            Library::Headcount => "headcount",
            Library::ChitchatV0 => "chitchat-v0",
            Library::ChitchatV1 => "chitchat-v1",
        }
    }
}

#[derive(Args)]
pub struct Settings {
    pub library: Library,
    /// Nodes with a number below `nodes` write keys.
    pub number: u16,
    pub nodes: u16,
    pub keys: u16,
}

pub async fn run(settings: Settings) -> Result<()> {
    let keys = if settings.number < settings.nodes { settings.keys } else { 0 };
    // Random letters and digits, because chitchat compresses values.
    let value = |_| Alphanumeric.sample_string(&mut rand::rng(), VALUE_BYTES);
    let keys = (0..keys).map(|number| (key(number), value(number))).collect();
    let member = Member::start(settings.library, settings.number, keys).await?;
    let writer = member.clone();

    // Only new nodes are timed.
    let pause = Duration::from_millis(if settings.number < settings.nodes { 250 } else { 5 });
    tokio::spawn(async move {
        let (nodes, keys) = (usize::from(settings.nodes), usize::from(settings.keys));
        // To count all keys takes long, so the node looks for the last key of each node first.
        while member.count(&key(settings.keys.saturating_sub(1))).await < nodes
            || member.count("").await < nodes * keys
        {
            tokio::time::sleep(pause).await;
        }
        report(COMPLETE);
    });

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let (count, marker) = line.split_once(' ').context("the line has no count")?;
        for number in 1..count.parse::<u16>()? {
            writer.set(&key(number), value(number)).await?;
        }
        // Last, because both libraries deliver a node's writes in order.
        writer.set(&key(0), marker.to_owned()).await?;
    }
    Ok(())
}

/// The new value of a key.
pub fn changed_value(change: u16) -> String {
    format!("{:-<VALUE_BYTES$}", format!("{CHANGE}{change}"))
}

fn key(number: u16) -> String {
    format!("key-{number:0>0$}", KEY_BYTES - 4)
}

fn report(what: &str) {
    println!("{what} {}", usage::now().as_micros());
}

fn report_change(value: &str) {
    if value.starts_with(CHANGE) {
        report(value);
    }
}

fn address(number: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, FIRST_PORT.saturating_add(number)).into()
}

#[derive(Clone)]
enum Member {
    Headcount(Node),
    Chitchat(Arc<ChitchatHandle>),
}

impl Member {
    async fn start(library: Library, number: u16, keys: Vec<(String, String)>) -> Result<Member> {
        let seeds = (0..number.min(SEEDS)).map(address);
        let name = format!("node-{number}");
        let protocol_version = match library {
            Library::Headcount => {
                let builder = Node::builder("benchmark").name(name).bind(address(number));
                let node = builder.seeds(seeds).start().await?;

                let mut batch = Batch::default();
                for (key, value) in keys {
                    batch.set(key, value);
                }
                node.store().write(batch)?;

                let mut changes = node.store().watch(&key(0));
                tokio::spawn(async move {
                    while let Some(change) = changes.next().await {
                        if let Change::Set { value, .. } = change {
                            report_change(&String::from_utf8_lossy(&value));
                        }
                    }
                });
                return Ok(Member::Headcount(node));
            }
            Library::ChitchatV0 => ProtocolVersion::V0,
            Library::ChitchatV1 => ProtocolVersion::V1,
        };

        // Its documentation recommends the start time as the generation.
        let generation = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(name, generation, address(number)),
            cluster_id: "benchmark".to_owned(),
            gossip_interval: GOSSIP_INTERVAL,
            listen_addr: address(number),
            seed_nodes: seeds.map(|seed| seed.to_string()).collect(),
            failure_detector_config: FailureDetectorConfig::default(),
            marked_for_deletion_grace_period: Duration::from_secs(3_600),
            catchup_callback: None,
            extra_liveness_predicate: None,
            protocol_version,
        };
        let handle = spawn_chitchat(config, keys, &UdpTransport).await?;

        let report = |chitchat: &mut Chitchat| {
            chitchat.subscribe_event(key(0), |event| report_change(event.value)).forever();
        };
        handle.with_chitchat(report).await;
        Ok(Member::Chitchat(Arc::new(handle)))
    }

    /// Number of keys of all nodes that begin with `prefix`.
    async fn count(&self, prefix: &str) -> usize {
        match self {
            Member::Headcount(node) => node.store().prefix(prefix).len(),
            Member::Chitchat(handle) => {
                let chitchat = handle.chitchat();
                let chitchat = chitchat.lock().await;
                let states = chitchat.node_states().values();
                states.map(|state| state.iter_prefix(prefix).count()).sum()
            }
        }
    }

    async fn set(&self, key: &str, value: String) -> Result<()> {
        match self {
            Member::Headcount(node) => {
                node.store().set(key, value)?;
            }
            Member::Chitchat(handle) => {
                handle.chitchat().lock().await.self_node_state().set(key, value);
            }
        }
        Ok(())
    }
}
