//! Each fault in plain words. Where `headcount local` has the fault too, the words are the same.

use std::collections::BTreeSet;
use std::time::Duration;

use super::numbers::{duration, percent, time};
use crate::checkers::wording::plural;
use crate::history::{Episode, Origin};
use crate::network::Latency;
use crate::scenario::{
    ClockFault, Direction, ExtraFault, ExtraFaultKind, Fault, PartitionFault, Protocol,
    RestartFault, Scenario, SlowFault, StreamTrouble,
};

/// The most sides of a partition that are named.
const SIDES_MAX: usize = 4;

/// A scenario, and the labels of the nodes of its run.
#[derive(Clone, Copy)]
pub(crate) struct Setting<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) labels: &'a [String],
    /// Shortens a list of labels.
    pub(crate) ranges: fn(&[&str]) -> String,
}

/// What an episode is about.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Start,
    Fault(&'a Fault),
    /// With the time for which the ports are closed.
    HangUp(Duration),
}

impl<'a> Setting<'a> {
    pub(super) fn labels_of<'b>(self, nodes: impl IntoIterator<Item = &'b usize>) -> Vec<&'a str> {
        nodes.into_iter().filter_map(|node| self.labels.get(*node)).map(String::as_str).collect()
    }

    /// `n0-n4, n7 and 3 more`.
    pub(super) fn names<'b>(self, nodes: impl IntoIterator<Item = &'b usize>) -> String {
        (self.ranges)(&self.labels_of(nodes))
    }

    /// The kind of the episode's fault, as `headcount sim replay` names it.
    pub(super) fn kind(self, episode: &Episode) -> &'static str {
        match self.subject(episode) {
            Subject::Start => "start",
            Subject::Fault(fault) => fault.kind(),
            Subject::HangUp(_) => "hang_up",
        }
    }

    /// What was done to the cluster.
    pub(super) fn action(self, episode: &Episode) -> String {
        let subject = self.subject(episode);
        let names = self.targets(subject, &episode.nodes);
        if matches!(episode.origin, Origin::FaultEnd(_)) {
            return ending(self.kind(episode), &names);
        }
        let start = &self.scenario.start;
        match subject {
            Subject::Start if start.known => format!("started {names}, which know each other"),
            Subject::Start if start.interval.is_zero() => format!("started {names}"),
            Subject::Start => format!("started {names}, one every {}", duration(start.interval)),
            Subject::Fault(fault) => self.fault(fault, episode, &names),
            Subject::HangUp(down) => {
                let ports = unless_zero(down, ", and their ports for ");
                format!("closed the crash-notification connections of {names}{ports}")
            }
        }
    }

    fn subject(self, episode: &Episode) -> Subject<'a> {
        let Scenario { faults, wills, .. } = self.scenario;
        let found = match episode.origin {
            Origin::Start => None,
            Origin::Fault(number) | Origin::FaultEnd(number) => {
                faults.get(number).map(Subject::Fault)
            }
            Origin::HangUp(index) => {
                wills.hang_ups.get(index).map(|hang_up| Subject::HangUp(hang_up.down))
            }
        };
        found.unwrap_or(Subject::Start)
    }

    /// The names of the affected nodes. Some faults single out no node, and then the scenario tells.
    fn targets(self, subject: Subject<'_>, nodes: &BTreeSet<usize>) -> String {
        if !nodes.is_empty() {
            return self.names(nodes);
        }
        let (labels, random) = match subject {
            Subject::Fault(Fault::Extra(fault)) => (&fault.nodes[..], fault.random),
            Subject::Fault(Fault::Seeds(fault)) => (&fault.nodes[..], fault.random),
            Subject::Fault(
                Fault::Crash { .. }
                | Fault::Restart(_)
                | Fault::Leave { .. }
                | Fault::Join { .. }
                | Fault::Namesake { .. }
                | Fault::Freeze(_)
                | Fault::Slow(_)
                | Fault::Clock(_)
                | Fault::Update(_)
                | Fault::Write(_),
            )
            | Subject::HangUp(_) => return "no node".to_owned(),
            _ => (&[][..], 0),
        };
        let random = (random > 0).then(|| plural(random as u64, "random node"));
        let parts: Vec<String> = labels.iter().cloned().chain(random).collect();
        if parts.is_empty() { "all nodes".to_owned() } else { list(&parts) }
    }

    fn fault(self, fault: &Fault, episode: &Episode, names: &str) -> String {
        let links = |direction: Direction| match direction {
            Direction::In => format!("to {names}"),
            Direction::Out => format!("from {names}"),
            Direction::Both => format!("to and from {names}"),
        };
        let share = |verb: &str, rate: f64, direction: Direction| {
            format!("began to {verb} {} of the datagrams {}", percent(rate), links(direction))
        };
        let again = repetitions(episode);
        match fault {
            Fault::Crash { silent: false, .. } => format!("killed {names}"),
            Fault::Crash { silent: true, .. } => format!("powered off {names}"),
            Fault::Restart(fault) => restart(fault, episode, names),
            Fault::Leave { .. } => format!("told {names} to leave gracefully"),
            Fault::Join { .. } => format!("added {names}"),
            Fault::Namesake { .. } => format!("started a process under a name in use: {names}"),
            Fault::Partition(fault) => self.partition(fault, episode),
            Fault::Cut { from, to, .. } => {
                format!("cut the links {}", between(from.as_deref(), to.as_deref()))
            }
            Fault::Loss(fault) => share("drop", fault.rate, fault.direction),
            Fault::Duplicate(fault) => share("duplicate", fault.rate, fault.direction),
            Fault::Corrupt(fault) => share("corrupt", fault.rate, fault.direction),
            Fault::Reorder(fault) => share("reorder", fault.rate, fault.direction),
            Fault::Gilbert(fault) => {
                format!("began to drop bursts of datagrams {}", links(fault.direction))
            }
            Fault::Mtu(fault) => {
                format!("began to drop packets over {} B {}", fault.bytes, links(fault.direction))
            }
            Fault::Block(fault) => {
                format!("blocked {} {}", protocol(fault.protocol), links(fault.direction))
            }
            Fault::Delay(fault) => {
                format!("added {} of latency {}", duration(fault.by), links(Direction::Both))
            }
            Fault::Latency(fault) => {
                format!("added {} of latency {}", latency(fault.latency), links(fault.direction))
            }
            Fault::Streams(fault) => {
                let verb = match fault.how {
                    StreamTrouble::Stall => "stall",
                    StreamTrouble::Cut => "reset",
                    StreamTrouble::Refuse => "refuse",
                };
                format!("began to {verb} TCP connections {}", links(fault.direction))
            }
            Fault::Freeze(fault) => {
                let length = fault.frozen.unwrap_or(fault.until.saturating_sub(fault.at));
                format!("paused {names} for {}{again}", duration(length))
            }
            Fault::Slow(fault) => slow(fault, names),
            Fault::Clock(fault) => clock(fault, names),
            Fault::Churn(_) => format!(
                "churn until {}: {}, {} and {}",
                time(episode.last_step_at),
                plural(episode.starts, "start"),
                plural(episode.leaves, "graceful leave"),
                plural(episode.crashes, "kill"),
            ),
            Fault::Update(fault) => match fault.serving {
                Some(serving) if fault.tags.is_empty() => {
                    format!("set {names} to {}{again}", serving.as_str())
                }
                Some(serving) => format!("set {names} to {}, with tags{again}", serving.as_str()),
                None => format!("changed the tags of {names}{again}"),
            },
            Fault::Write(fault) if fault.delete => format!("deleted keys on {names}{again}"),
            Fault::Write(_) => format!("wrote keys on {names}{again}"),
            Fault::Seeds(fault) => {
                format!("gave {names} a new list of {}", plural(fault.seeds.len() as u64, "seed"))
            }
            Fault::Extra(fault) => extra_fault(fault, episode, names),
        }
    }

    fn partition(self, fault: &PartitionFault, episode: &Episode) -> String {
        let named = episode.sides.iter().take(SIDES_MAX);
        let sides: Vec<String> = named.map(|side| self.names(side)).collect();
        let text = match &sides[..] {
            [one, other] => format!("partitioned {one} from {other}"),
            _ => {
                let more = episode.sides.len() - sides.len();
                let more = (more > 0).then(|| format!("{more} more"));
                let sides: Vec<String> =
                    sides.iter().map(|side| format!("({side})")).chain(more).collect();
                format!("partitioned the nodes into {}", list(&sides))
            }
        };
        match fault.cut {
            Some(cut) => format!("{text} for {}{}", duration(cut), repetitions(episode)),
            None => text,
        }
    }
}

fn extra_fault(fault: &ExtraFault, episode: &Episode, names: &str) -> String {
    let links = between(fault.from.as_deref(), fault.to.as_deref());
    let traffic = fault.protocol.map_or("UDP and TCP", protocol);
    match fault.kind {
        ExtraFaultKind::PortMapping => format!("made {names} send from another port, as with NAT"),
        ExtraFaultKind::SecondAddress => format!("made {names} send from a second address"),
        ExtraFaultKind::Sidecar => format!("put {names} behind sidecar proxies"),
        ExtraFaultKind::AddressChange => format!("changed the address of {names}"),
        ExtraFaultKind::Reject => format!("made firewalls reject {traffic} to {names}"),
        ExtraFaultKind::RejectNewFlows => {
            format!("made firewalls reject new {traffic} flows to {names}")
        }
        ExtraFaultKind::LoadBalancer => {
            format!("made a load balancer in front of {names} the only seed")
        }
        ExtraFaultKind::Bandwidth => {
            format!("limited the link of {names} to {} kbit/s", fault.kbit_per_s.unwrap_or(0))
        }
        ExtraFaultKind::RollingDeploy => {
            let down = fault.down.map(|down| format!(" {} later", duration(down)));
            format!(
                "rolling deploy until {}: {names} left in turn, and each restarted{}",
                time(episode.last_step_at),
                down.unwrap_or_default(),
            )
        }
        ExtraFaultKind::LinkLoss => {
            format!("began to drop {} of the datagrams {links}", percent(fault.rate.unwrap_or(0.0)))
        }
        ExtraFaultKind::LinkLatency => {
            let added = fault.latency.unwrap_or(Latency::Constant(Duration::ZERO));
            format!("added {} of latency {links}", latency(added))
        }
    }
}

/// What faults of these kinds do to a member, to follow "not dead, but".
pub(super) fn conditions(kinds: &BTreeSet<&str>) -> String {
    let condition = |kind: &&str| match *kind {
        "partition" => "behind the partition",
        "freeze" => "paused",
        "slow" => "slow",
        "clock" => "with a faulty clock",
        "namesake" => "in a name conflict",
        "cut" => "behind a cut link",
        "address_change" => "at a new address",
        "block" | "reject" | "reject_new_flows" => "behind a firewall",
        "hang_up" => "behind closed ports",
        _ => "behind a faulty link",
    };
    let distinct = BTreeSet::from_iter(kinds.iter().map(condition));
    list(&Vec::from_iter(distinct.into_iter().map(str::to_owned)))
}

/// The end of a fault of this kind.
fn ending(kind: &str, names: &str) -> String {
    let noun = match kind {
        "partition" => return "healed the partition".to_owned(),
        "freeze" => return format!("resumed {names}"),
        "cut" => return format!("restored the cut links of {names}"),
        "loss" | "link_loss" | "gilbert" => "packet loss",
        "duplicate" => "duplication of datagrams",
        "corrupt" => "corruption of datagrams",
        "reorder" => "reordering of datagrams",
        "mtu" => "limit on the packet size",
        "block" | "reject" | "reject_new_flows" => "firewall rule",
        "delay" | "latency" | "link_latency" => "added latency",
        "streams" => "TCP fault",
        "slow" => "slowdown",
        "clock" => "clock drift",
        "bandwidth" => "bandwidth limit",
        _ => "address translation",
    };
    format!("ended the {noun} at {names}")
}

fn restart(fault: &RestartFault, episode: &Episode, names: &str) -> String {
    let mut text = match episode.crashes {
        0 => format!("restarted {names}"),
        _ => format!("killed and restarted {names}"),
    };
    if episode.strikes > 1 {
        text += &format!(", one every {}", duration(fault.interval));
    }
    if fault.swap {
        text += ", at each other's addresses";
    } else if fault.new_address {
        text += ", each at a new address";
    }
    if fault.cluster.is_some() {
        text += ", in another cluster";
    }
    text + &unless_zero(fault.clock_behind, ", with the clock behind by ")
}

fn slow(fault: &SlowFault, names: &str) -> String {
    let mut text = format!("slowed {names} down to {} per message", duration(fault.per_message));
    if fault.cpu < 1.0 {
        text += &format!(", with {} of a CPU", percent(fault.cpu));
    }
    text + &unless_zero(fault.late_by, ", with timers late by up to ")
}

fn clock(fault: &ClockFault, names: &str) -> String {
    let mut changes = Vec::new();
    if fault.jump_us != 0 || fault.drift == 0.0 {
        let way = if fault.jump_us < 0 { "back" } else { "ahead" };
        let jump = Duration::from_micros(fault.jump_us.unsigned_abs());
        changes.push(format!("jump {way} by {}", duration(jump)));
    }
    if fault.drift != 0.0 {
        let pace = if fault.drift < 0.0 { "slow" } else { "fast" };
        changes.push(format!("run {} {pace}", percent(fault.drift.abs())));
    }
    format!("made the clock of {names} {}", list(&changes))
}

/// `, 5 times until 115 s`, or nothing for a fault that struck once.
fn repetitions(episode: &Episode) -> String {
    match episode.strikes {
        0 | 1 => String::new(),
        strikes => format!(", {strikes} times until {}", time(episode.last_step_at)),
    }
}

fn between(from: Option<&[String]>, to: Option<&[String]>) -> String {
    let side = |labels: Option<&[String]>| labels.map_or("all nodes".to_owned(), list);
    format!("from {} to {}", side(from), side(to))
}

fn latency(latency: Latency) -> String {
    match latency {
        Latency::Constant(constant) => duration(constant),
        Latency::Uniform { from, to } | Latency::Pareto { least: from, most: to, .. } => {
            format!("{} to {}", duration(from), duration(to))
        }
        Latency::LogNormal { median, .. } => format!("about {}", duration(median)),
    }
}

fn protocol(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Udp => "UDP",
        Protocol::Tcp => "TCP",
    }
}

/// `prefix` and the duration, or nothing for no time.
fn unless_zero(length: Duration, prefix: &str) -> String {
    if length.is_zero() { String::new() } else { format!("{prefix}{}", duration(length)) }
}

/// `a, b and c`.
fn list(parts: &[String]) -> String {
    match parts {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => parts.concat(),
    }
}
