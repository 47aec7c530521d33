//! Scenarios: the nodes, their network, the faults, and what is expected.

mod check;
mod check_expect;
mod check_extra;
mod error;
mod expect;
mod fault;
mod hint;
mod labels;
mod read;
mod regression;
mod settings;
pub(crate) mod shrink;
mod wills;
mod write;
mod written;

use std::time::Duration;

use headcount_swim::{Config, Detector, Electorate, Exchange, GossipMode};
use headcount_wire::ClusterId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::network::Latency;
use crate::util::{duration, named, table};

pub use error::ScenarioError;
pub use expect::{EventRule, Expect, MetricRule, Shown, StatusRule};
pub use fault::{
    BlockFault, ChurnFault, ClockFault, DelayFault, Direction, ExtraFault, ExtraFaultKind, Fault,
    FreezeFault, FrozenTimers, GilbertFault, LatencyFault, MtuFault, PartitionFault, Protocol,
    RateFault, ReorderFault, RestartFault, SeedsFault, SlowFault, StreamFault, StreamTrouble,
    Targets, UpdateFault, WriteFault,
};
use labels::names_of;
pub(crate) use labels::{members_of, nodes_of, only_label};
pub use regression::Regression;
pub use wills::{HangUp, WillSettings};
use write::is_default;

/// A test of a whole cluster, read from a TOML file or built in Rust. `docs/simulation.md` has an
/// example.
///
/// In a file, fields have the same names as here, and only `name`, `nodes` and `duration` are
/// required. Variants are written in snake case, and a blank or a hyphen may replace an underscore.
/// Durations are written as in `200ms`, `1.5s` or `1h 30min`, and fractions as `0.02` or `"2%"`.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Its name; the name of its file without the extension.
    pub name: String,
    /// What it tests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub description: String,
    /// How long a run takes.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(deserialize_with = "crate::util::named::variant")]
    pub class: Class,
    /// Number of initial nodes: `n0`, `n1`, ... 1 to 1,000,000.
    pub nodes: usize,
    /// Virtual time of a run.
    #[serde(with = "duration")]
    pub duration: Duration,
    /// Why it is expected to fail, if it is. Then a run that passes is an error.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expected_to_fail: Option<String>,
    /// Whether datagrams are encrypted. Simulated streams are never encrypted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sealed: bool,
    /// Enables leader election with this lease. The first five nodes are candidates, and the first
    /// three are voters.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub lease: Option<Duration>,
    /// Whether the run checks the completeness that the detector `observers` promises for up to 100
    /// members.
    #[serde(default, skip_serializing_if = "is_default")]
    pub completeness: bool,
    /// How far the probe schedule has advanced when a process starts. By default it follows from
    /// the seed. Set it to give all seeds the same probe times.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub(crate) probe_phase: Option<Duration>,
    /// When the earlier faults have settled. Convergence is judged then too, and the detection time
    /// only afterwards.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub(crate) calm_from: Option<Duration>,
    /// Settings of the engines.
    #[serde(default, deserialize_with = "table::deserialize", skip_serializing_if = "is_default")]
    pub engine: EngineSettings,
    /// The network between the nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network: NetworkSettings,
    /// How the nodes start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub start: Start,
    /// The faults. Those that begin at the same time are applied in this order.
    ///
    /// Results and settings number the faults in this order, as in `faults[0]` and the metrics
    /// `fault_0_*`. A file may have a second list, `[[extra_faults]]`, which is appended to this
    /// one.
    #[serde(default, alias = "extra_faults", skip_serializing_if = "is_default")]
    pub faults: Vec<Fault>,
    /// Settings of fast crash detection.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wills: WillSettings,
    /// What is expected.
    #[serde(default, deserialize_with = "table::deserialize", skip_serializing_if = "is_default")]
    pub expect: Expect,
    /// The bug that it once found, if any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub regression: Option<Regression>,
    #[serde(skip)]
    pub(crate) file: Option<String>,
    /// Changes by [`Scenario::with_settings`].
    #[serde(skip)]
    pub(crate) settings: Vec<String>,
    #[serde(skip)]
    pub(crate) written: written::Written,
}

/// How long a run of a scenario takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Class {
    /// Seconds, even in a debug build.
    #[default]
    Quick,
    /// Up to a few minutes in a release build.
    Long,
    /// Longer, or more memory than small machines have.
    Huge,
}

/// Settings that differ from the defaults of [`Config`]. Unset intervals follow the protocol
/// period.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct EngineSettings {
    /// The failure detector: `"swim"`, `"lifeguard"` or `"observers"`.
    #[serde(with = "detector", skip_serializing_if = "is_default")]
    pub detector: Option<Detector>,
    /// The protocol period T.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub period: Option<Duration>,
    /// With `swim` and `lifeguard`: longest period, reached while links are calm.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub period_max: Option<Duration>,
    /// With `observers`: a member fails after this long without an answer. Also sets the period,
    /// unless that is set.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub detection_time: Option<Duration>,
    /// Timeout of a direct ping.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub probe_timeout: Option<Duration>,
    /// Number of relays for an indirect probe.
    #[serde(skip_serializing_if = "is_default")]
    pub indirect_probes: Option<usize>,
    /// Shortest suspicion, as a multiple of log10 N periods.
    #[serde(skip_serializing_if = "is_default")]
    pub suspicion_alpha: Option<f64>,
    /// Longest suspicion, as a multiple of the shortest one.
    #[serde(skip_serializing_if = "is_default")]
    pub suspicion_beta: Option<f64>,
    /// This many further accusers reduce a suspicion to the shortest time.
    #[serde(skip_serializing_if = "is_default")]
    pub suspicion_confirmations: Option<usize>,
    /// Time between two gossip rounds.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub gossip_interval: Option<Duration>,
    /// Peers per gossip round.
    #[serde(skip_serializing_if = "is_default")]
    pub gossip_fanout: Option<usize>,
    /// Each node sends a claim to this many peers.
    #[serde(skip_serializing_if = "is_default")]
    pub copies: Option<u32>,
    /// With `spreads_as_memberlist`: transmissions of each claim, as a multiple of log10 N.
    /// Default 4.
    #[serde(skip_serializing_if = "is_default")]
    pub retransmit: Option<u32>,
    /// How different tables are reconciled: `"auto"`, `"full"`, `"sketch"` or `"stream"`.
    #[serde(with = "exchange", skip_serializing_if = "is_default")]
    pub exchange: Option<Exchange>,
    /// Largest datagram in bytes.
    #[serde(skip_serializing_if = "is_default")]
    pub datagram_budget: Option<usize>,
    /// How long tombstones are kept.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub tombstone_ttl: Option<Duration>,
    /// The voters, by label. Nodes assert a majority of them. Excludes `expected_size`.
    #[serde(skip_serializing_if = "is_default")]
    pub voters: Vec<String>,
    /// The expected cluster size. Nodes assert a majority of it.
    #[serde(skip_serializing_if = "is_default")]
    pub expected_size: Option<usize>,
    /// Anti-entropy: time between two table hashes sent to a random peer.
    #[serde(with = "duration::option")]
    pub exchange_interval: Option<Duration>,
    /// Whether old or contradicted death claims are verified first.
    pub checks: Option<bool>,
    /// Whether claims and tables spread as in memberlist, to compare with the papers.
    pub spreads_as_memberlist: Option<bool>,
    /// What the nodes gossip: `"changes"` or `"tables"`.
    #[serde(with = "gossip", skip_serializing_if = "is_default")]
    pub gossip: Option<GossipMode>,
}

/// Serializes a setting that has a few named values.
macro_rules! by_name {
    ($module:ident, $setting:ident) => {
        mod $module {
            use super::*;

            const NAMES: &[&str] = &{
                let (mut names, mut at) = ([""; $setting::ALL.len()], 0);
                while at < names.len() {
                    names[at] = $setting::ALL[at].as_str();
                    at += 1;
                }
                names
            };

            pub(super) fn deserialize<'de, D>(input: D) -> Result<Option<$setting>, D::Error>
            where
                D: Deserializer<'de>,
            {
                named::one_of(input, NAMES).map($setting::from_name)
            }

            pub(super) fn serialize<S>(
                setting: &Option<$setting>,
                output: S,
            ) -> Result<S::Ok, S::Error>
            where
                S: Serializer,
            {
                setting.map($setting::as_str).serialize(output)
            }
        }
    };
}

by_name!(detector, Detector);
by_name!(exchange, Exchange);
by_name!(gossip, GossipMode);

impl EngineSettings {
    /// The configuration of all engines.
    pub fn config(&self) -> Config {
        let mut config = Config::new(ClusterId::of("simulation"));
        if let Some(time) = self.detection_time {
            config = config.with_detection_time(time);
        }
        if let Some(period) = self.period {
            config = config.with_period(period);
        }

        set(&mut config.period_max, self.period_max);
        set(&mut config.detection_time, self.detection_time);
        set(&mut config.detector, self.detector);
        set(&mut config.probe_timeout, self.probe_timeout);
        set(&mut config.indirect_probes, self.indirect_probes);
        set(&mut config.suspicion_alpha, self.suspicion_alpha);
        set(&mut config.suspicion_beta, self.suspicion_beta);
        set(&mut config.suspicion_confirmations, self.suspicion_confirmations);
        set(&mut config.gossip_interval, self.gossip_interval);
        set(&mut config.gossip_fanout, self.gossip_fanout);
        set(&mut config.copies, self.copies);
        set(&mut config.exchange, self.exchange);
        set(&mut config.datagram_budget, self.datagram_budget);
        set(&mut config.limits.tombstone_ttl, self.tombstone_ttl);
        set(&mut config.exchange_interval, self.exchange_interval);
        set(&mut config.checks, self.checks);
        set(&mut config.gossip, self.gossip);
        if self.spreads_as_memberlist == Some(true) {
            config.memberlist_retransmit = Some(self.retransmit.unwrap_or(4));
        }

        set(&mut config.electorate, self.expected_size.map(Electorate::ExpectedSize));
        if !self.voters.is_empty() {
            let names = self.voters.iter().flat_map(|label| names_of(label));
            config.electorate = Electorate::Voters(names.collect());
        }
        config
    }
}

fn set<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}

/// The network without faults.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct NetworkSettings {
    /// Latency of a datagram. Default: uniform, 500 us to 1,500 us.
    ///
    /// A file writes `"1ms"`, `{ uniform = { from = "1ms", to = "5ms" } }`,
    /// `{ log_normal = { median = "2ms", sigma = 0.5 } }` or
    /// `{ pareto = { least = "1ms", shape = 1.5, most = "2s" } }`.
    #[serde(deserialize_with = "Latency::read")]
    pub latency: Latency,
    /// Packet loss. 0 to 1, default 0.
    #[serde(deserialize_with = "crate::util::fraction::deserialize")]
    pub loss: f64,
}

impl Default for NetworkSettings {
    fn default() -> NetworkSettings {
        let us = Duration::from_micros;
        NetworkSettings { latency: Latency::Uniform { from: us(500), to: us(1_500) }, loss: 0.0 }
    }
}

/// How the nodes start: node i at i times the interval. Each joins through the seeds, unless all
/// know each other.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Start {
    /// Time between the starts of two nodes. Default 0: all start at once.
    /// A time above 0 cannot be combined with `known`.
    #[serde(with = "duration")]
    pub interval: Duration,
    /// This many of the first nodes are the seeds of all. Default 1.
    pub seeds: usize,
    /// All nodes start at once and know each other, as in a cluster that formed long ago. Default
    /// false.
    pub known: bool,
}

impl Default for Start {
    fn default() -> Start {
        Start { interval: Duration::ZERO, seeds: 1, known: false }
    }
}

impl Scenario {
    /// A scenario without faults: all nodes start at once and join through `n0`.
    pub fn new(name: &str, nodes: usize, duration: Duration) -> Scenario {
        Scenario {
            name: name.to_owned(),
            description: String::new(),
            class: Class::default(),
            nodes,
            duration,
            expected_to_fail: None,
            sealed: false,
            lease: None,
            completeness: false,
            probe_phase: None,
            calm_from: None,
            engine: EngineSettings::default(),
            network: NetworkSettings::default(),
            start: Start::default(),
            faults: Vec::new(),
            wills: WillSettings::default(),
            expect: Expect::default(),
            regression: None,
            file: None,
            settings: Vec::new(),
            written: written::Written::default(),
        }
    }

    /// Adds a fault.
    pub fn fault(mut self, fault: Fault) -> Scenario {
        self.faults.push(fault);
        self
    }

    /// Adds a [`Fault::Extra`].
    pub fn extra_fault(self, fault: ExtraFault) -> Scenario {
        self.fault(Fault::Extra(fault))
    }

    /// Sets the settings of the engines.
    pub fn engine(self, engine: EngineSettings) -> Scenario {
        Scenario { engine, ..self }
    }

    /// Sets how the nodes start.
    pub fn start(self, start: Start) -> Scenario {
        Scenario { start, ..self }
    }

    /// Sets the network.
    pub fn network(self, latency: Latency, loss: f64) -> Scenario {
        Scenario { network: NetworkSettings { latency, loss }, ..self }
    }

    /// Enables or disables fast crash detection.
    pub fn wills(mut self, enabled: bool) -> Scenario {
        self.wills.enabled = enabled;
        self
    }

    /// Sets what is expected.
    pub fn expect(self, expect: Expect) -> Scenario {
        Scenario { expect, ..self }
    }

    pub(crate) fn started(&self) -> Duration {
        let others = u32::try_from(self.nodes.saturating_sub(1)).unwrap_or(u32::MAX);
        self.start.interval.saturating_mul(others)
    }

    /// The command that runs it with this seed.
    pub fn replay(&self, seed: u64) -> String {
        let file = self.file.as_deref().unwrap_or(&self.name);
        let quoted = |text: &str| format!("'{}'", text.replace('\'', r"'\''"));
        let is_word = file.chars().all(|c| c.is_alphanumeric() || "-_.:/@+,".contains(c));
        let file = if is_word { file.to_owned() } else { quoted(file) };
        let setting = |setting: &String| format!(" --set {}", quoted(setting));
        let settings: String = self.settings.iter().map(setting).collect();
        format!("headcount sim run {file} --seed {seed}{settings}")
    }

    /// When the first fault begins. The latency between sites counts only if there is no other
    /// fault.
    pub(crate) fn first_fault(&self) -> Option<Duration> {
        let is_topology = |fault: &&Fault| fault.as_extra().is_some_and(ExtraFault::is_topology);
        let starts = self.faults.iter().filter(|fault| !is_topology(fault)).map(Fault::at);
        starts.min().or_else(|| self.faults.first().map(Fault::at))
    }

    /// Whether any node writes keys.
    pub(crate) fn uses_keys(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault, Fault::Write(_)))
    }
}
