//! What faults do to a node, in the terms of the guarantees and limits in `docs/detection.md`.
//!
//! A fault excuses a node only while it goes beyond the conditions of the guarantee that a checker
//! judges, and a negligible fault excuses nothing. A slow process counts with the delays and drops
//! that have occurred. A check that excuses every node is skipped, with a warning.
//!
//! All thresholds are in this file. D is the detection time.
//!
//! | a node's faults are | if they | and excuse it from |
//! |---|---|---|
//! | negligible | lose at most 1 % in each direction, add at most D/100 to a round trip, duplicate packets, stall or slow down the process by at most D/100, or set an MTU or a bandwidth that suffices | nothing |
//! | mild | lose at most 10 %, and add at most D/10 | the duty to have a quorum; with loss, also readmission and reconnection |
//! | severe | lose or add more | also `survivors_agree` and `answering_is_reachable` |
//! | harmful | lose 40 % of its pings, add more than D/5, cut a link, block both protocols, or stall it for longer than a member may | also convergence, detection and `no_dead_announced`; it may be declared failed until 3 D later |
//!
//! - A cut link is no excuse for a verdict that the member's intact links rule out
//!   (`cut_links.rs`).
//! - A `slow` process counts with the longest delay and the drops that have occurred, from the
//!   moment at which they occur.
//! - A stall of more than D/10 excuses a node from convergence and detection. Together with any
//!   loss, it is harmful. A stall of more than D/100 is harmful together with loss that is not
//!   negligible.
//! - A fault of all links is not harmful by itself, unless it blocks both protocols for longer than
//!   a member may stall. Otherwise it only adds to a node's own faults, if those are not
//!   negligible.
//! - A partition, a name conflict and a change of address count as harmful, but convergence is
//!   still judged.
//! - An overloaded `bandwidth` link counts like a partition, for all nodes. It is overloaded for 40
//!   periods after it has dropped a packet, or delayed a packet by more than D/100.
//! - `swim` and `lifeguard` give no guarantees, so every fault that is not negligible is harmful.
//!
//! # What happens beyond the guarantees
//! Packet loss delays detection. Loss, and round trips of more than D/100, also shorten the stall
//! that a member survives.
//!
//! | condition | effect |
//! |---|---|
//! | all links lose 40 % or more | a slower detector is safer |
//! | a member loses 40 % of its pings or their acks | it may be declared failed; below 60 % it may also stay |
//! | a node loses more than half of its packets, or all that it sends | it may show a running member as failed for 2 D |
//! | a member's round trip jumps to more than D/5 | it may be declared failed until the timeouts have adapted |
//! | a member is behind 80 % loss, and TCP is blocked | it may be expelled, if the only node with a working link to it has been declared failed |
//! | a member or its link is overloaded, or it keeps stalling, and the network has faults too | one node may briefly show it as failed or unreachable |
//! | a link blocks both UDP and TCP, in a cluster of two or three | a node may show a running member as failed, because no witness is left |
//! | packets briefly cross a partition just as one side declares a member failed | the member's own side may briefly show it as failed |
//!
//! Just after a long stall or isolation, a node's table and the messages in its socket are out of
//! date. It may briefly show an ended process as alive, or a running member as failed. A node that
//! keeps stalling shows a failure one stall late, because a stall postpones the verification once.
//! A stall of its own also adds one period to the time in which a node reports that it is isolated.

mod severity;

use std::time::Duration;

use headcount_state::{Reason, Time};
use headcount_swim::{Config, Detector};

use crate::checkers::directed::DirectedFaults;
use crate::ground_truth::{Cause, GroundTruth, Slowdown};
use crate::network::{Bursts, PACKET_HEADER_BYTES, Tolerance};
use crate::scenario::{
    Direction, ExtraFault, Fault, FreezeFault, Protocol, Scenario, StreamTrouble,
};

pub(crate) use severity::Severity;

/// Up to this loss in each direction counts as no loss.
pub(crate) const NEGLIGIBLE_LOSS: f64 = 0.01;

/// The completeness checks hold up to this loss in each direction. With more, a link test may
/// rightly fail.
pub(crate) const MILD_LOSS: f64 = 0.1;

/// A delay or a stall is negligible up to the detection time divided by the first number, and mild
/// up to the second.
const NEGLIGIBLE_DELAY_FRACTION: u32 = 100;
const MILD_DELAY_FRACTION: u32 = 10;

/// An overloaded link does harm for this many further periods, in which congestion control limits
/// the traffic.
pub(crate) const OVERLOAD_PERIODS: u32 = 40;

/// A member that loses this share of its pings, counting both directions, may be declared failed.
const PING_LOSS_MAX: f64 = 0.4;

/// The detection time must be at least this many round trips.
const ROUND_TRIPS_MIN: u32 = 5;

/// A survivor must run for this many periods between two stalls to reach verdicts in time.
const RUNNING_PERIODS_MIN: u32 = 2;

/// The same without UDP, because each question and each answer must first open a stream.
const RUNNING_PERIODS_WITHOUT_UDP_MIN: u32 = 4;

/// The effect of one fault on a node, or of several together.
#[derive(Clone, Copy, Debug, Default)]
struct Harm {
    /// Some or all members get no answer from the node.
    is_silent: bool,
    /// The node backs off, shares its name, or does not listen at its address, although its links
    /// may work.
    is_absent: bool,
    /// The share of pings for which the ping or its ack is lost.
    ping_loss: f64,
    round_trip: Duration,
    stall: Duration,
    /// How late a slow process handles its messages and timers.
    lag: Duration,
    /// Some or all datagrams are dropped, while streams pass.
    drops_datagrams: bool,
    /// The cause is a packet filter.
    filters_datagrams: bool,
    breaks_streams: bool,
    refuses_streams: bool,
}

impl Harm {
    fn of(fault: &Fault, config: &Config) -> Harm {
        let none = Harm::default();
        let is_everywhere = fault.targets() == (&[], 0);
        let ways = |direction| if direction == Direction::Both || is_everywhere { 2 } else { 1 };
        let loss = |rate: f64, direction| Harm::lossy(rate, ways(direction));
        let delay = |by: Duration, direction| Harm { round_trip: by * ways(direction), ..none };
        match fault {
            Fault::Cut { .. } => Harm { is_silent: true, ..none },
            Fault::Namesake { .. } => Harm { is_absent: true, ..none },
            Fault::Loss(it) | Fault::Corrupt(it) => loss(it.rate, it.direction),
            Fault::Gilbert(it) => loss(
                Bursts::new(it.enter, it.leave, it.loss_good, it.loss_bad).mean(),
                it.direction,
            ),
            Fault::Delay(it) => delay(it.by, Direction::Both),
            Fault::Latency(it) => delay(it.latency.usual_max(), it.direction),
            Fault::Reorder(it) => delay(it.by, it.direction),
            Fault::Mtu(it) => Harm {
                drops_datagrams: it.bytes < config.datagram_budget + PACKET_HEADER_BYTES,
                ..none
            },
            Fault::Block(it) => Harm::filter(Some(it.protocol), false),
            Fault::Streams(it) => {
                Harm::filter(Some(Protocol::Tcp), it.how == StreamTrouble::Refuse)
            }
            Fault::Freeze(it) => Harm { stall: stall(it), ..none },
            Fault::Extra(it) => Harm::of_extra(it),
            _ => none,
        }
    }

    fn of_slowdown(Slowdown { wait, timer_delay, has_overrun }: Slowdown) -> Harm {
        let lag = wait.saturating_add(timer_delay);
        Harm { round_trip: wait, lag, drops_datagrams: has_overrun, ..Harm::default() }
    }

    /// A link with a limited rate does harm only while it is overloaded, which the ground truth
    /// records.
    fn of_extra(fault: &ExtraFault) -> Harm {
        if fault.kind.is_firewall() {
            return Harm::filter(fault.protocol, true);
        }
        let round_trip = fault.latency.map_or(Duration::ZERO, |latency| latency.usual_max());
        Harm { round_trip, ..Harm::lossy(fault.rate.unwrap_or(0.0), 1) }
    }

    fn lossy(rate: f64, ways: u32) -> Harm {
        let passing: f64 = (0..ways).map(|_| 1.0 - rate).product();
        Harm { ping_loss: 1.0 - passing, ..Harm::default() }
    }

    /// A packet filter for one protocol, or for both.
    fn filter(protocol: Option<Protocol>, rejects: bool) -> Harm {
        let breaks_streams = protocol != Some(Protocol::Udp);
        Harm {
            drops_datagrams: protocol != Some(Protocol::Tcp),
            filters_datagrams: protocol != Some(Protocol::Tcp),
            breaks_streams,
            refuses_streams: breaks_streams && rejects,
            ..Harm::default()
        }
    }

    fn and(self, other: Harm) -> Harm {
        Harm {
            is_silent: self.is_silent || other.is_silent,
            is_absent: self.is_absent || other.is_absent,
            ping_loss: 1.0 - (1.0 - self.ping_loss) * (1.0 - other.ping_loss),
            round_trip: self.round_trip.saturating_add(other.round_trip),
            stall: self.stall.saturating_add(other.stall),
            lag: self.lag.saturating_add(other.lag),
            drops_datagrams: self.drops_datagrams || other.drops_datagrams,
            filters_datagrams: self.filters_datagrams || other.filters_datagrams,
            breaks_streams: self.breaks_streams || other.breaks_streams,
            refuses_streams: self.refuses_streams || other.refuses_streams,
        }
    }
}

/// The longest time for which a freeze stops a process.
fn stall(freeze: &FreezeFault) -> Duration {
    let whole = freeze.until.saturating_sub(freeze.at);
    freeze.frozen.map_or(whole, |each| if freeze.open.is_zero() { whole + each } else { each })
}

/// A harm, and when it begins and ends.
type Lasting = (Harm, Time, Time);

/// The harms of the faults of a scenario.
#[derive(Clone, Debug)]
pub(crate) struct Harms {
    /// Only `observers` gives guarantees. With another detector, every fault that is not negligible
    /// does harm.
    has_guarantees: bool,
    /// Faults within this tolerance count as no fault of the path.
    pub(crate) negligible: Tolerance,
    /// What the completeness guarantees tolerate on a path.
    pub(crate) mild: Tolerance,
    detection_time: Duration,
    /// The longest stall that a member survives, by the fastest clock in the cluster.
    stall_max: Duration,
    /// By the number of the fault.
    of_faults: Vec<Harm>,
    /// The network's own loss and latency, and the faults of all links.
    everywhere: Vec<Lasting>,
    directed: DirectedFaults,
}

impl Harms {
    pub(crate) fn new(scenario: &Scenario) -> Harms {
        let config = scenario.engine.config();
        let faults = scenario.faults.iter().map(|fault| {
            let names_nodes = match fault {
                Fault::Cut { from, to, .. } => from.is_some() || to.is_some(),
                Fault::Extra(fault) => !fault.affects_all(),
                _ => fault.targets() != (&[], 0),
            };
            (Harm::of(fault, &config), !names_nodes)
        });
        let faults: Vec<(Harm, bool)> = faults.collect();

        let round_trip = scenario.network.latency.usual_max() * 2;
        let network = Harm { round_trip, ..Harm::lossy(scenario.network.loss, 2) };
        let mut everywhere = vec![(network, Time::ZERO, Time::MAX)];
        for ((harm, is_everywhere), fault) in faults.iter().zip(&scenario.faults) {
            let until = fault.until().map_or(Time::MAX, |until| Time::ZERO + until);
            everywhere.extend(is_everywhere.then_some((*harm, Time::ZERO + fault.at(), until)));
        }

        let drift = scenario.faults.iter().fold(0.0, |fastest: f64, fault| match fault {
            Fault::Clock(clock) => fastest.max(clock.drift),
            _ => fastest,
        });
        let tolerance = |fraction: u32, loss: f64| Tolerance {
            datagram_bytes: config.datagram_budget,
            round_trip: config.detection_time / fraction,
            loss: (loss - scenario.network.loss).max(0.0),
        };

        Harms {
            has_guarantees: config.detector == Detector::Observers,
            negligible: tolerance(NEGLIGIBLE_DELAY_FRACTION, NEGLIGIBLE_LOSS),
            mild: tolerance(MILD_DELAY_FRACTION, MILD_LOSS),
            detection_time: config.detection_time,
            stall_max: config.detection_time.saturating_sub(config.period).div_f64(1.0 + drift),
            of_faults: faults.into_iter().map(|(harm, _)| harm).collect(),
            everywhere,
            directed: DirectedFaults::new(scenario),
        }
    }

    /// Whether faults in `from..=to` allow a running member to be declared failed for this reason.
    pub(crate) fn may_fail(
        &self,
        truth: &GroundTruth,
        node: usize,
        reason: Option<Reason>,
        (from, to): (Time, Time),
    ) -> bool {
        let had_partition = || truth.had_partition(from, to);
        (self.has_guarantees && self.blackouts().any(|(begins, ends)| begins <= to && ends >= from))
            || truth.had_overloaded_link(from, to)
            || self.peaks(truth, node, from, to).iter().any(|harm| {
                harm.is_absent || self.exceeds_guarantees(harm, reason, had_partition())
            })
    }

    /// Whether faults of the node's own links or process may keep its view out of date in
    /// `from..=to`.
    pub(crate) fn is_impaired(
        &self,
        truth: &GroundTruth,
        node: usize,
        (from, to): (Time, Time),
    ) -> bool {
        self.peaks(truth, node, from, to).iter().any(|harm| {
            harm.stall.saturating_add(harm.lag) > self.mild.round_trip
                || self.exceeds_guarantees(harm, None, false)
        })
    }

    /// Whether a node may miss news in `from..=to`, because it is impaired or may be declared
    /// failed.
    pub(crate) fn may_miss_news(
        &self,
        truth: &GroundTruth,
        node: usize,
        span: (Time, Time),
    ) -> bool {
        self.is_impaired(truth, node, span) || self.may_fail(truth, node, None, span)
    }

    /// Whether the fault with this number only disturbs links or processes, and so far too little
    /// to matter.
    pub(crate) fn is_negligible_fault(
        &self,
        scenario: &Scenario,
        truth: &GroundTruth,
        number: usize,
    ) -> bool {
        let is_negligible = self.of_faults.get(number).is_some_and(|it| self.is_negligible(it));
        match scenario.faults.get(number) {
            Some(Fault::Extra(fault)) => {
                (fault.kind.is_directed() && is_negligible)
                    || (fault.kbit_per_s.is_some()
                        && !truth.had_overloaded_link(Time::ZERO, Time::MAX))
            }
            Some(Fault::Slow(_)) => truth
                .troubled_by(number)
                .into_iter()
                .all(|node| self.is_negligible(&Harm::of_slowdown(truth.slowdown(number, node)))),
            Some(Fault::Freeze(it)) => is_negligible && it.drain <= self.negligible.round_trip,
            Some(Fault::Partition(_)) | None => false,
            Some(fault) => is_negligible && fault.affects_messages(),
        }
    }

    /// Whether a node had faults in `from..=to`, and they were negligible even together.
    pub(crate) fn has_negligible_faults(
        &self,
        truth: &GroundTruth,
        node: usize,
        (from, to): (Time, Time),
    ) -> bool {
        truth.troubled(node, from, to)
            && self.peaks(truth, node, from, to).iter().all(|harm| self.is_negligible(harm))
    }

    /// Whether nothing but cut links has troubled a node in `from..=to`. Round trips may be mildly
    /// longer.
    pub(crate) fn has_only_cuts(
        &self,
        truth: &GroundTruth,
        node: usize,
        (from, to): (Time, Time),
    ) -> bool {
        let is_sound = |harm: &Harm| {
            let rest = Harm { is_silent: false, round_trip: Duration::ZERO, ..*harm };
            !harm.is_absent && harm.round_trip <= self.mild.round_trip && self.is_negligible(&rest)
        };
        self.has_guarantees
            && !truth.had_partition(from, to)
            && !truth.had_overloaded_link(from, to)
            && self.peaks(truth, node, from, to).iter().all(is_sound)
    }

    /// Whether the node's links and process work as without a fault.
    fn is_negligible(&self, harm: &Harm) -> bool {
        !(harm.is_silent || harm.drops_datagrams || harm.breaks_streams)
            && harm.ping_loss <= NEGLIGIBLE_LOSS * 2.0
            && harm.round_trip.max(harm.lag).saturating_add(harm.stall)
                <= self.negligible.round_trip
    }

    fn exceeds_guarantees(&self, harm: &Harm, reason: Option<Reason>, had_partition: bool) -> bool {
        if !self.has_guarantees {
            return !self.is_negligible(harm);
        }
        let is_stalled = harm.stall > self.negligible.round_trip;
        // After a long stall, a single lost ping can decide.
        let tolerated_loss =
            if harm.stall > self.mild.round_trip { 0.0 } else { NEGLIGIBLE_LOSS * 2.0 };
        let loses_packets =
            harm.ping_loss > tolerated_loss || harm.drops_datagrams || had_partition;
        let latency = harm.round_trip.saturating_sub(self.negligible.round_trip);
        let misses_pings = is_stalled || loses_packets || !latency.is_zero();
        harm.is_silent
            || harm.ping_loss >= PING_LOSS_MAX
            || harm.round_trip > self.detection_time / ROUND_TRIPS_MIN
            || (harm.drops_datagrams && harm.breaks_streams)
            || (is_stalled && (loses_packets || harm.stall + latency > self.stall_max))
            || (reason == Some(Reason::Refused) && harm.refuses_streams && misses_pings)
    }

    /// Whether a node lost more than half of its pings in `from..=to`.
    pub(crate) fn is_lossy(
        &self,
        truth: &GroundTruth,
        node: usize,
        (from, to): (Time, Time),
    ) -> bool {
        self.has_guarantees
            && self.peaks(truth, node, from, to).iter().any(|harm| harm.ping_loss > 0.5)
    }

    /// The spans in which neither protocol passes anywhere, for longer than a member may be silent.
    pub(crate) fn blackouts(&self) -> impl Iterator<Item = (Time, Time)> {
        let filters = self.everywhere.iter().filter(|it| it.0.filters_datagrams);
        let overlaps = filters.flat_map(|udp| {
            let breaks = self.everywhere.iter().filter(|it| it.0.breaks_streams);
            breaks.map(|tcp| (udp.1.max(tcp.1), udp.2.min(tcp.2)))
        });
        overlaps.filter(|(begins, ends)| ends.since(*begins) > self.stall_max)
    }

    /// The combined harms of a node at the moments in `from..=to` at which a fault begins. Faults
    /// of all links count only together with faults of the node itself that are not negligible.
    fn peaks(&self, truth: &GroundTruth, node: usize, from: Time, to: Time) -> Vec<Harm> {
        self.directed
            .links_of(node)
            .flat_map(|applies| self.peaks_of_link(truth, node, (from, to), applies))
            .collect()
    }

    fn peaks_of_link(
        &self,
        truth: &GroundTruth,
        node: usize,
        (from, to): (Time, Time),
        applies: impl Fn(Cause) -> bool,
    ) -> Vec<Harm> {
        // A back-off, a change of address or a proxy that is down has no fault number.
        let absent = Harm { is_absent: true, ..Harm::default() };
        let harm_of = |cause: Cause| {
            let Some(fault) = cause.fault() else { return absent };
            let harm = self.of_faults.get(fault);
            harm.map_or(absent, |harm| harm.and(Harm::of_slowdown(truth.slowdown(fault, node))))
        };
        let own = truth.troubles(node, from, to).filter(|(cause, ..)| applies(*cause));
        let own: Vec<Lasting> = own.map(|(cause, from, to)| (harm_of(cause), from, to)).collect();
        let combined = |harms: &[Lasting], at: Time| {
            let in_force = harms.iter().filter(|(_, begins, ends)| (*begins..=*ends).contains(&at));
            in_force.map(|it| it.0).fold(Harm::default(), Harm::and)
        };
        let moments = own.iter().chain(&self.everywhere).map(|(_, begins, _)| from.max(*begins));
        let peak = |at: Time| match combined(&own, at) {
            harm if self.is_negligible(&harm) => harm,
            harm => harm.and(combined(&self.everywhere, at)),
        };
        moments.filter(|at| *at <= to).map(peak).collect()
    }
}

/// Whether the completeness guarantees hold for a survivor with this fault of its process, which
/// has caused `slowdown`.
pub(crate) fn is_brief_stall(fault: &Fault, slowdown: Slowdown, config: &Config) -> bool {
    match fault {
        Fault::Freeze(freeze) => {
            let running_min = stall(freeze).max(config.period * RUNNING_PERIODS_MIN);
            stall(freeze) + config.period <= config.detection_time
                && (freeze.frozen.is_none() || freeze.open >= running_min)
        }
        Fault::Slow(_) => {
            Harm::of_slowdown(slowdown).lag <= config.detection_time / MILD_DELAY_FRACTION
        }
        _ => false,
    }
}

/// Whether a survivor with this fault runs too briefly between its stalls to reach a verdict over
/// TCP.
pub(crate) fn needs_udp(fault: &Fault, config: &Config) -> bool {
    let running_min = config.period * RUNNING_PERIODS_WITHOUT_UDP_MIN;
    matches!(fault, Fault::Freeze(it) if it.frozen.is_some() && it.open < running_min)
}

/// The harms of a scenario whose fault 0 is a negligible delay, and whose fault 1 is a heavy loss.
#[cfg(test)]
pub(crate) fn fixture() -> Harms {
    let faults = "{ kind = 'delay', at = '1s', by = '1ms', random = 1 }, { kind = 'loss', at = '1s', rate = 0.9, random = 1 }";
    let text = format!("name = 'x'\nnodes = 4\nduration = '99s'\nfaults = [{faults}]");
    Harms::new(&Scenario::from_toml(&text).unwrap())
}
