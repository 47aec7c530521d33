//! What faults do to a node, in the terms of the guarantees and limits in `docs/detection.md`.
//!
//! A checker excuses a case only through [`Harms`]. Each excuse here corresponds to a sentence of that page.

use std::time::Duration;

use headcount_state::{Reason, Time};

use crate::ground_truth::GroundTruth;
use crate::network::Bursts;
use crate::scenario::{
    Direction, ExtraFault, ExtraFaultKind, Fault, FreezeFault, Protocol, Scenario, SlowFault,
    StreamTrouble,
};

/// A member that loses this share of its pings, counting both directions, may be declared failed.
const PING_LOSS_MAX: f64 = 0.4;

/// The detection time must be at least this many round trips.
const ROUND_TRIPS_MIN: u32 = 5;

/// A survivor must run for this many periods between two stalls to reach verdicts in time.
const RUNNING_PERIODS_MIN: u32 = 2;

/// The effect of one fault on a node, or of several together.
#[derive(Clone, Copy, Debug, Default)]
struct Harm {
    /// Some or all members get no answer from the node.
    is_silent: bool,
    /// The share of pings for which the ping or its ack is lost.
    ping_loss: f64,
    round_trip: Duration,
    stall: Duration,
    /// Some or all datagrams are dropped, while streams pass.
    drops_datagrams: bool,
    /// The cause is a packet filter.
    filters_datagrams: bool,
    breaks_streams: bool,
    refuses_streams: bool,
}

impl Harm {
    fn of(fault: &Fault) -> Harm {
        let none = Harm::default();
        let is_everywhere = fault.targets() == (&[], 0);
        let ways = |direction| if direction == Direction::Both || is_everywhere { 2 } else { 1 };
        let loss = |rate: f64, direction| Harm::lossy(rate, ways(direction));
        let delay = |by: Duration, direction| Harm { round_trip: by * ways(direction), ..none };
        match fault {
            Fault::Cut { .. } | Fault::Namesake { .. } => Harm { is_silent: true, ..none },
            Fault::Loss(it) | Fault::Corrupt(it) => loss(it.rate, it.direction),
            Fault::Gilbert(it) => loss(
                Bursts::new(it.enter, it.leave, it.loss_good, it.loss_bad).mean(),
                it.direction,
            ),
            Fault::Delay(it) => delay(it.by, Direction::Both),
            Fault::Latency(it) => delay(it.latency.usual_max(), it.direction),
            Fault::Reorder(it) => delay(it.by, it.direction),
            Fault::Mtu(_) => Harm { drops_datagrams: true, ..none },
            Fault::Block(it) => Harm::filter(Some(it.protocol), false),
            Fault::Streams(it) => {
                Harm::filter(Some(Protocol::Tcp), it.how == StreamTrouble::Refuse)
            }
            Fault::Freeze(it) => Harm { stall: stall(it), ..none },
            // A full queue drops datagrams.
            Fault::Slow(it) => Harm { round_trip: queue_time(it), drops_datagrams: true, ..none },
            _ => none,
        }
    }

    fn of_extra(fault: &ExtraFault) -> Harm {
        match fault.kind {
            // A full queue may drop any ping.
            ExtraFaultKind::Bandwidth => Harm { is_silent: true, ..Harm::default() },
            kind if kind.is_firewall() => Harm::filter(fault.protocol, true),
            _ => Harm::default(),
        }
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
            ping_loss: 1.0 - (1.0 - self.ping_loss) * (1.0 - other.ping_loss),
            round_trip: self.round_trip.saturating_add(other.round_trip),
            stall: self.stall.saturating_add(other.stall),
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

/// How long a slow process needs for a full queue.
fn queue_time(slow: &SlowFault) -> Duration {
    slow.per_message.saturating_mul(slow.buffer.try_into().unwrap_or(u32::MAX)).div_f64(slow.cpu)
}

/// A harm, and when it begins and ends.
type Lasting = (Harm, Time, Time);

/// The harms of the faults of a scenario.
#[derive(Debug)]
pub(crate) struct Harms {
    detection_time: Duration,
    /// The longest stall that a member survives, by the fastest clock in the cluster.
    stall_max: Duration,
    /// By the number of the fault.
    of_faults: Vec<Harm>,
    /// The network's own loss and latency, and the faults of all links.
    everywhere: Vec<Lasting>,
}

impl Harms {
    pub(crate) fn new(scenario: &Scenario) -> Harms {
        let config = scenario.engine.config();
        let faults = scenario.faults.iter().map(|fault| {
            let names_nodes = match fault {
                Fault::Cut { from, to, .. } => from.is_some() || to.is_some(),
                _ => fault.targets() != (&[], 0),
            };
            (Harm::of(fault), !names_nodes)
        });
        let extra = scenario.extra_faults.iter().map(|it| (Harm::of_extra(it), it.affects_all()));
        let faults: Vec<(Harm, bool)> = faults.chain(extra).collect();
        let round_trip = scenario.network.latency.usual_max() * 2;
        let network = Harm { round_trip, ..Harm::lossy(scenario.network.loss, 2) };
        let mut everywhere = vec![(network, Time::ZERO, Time::MAX)];
        for ((harm, is_everywhere), (at, until)) in faults.iter().zip(scenario.fault_times()) {
            let until = until.map_or(Time::MAX, |until| Time::ZERO + until);
            everywhere.extend(is_everywhere.then_some((*harm, Time::ZERO + at, until)));
        }
        let drift = scenario.faults.iter().fold(0.0, |fastest: f64, fault| match fault {
            Fault::Clock(clock) => fastest.max(clock.drift),
            _ => fastest,
        });
        Harms {
            detection_time: config.detection_time,
            stall_max: config.detection_time.saturating_sub(config.period).div_f64(1.0 + drift),
            of_faults: faults.into_iter().map(|(harm, _)| harm).collect(),
            everywhere,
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
        if self.has_blackout(from, to) {
            return true;
        }
        self.peaks(truth, node, from, to).into_iter().any(|harm| {
            let is_stalled = !harm.stall.is_zero();
            let loses_packets =
                harm.ping_loss > 0.0 || harm.drops_datagrams || truth.had_partition(from, to);
            // The detector allows for a round trip of a hundredth of the detection time.
            let latency = harm.round_trip.saturating_sub(self.detection_time / 100);
            let misses_pings = is_stalled || loses_packets || !latency.is_zero();
            harm.is_silent
                || harm.ping_loss >= PING_LOSS_MAX
                || harm.round_trip > self.detection_time / ROUND_TRIPS_MIN
                || (harm.drops_datagrams && harm.breaks_streams)
                || (is_stalled && (loses_packets || harm.stall + latency > self.stall_max))
                || (reason == Some(Reason::Refused) && harm.refuses_streams && misses_pings)
        })
    }

    /// Whether a node lost more than half of its pings in `from..=to`.
    pub(crate) fn is_lossy(
        &self,
        truth: &GroundTruth,
        node: usize,
        (from, to): (Time, Time),
    ) -> bool {
        self.peaks(truth, node, from, to).iter().any(|harm| harm.ping_loss > 0.5)
    }

    /// Whether neither protocol passes anywhere, for longer than a member may be silent.
    fn has_blackout(&self, from: Time, to: Time) -> bool {
        let mut filters = self.everywhere.iter().filter(|it| it.0.filters_datagrams);
        filters.any(|udp| {
            self.everywhere.iter().filter(|it| it.0.breaks_streams).any(|tcp| {
                let (begins, ends) = (udp.1.max(tcp.1), udp.2.min(tcp.2));
                begins <= to && ends >= from && ends.since(begins) > self.stall_max
            })
        })
    }

    /// The combined harms of a node at the moments in `from..=to` at which a fault begins. Faults of all links count only
    /// together with a fault of the node itself.
    fn peaks(&self, truth: &GroundTruth, node: usize, from: Time, to: Time) -> Vec<Harm> {
        // A back-off, a change of address or a proxy that is down has no fault number.
        let silent = Harm { is_silent: true, ..Harm::default() };
        let harm_of = |key: u64| usize::try_from(key).ok().and_then(|it| self.of_faults.get(it));
        let own = truth.troubles(node, from, to);
        let own: Vec<Lasting> =
            own.map(|(key, from, to)| (*harm_of(key).unwrap_or(&silent), from, to)).collect();
        let all = || own.iter().chain(&self.everywhere);
        let covers = |(_, begins, ends): &Lasting, at: Time| (*begins..=*ends).contains(&at);
        let moments = all().map(|(_, begins, _)| from.max(*begins));
        let moments = moments.filter(|at| *at <= to && own.iter().any(|it| covers(it, *at)));
        let combined = |at| all().filter(|it| covers(it, at)).map(|it| it.0).reduce(Harm::and);
        moments.filter_map(combined).collect()
    }
}

/// Whether the completeness guarantees hold for a survivor with this fault of its process.
pub(crate) fn is_brief_stall(fault: &Fault, config: &headcount_swim::Config) -> bool {
    match fault {
        Fault::Freeze(freeze) => {
            let running_min = stall(freeze).max(config.period * RUNNING_PERIODS_MIN);
            stall(freeze) + config.period <= config.detection_time
                && (freeze.frozen.is_none() || freeze.open >= running_min)
        }
        Fault::Slow(slow) => queue_time(slow) + slow.late_by <= config.detection_time / 10,
        _ => false,
    }
}
