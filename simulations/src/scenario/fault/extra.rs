//! Address translation, firewalls, links between sites, and rolling deploys.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};

use super::{Protocol, Targets};
use crate::network::Latency;
use crate::scenario::write::is_default;
use crate::util::duration;

/// The content of [`Fault::Extra`](super::Fault::Extra). It affects all hosts if it names none and
/// picks none at random, including those that start later.
///
/// ```
/// use std::time::Duration;
///
/// use headcount_sim::{ExtraFault, ExtraFaultKind, Scenario, Targets};
///
/// let secs = Duration::from_secs;
/// let reload = ExtraFault::new(ExtraFaultKind::Reject, secs(20), Targets::nodes(&["n1"]));
/// let scenario = Scenario::new("firewall-reload", 5, secs(40)).extra_fault(reload.until(secs(22)));
/// assert!(scenario.check().is_ok());
/// ```
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExtraFault {
    /// What happens.
    #[serde(deserialize_with = "crate::util::named::variant")]
    pub kind: ExtraFaultKind,
    /// When it begins.
    #[serde(with = "duration")]
    pub at: Duration,
    /// When it ends. Default: with the scenario.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub until: Option<Duration>,
    /// The affected nodes, by label.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nodes: Vec<String>,
    /// How many more nodes to pick at random, running or not.
    #[serde(default, skip_serializing_if = "is_default")]
    pub random: usize,
    /// The only protocol that a firewall rejects. Default: both.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(deserialize_with = "crate::util::named::optional_variant")]
    pub protocol: Option<Protocol>,
    /// The rate of a limited link in each direction, including packet headers. At least 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kbit_per_s: Option<u32>,
    /// The longest time that a packet waits at a limited link. The link drops packets that would
    /// wait longer.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub queue: Option<Duration>,
    /// How long each node of a rolling deploy is down, from the start of its leave. Default: 5 s.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub down: Option<Duration>,
    /// The time from the return of one node until the next leaves. Default: 5 s.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub wait: Option<Duration>,
    /// Whether the nodes of a rolling deploy remember their peers, as with a state file.
    #[serde(default, skip_serializing_if = "is_default")]
    pub memory: bool,
    /// The senders whose packets are lost or delayed. Default: all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub from: Option<Vec<String>>,
    /// The receivers of those packets. Default: all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub to: Option<Vec<String>>,
    /// The fraction of datagrams that is lost.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(alias = "loss", deserialize_with = "rate")]
    pub rate: Option<f64>,
    /// The added latency.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(deserialize_with = "latency")]
    pub latency: Option<Latency>,
}

fn rate<'de, D: Deserializer<'de>>(input: D) -> Result<Option<f64>, D::Error> {
    crate::util::fraction::deserialize(input).map(Some)
}

fn latency<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Latency>, D::Error> {
    Latency::read(input).map(Some)
}

/// The kind of an [`ExtraFault`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ExtraFaultKind {
    /// Datagrams leave from another port than the advertised one, as behind NAT. Datagrams to that
    /// port arrive, and streams do not.
    PortMapping,
    /// Datagrams and streams leave from a second address of the host. Both arrive there too.
    SecondAddress,
    /// Everything that the nodes receive comes from a proxy at 127.0.0.6. Datagrams to that address
    /// arrive, as with `--tcp-only`, and new streams to it are lost.
    Sidecar,
    /// The hosts get new addresses while their processes run. Nothing answers at the old ones.
    /// Each process notices within 5 s and advertises its new address. Takes no `until`.
    AddressChange,
    /// Firewalls refuse inbound streams, reset open ones when they carry data, and answer datagrams
    /// with "port unreachable".
    Reject,
    /// Stateful firewalls reject only new flows. Open streams go on, and so do datagrams from a
    /// peer with which the host has exchanged one within two minutes.
    RejectNewFlows,
    /// The only seed of all nodes is a virtual address in front of the affected nodes. Each stream
    /// and each flow of datagrams goes to a random one that runs, which may be the sender.
    LoadBalancer,
    /// The affected hosts reach all other hosts through one shared link with a limited rate.
    /// Requires targets, [`ExtraFault::kbit_per_s`] and [`ExtraFault::queue`]. The metric
    /// `fault_N_bandwidth_bytes` counts the bytes that were offered to the link.
    Bandwidth,
    /// The nodes leave gracefully in turn, stay [`down`](ExtraFault::down), and return. The
    /// default targets are all initial nodes. Stopped nodes are skipped and reported.
    RollingDeploy,
    /// Loses datagrams [`from`](ExtraFault::from) some nodes [`to`](ExtraFault::to) others. A file
    /// may write `loss`. A link between two sites needs one fault for each direction.
    #[serde(alias = "loss")]
    LinkLoss,
    /// Adds a latency in the same way. A file may write `latency`.
    ///
    /// A latency that starts at 0 s and has no `until` is part of the network's normal state. So
    /// the checks that look at the time before the first fault, `no_alarms` and `idle_within`, use
    /// the next fault instead, if there is one.
    #[serde(alias = "latency")]
    LinkLatency,
}

impl ExtraFault {
    /// A fault from `at` to the end of the scenario.
    pub fn new(kind: ExtraFaultKind, at: Duration, targets: Targets) -> ExtraFault {
        let Targets { nodes, random } = targets;
        ExtraFault {
            kind,
            at,
            until: None,
            nodes,
            random,
            protocol: None,
            kbit_per_s: None,
            queue: None,
            down: None,
            wait: None,
            memory: false,
            from: None,
            to: None,
            rate: None,
            latency: None,
        }
    }

    /// Sets when it ends.
    pub fn until(self, until: Duration) -> ExtraFault {
        ExtraFault { until: Some(until), ..self }
    }

    pub(crate) fn affects_all(&self) -> bool {
        self.nodes.is_empty() && self.random == 0 && self.from.is_none() && self.to.is_none()
    }

    /// Whether it is a directed latency for the whole run, which describes the distance between
    /// sites.
    pub(crate) fn is_topology(&self) -> bool {
        self.kind == ExtraFaultKind::LinkLatency && self.at.is_zero() && self.until.is_none()
    }

    /// `down` and `wait`, or their defaults.
    pub(crate) fn deploy_times(&self) -> [Duration; 2] {
        [self.down, self.wait].map(|time| time.unwrap_or(Duration::from_secs(5)))
    }
}

impl ExtraFaultKind {
    const ALL: [ExtraFaultKind; 11] = [
        ExtraFaultKind::PortMapping,
        ExtraFaultKind::SecondAddress,
        ExtraFaultKind::Sidecar,
        ExtraFaultKind::AddressChange,
        ExtraFaultKind::Reject,
        ExtraFaultKind::RejectNewFlows,
        ExtraFaultKind::LoadBalancer,
        ExtraFaultKind::Bandwidth,
        ExtraFaultKind::RollingDeploy,
        ExtraFaultKind::LinkLoss,
        ExtraFaultKind::LinkLatency,
    ];

    /// The kind as scenario files write it.
    pub fn as_str(self) -> &'static str {
        match self {
            ExtraFaultKind::PortMapping => "port_mapping",
            ExtraFaultKind::SecondAddress => "second_address",
            ExtraFaultKind::Sidecar => "sidecar",
            ExtraFaultKind::AddressChange => "address_change",
            ExtraFaultKind::Reject => "reject",
            ExtraFaultKind::RejectNewFlows => "reject_new_flows",
            ExtraFaultKind::LoadBalancer => "load_balancer",
            ExtraFaultKind::Bandwidth => "bandwidth",
            ExtraFaultKind::RollingDeploy => "rolling_deploy",
            ExtraFaultKind::LinkLoss => "link_loss",
            ExtraFaultKind::LinkLatency => "link_latency",
        }
    }

    pub(super) fn names() -> impl Iterator<Item = &'static str> {
        ExtraFaultKind::ALL.into_iter().map(ExtraFaultKind::as_str)
    }

    pub(crate) fn affects_messages(self) -> bool {
        !matches!(self, ExtraFaultKind::AddressChange | ExtraFaultKind::RollingDeploy)
    }

    /// Whether it takes `from` and `to`.
    pub(crate) fn is_directed(self) -> bool {
        matches!(self, ExtraFaultKind::LinkLoss | ExtraFaultKind::LinkLatency)
    }

    pub(crate) fn is_firewall(self) -> bool {
        matches!(self, ExtraFaultKind::Reject | ExtraFaultKind::RejectNewFlows)
    }
}
