//! The network between the nodes. It decides the [`Fate`] of every datagram.
//!
//! Every rule (loss, cut, latency, ...) yields a fate, and all of them are combined: a drop wins,
//! delays add up. All random numbers are drawn for every datagram, whichever rules are in force. So
//! removing a fault from a scenario changes nothing for datagrams that it did not affect.
//!
//! A stream opens in one round trip, or times out after ten periods (at least 5 s). Packet loss
//! delays a stream by retransmission timeouts, which start at 200 ms and double. A process that
//! dies resets its streams.
//!
//! A `bandwidth` link counts packet headers and TCP's acknowledgements, and a long transfer keeps
//! its queue half full. Fragmentation is not modelled.

mod bottlenecks;
mod fate;
mod firewalls;
mod latency;
mod path;
mod rule;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::checkers::harm::NEGLIGIBLE_LOSS;
use crate::checkers::link_history::LinkState;
use crate::util::random::{Random, derive, fraction};

use bottlenecks::Bottlenecks;
pub(crate) use fate::flip;
pub use fate::{Delivery, DropReason, Fate};
pub(crate) use firewalls::{Firewall, Firewalls};
pub use latency::Latency;
pub(crate) use path::{Path, Tolerance};
pub(crate) use rule::{Bursts, Effect, Rule, Scope, Sides};

/// Length prefix of a frame.
pub(crate) const PREFIX_BYTES: usize = 4;

/// First retransmission timeout of a segment. It doubles.
pub(crate) const FIRST_RETRY: Duration = Duration::from_millis(200);

/// IPv4 and UDP headers of a datagram.
pub(crate) const PACKET_HEADER_BYTES: usize = 20 + 8;

#[derive(Debug)]
pub(crate) struct Network {
    latency: Latency,
    loss: f64,
    sides: Option<Sides>,
    /// The partitions that make up `sides`, by their faults. A partition from Rust has no fault.
    partitions: BTreeMap<Option<usize>, Sides>,
    rules: BTreeMap<RuleKey, Rule>,
    /// Firewalls act on packets that the rules have let through.
    pub(crate) firewalls: Firewalls,
    /// Packets that the rules have let through wait in these queues.
    pub(crate) bottlenecks: Bottlenecks,
    /// Number of datagrams and segments that each fault affected.
    affected: BTreeMap<usize, u64>,
    random: Random,
}

/// The number of a fault, and of the rule within it.
pub(crate) type RuleKey = (usize, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentKind {
    /// Opens the stream.
    Opening,
    /// Accepts or refuses it.
    Answer,
    /// Everything later.
    Body,
}

/// Random numbers of one datagram or segment.
struct Draws {
    latency: Duration,
    loss: f64,
    bursts: u64,
    corrupt: f64,
    bit: u64,
    duplicate: f64,
    copy_latency: Duration,
}

impl Draws {
    /// Derives random bits for one use by one rule, without a further draw.
    fn of(&self, label: &str, key: RuleKey) -> u64 {
        derive(derive(self.bursts, label, key.0 as u64), label, key.1)
    }

    fn extra(&self, latency: Latency, key: RuleKey) -> Duration {
        latency.sample(self.of("latency", key), self.of("latency again", key))
    }
}

/// One random number for several independent causes, each with its own rate. At most one of them
/// takes effect.
struct SharedDraw {
    draws: f64,
    /// Probability that none of the causes so far takes effect.
    none_so_far: f64,
}

impl SharedDraw {
    fn new(draws: f64) -> SharedDraw {
        SharedDraw { draws, none_so_far: 1.0 }
    }

    /// Adds a cause. Returns whether it is the one that takes effect.
    fn add(&mut self, rate: f64) -> bool {
        let before = self.takes_effect();
        self.none_so_far *= 1.0 - rate;
        self.takes_effect() && !before
    }

    fn takes_effect(&self) -> bool {
        self.draws < 1.0 - self.none_so_far
    }
}

impl Network {
    pub(crate) fn new(latency: Latency, loss: f64, seed: u64) -> Network {
        Network {
            latency,
            loss,
            sides: None,
            partitions: BTreeMap::new(),
            rules: BTreeMap::new(),
            firewalls: Firewalls::default(),
            bottlenecks: Bottlenecks::default(),
            affected: BTreeMap::new(),
            random: Random::new(seed, "network"),
        }
    }

    /// Begins or ends the partition of a fault, and ends that of a caller. Without a fault, it
    /// replaces or ends all.
    pub(crate) fn set_sides(&mut self, sides: Option<Sides>, fault: Option<usize>) {
        self.partitions.retain(|other, _| fault.is_some() && other.is_some() && *other != fault);
        self.partitions.extend(sides.map(|sides| (fault, sides)));
        self.sides = self.partitions.values().cloned().reduce(Sides::and);
    }

    pub(crate) fn sides(&self) -> Option<&Sides> {
        self.sides.as_ref()
    }

    pub(crate) fn add(&mut self, key: RuleKey, rule: Rule) {
        self.rules.insert(key, rule);
    }

    pub(crate) fn remove(&mut self, fault: usize) {
        self.rules.retain(|key, _| key.0 != fault);
    }

    /// Number of datagrams and segments that a fault affected.
    pub(crate) fn affected_by(&self, fault: usize) -> u64 {
        self.affected.get(&fault).copied().unwrap_or_default()
            + self.firewalls.rejected_by(fault)
            + self.bottlenecks.offered_to(fault).messages
    }

    pub(crate) fn datagram_fate(&mut self, from: usize, to: usize, bytes: usize) -> Fate {
        let draws = self.draw();
        let mut fate = self.partition_fate(from, to);
        let (mut loss, mut corrupt) = (SharedDraw::new(draws.loss), SharedDraw::new(draws.corrupt));
        let mut duplicate = SharedDraw::new(draws.duplicate);
        let packet = bytes + PACKET_HEADER_BYTES;

        for (key, rule) in self.rules.iter_mut().filter(|(_, rule)| rule.scope.covers(from, to)) {
            let link = rule.scope.link(from, to);
            let own = match &mut rule.effect {
                Effect::Loss(rate) => effective(loss.add(*rate)),
                Effect::Bursts(bursts) => {
                    let draws = derive(draws.bursts, "rule", 2 * key.0 as u64 + key.1);
                    effective(loss.add(bursts.pass(link, draws)))
                }
                Effect::Corrupt(rate) => effective(corrupt.add(*rate)),
                Effect::Duplicate(rate) => effective(duplicate.add(*rate)),
                Effect::Cut => Some(Fate::Drop(DropReason::Cut)),
                Effect::BlockDatagrams => Some(Fate::Drop(DropReason::Blocked)),
                Effect::Mtu(most) => (packet > *most).then_some(Fate::Drop(DropReason::Mtu)),
                Effect::Latency(latency) => Some(Fate::after(draws.extra(*latency, *key))),
                Effect::Reorder { rate, by } => {
                    let held = Latency::Uniform { from: MICROSECOND, to: *by };
                    let chosen = fraction(draws.of("reorder", *key)) < *rate;
                    chosen.then(|| Fate::after(draws.extra(held, *key)))
                }
                Effect::BlockStreams
                | Effect::StallStreams
                | Effect::CutStreams
                | Effect::RefuseStreams => None,
            };
            if let Some(own) = own {
                fate = fate.and(own);
                *self.affected.entry(key.0).or_default() += 1;
            }
        }

        loss.add(self.loss);
        if loss.takes_effect() {
            fate = fate.and(Fate::Drop(DropReason::Loss));
        }
        fate.and(Fate::Deliver(Delivery {
            after: draws.latency,
            again_after: duplicate.takes_effect().then_some(draws.copy_latency),
            flipped: corrupt.takes_effect().then_some(draws.bit),
        }))
    }

    /// Decides the fate of a stream segment. Loss never drops it, but each time costs a
    /// retransmission timeout, which doubles from `first_timeout`.
    pub(crate) fn segment_fate(
        &mut self,
        from: usize,
        to: usize,
        kind: SegmentKind,
        first_timeout: Duration,
    ) -> Fate {
        let draws = self.draw();
        let mut fate = self.partition_fate(from, to);
        let mut loss = SharedDraw::new(draws.loss);

        for (key, rule) in self.rules.iter().filter(|(_, rule)| rule.scope.covers(from, to)) {
            let own = match (&rule.effect, kind) {
                // A corrupt segment fails its checksum, so it counts as lost. Bursts count with
                // their mean, since most are over at the retransmission.
                (Effect::Loss(rate) | Effect::Corrupt(rate), _) => effective(loss.add(*rate)),
                (Effect::Bursts(bursts), _) => effective(loss.add(bursts.mean())),
                (Effect::Cut, _) => Some(Fate::Drop(DropReason::Cut)),
                (Effect::BlockStreams, SegmentKind::Opening)
                | (Effect::StallStreams, SegmentKind::Body) => {
                    Some(Fate::Drop(DropReason::Blocked))
                }
                (Effect::Latency(latency), _) => Some(Fate::after(draws.extra(*latency, *key))),
                _ => None,
            };
            if let Some(own) = own {
                fate = fate.and(own);
                *self.affected.entry(key.0).or_default() += 1;
            }
        }

        loss.add(self.loss);
        let rate = 1.0 - loss.none_so_far;
        let mut waited = Duration::ZERO;
        let mut timeout = first_timeout;
        let mut all_lost = rate;
        while draws.loss < all_lost && waited < RETRANSMIT_MOST {
            waited += timeout;
            timeout *= 2;
            all_lost *= rate;
        }
        fate.and(Fate::after(draws.latency + waited))
    }

    /// Whether the network refuses a connection between two nodes.
    pub(crate) fn refuses_stream(&mut self, from: usize, to: usize) -> bool {
        self.has_stream_fault(from, to, &Effect::RefuseStreams)
    }

    /// Whether a stream breaks when one node sends to another on it.
    pub(crate) fn breaks_stream(&mut self, from: usize, to: usize) -> bool {
        self.has_stream_fault(from, to, &Effect::CutStreams)
    }

    fn has_stream_fault(&mut self, from: usize, to: usize, effect: &Effect) -> bool {
        let covers = |rule: &Rule| rule.effect == *effect && rule.scope.covers(from, to);
        let by = self.rules.iter().find(|(_, rule)| covers(rule)).map(|(key, _)| key.0);
        if let Some(fault) = by {
            *self.affected.entry(fault).or_default() += 1;
        }
        by.is_some()
    }

    /// The state of a link for datagrams. Streams may pass where datagrams are blocked.
    pub(crate) fn link(&self, from: usize, to: usize, tolerance: Tolerance) -> LinkState {
        let cuts = |rule: &Rule| rule.effect == Effect::Cut && rule.scope.covers(from, to);
        if self.sides.as_ref().is_some_and(|sides| sides.separate(from, to))
            || self.rules.values().any(cuts)
        {
            LinkState::Cut
        } else if self.loss > NEGLIGIBLE_LOSS {
            LinkState::Poor
        } else {
            self.path(from, to, tolerance).udp.min(LinkState::Poor)
        }
    }

    pub(crate) fn singles_out(&self, node: usize) -> bool {
        self.rules.values().any(|rule| rule.scope.names(node)) || self.firewalls.singles_out(node)
    }

    fn draw(&mut self) -> Draws {
        Draws {
            latency: self.latency.sample(self.random.bits(), self.random.bits()),
            loss: self.random.unit(),
            bursts: self.random.bits(),
            corrupt: self.random.unit(),
            bit: self.random.bits(),
            duplicate: self.random.unit(),
            copy_latency: self.latency.sample(self.random.bits(), self.random.bits()),
        }
    }

    /// The fate by the partition alone.
    fn partition_fate(&mut self, from: usize, to: usize) -> Fate {
        if !self.sides.as_ref().is_some_and(|sides| sides.separate(from, to)) {
            return Fate::Pass;
        }
        let separating = self.partitions.iter().filter(|(_, sides)| sides.separate(from, to));
        for fault in separating.filter_map(|(fault, _)| *fault) {
            *self.affected.entry(fault).or_default() += 1;
        }
        Fate::Drop(DropReason::Partition)
    }
}

/// Marks a rule as effective. Its effect is combined with others of its kind.
fn effective(is_effective: bool) -> Option<Fate> {
    is_effective.then_some(Fate::Pass)
}

/// Shortest delay of a reordered datagram.
const MICROSECOND: Duration = Duration::from_micros(1);

/// Longest total of retransmission timeouts. By then the deadline has ended the stream.
const RETRANSMIT_MOST: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Datagram size where it does not matter.
    const SIZE: usize = 100;

    fn rule(scope: Scope, effect: Effect) -> Rule {
        Rule { scope, effect }
    }

    fn network(loss: f64) -> Network {
        Network::new(Latency::Constant(MS), loss, 7)
    }

    #[test]
    fn a_partition_separates_any_number_of_sides_until_it_heals() {
        let mut network = network(0.0);
        network.set_sides(Some(Sides::new(&[vec![0, 1], vec![2]])), Some(4));
        let passes = |network: &mut Network, a, b| {
            network.datagram_fate(a, b, SIZE) == Fate::after(MS)
                && network.datagram_fate(b, a, SIZE) != Fate::Pass
        };
        assert!(passes(&mut network, 0, 1));
        assert!(passes(&mut network, 3, 99));
        for (a, b) in [(0, 2), (2, 3), (3, 1)] {
            assert_eq!(network.datagram_fate(a, b, SIZE), Fate::Drop(DropReason::Partition));
        }
        network.set_sides(None, None);
        assert!(passes(&mut network, 0, 2));
        assert_eq!(network.affected_by(4), 3);
        network.set_sides(Some(Sides::new(&[vec![0]])), None);
        network.set_sides(None, Some(4));
        assert!(
            passes(&mut network, 0, 2),
            "a fault also ends the partition that a caller has set"
        );
    }

    #[test]
    fn a_cut_drops_one_direction_only() {
        let mut network = network(0.0);
        network.add((1, 0), rule(Scope::Into(vec![4]), Effect::Cut));
        assert_eq!(network.datagram_fate(0, 4, SIZE), Fate::Drop(DropReason::Cut));
        assert_eq!(network.datagram_fate(4, 0, SIZE), Fate::after(MS));
        assert!(network.singles_out(4) && !network.singles_out(0));
        network.remove(1);
        assert!(!network.singles_out(4));
        assert_eq!(network.datagram_fate(0, 4, SIZE), Fate::after(MS));
    }

    #[test]
    fn delays_of_several_rules_add_to_the_latency() {
        let mut network = network(0.0);
        network
            .add((1, 0), rule(Scope::Around(vec![0]), Effect::Latency(Latency::Constant(5 * MS))));
        network
            .add((2, 0), rule(Scope::Around(vec![1]), Effect::Latency(Latency::Constant(7 * MS))));
        assert_eq!(network.datagram_fate(0, 1, SIZE), Fate::after(13 * MS));
        assert_eq!(network.datagram_fate(2, 0, SIZE), Fate::after(6 * MS));
    }

    #[test]
    fn losses_combine_and_come_at_their_rate() {
        let mut network = network(0.2);
        network.add((1, 0), rule(Scope::OutOf(vec![0]), Effect::Loss(0.5)));
        let mut lost =
            |from| (0..20_000).filter(|_| network.datagram_fate(from, 1, SIZE) == DROPPED).count();
        let (faulty, healthy) = (lost(0), lost(2));
        assert!((11_700..12_300).contains(&faulty), "60 %: {faulty}");
        assert!((3_800..4_200).contains(&healthy), "20 %: {healthy}");
    }
    const DROPPED: Fate = Fate::Drop(DropReason::Loss);

    #[test]
    fn a_fault_does_not_change_the_fate_of_unaffected_datagrams() {
        let jitter = Latency::Uniform { from: MS, to: 9 * MS };
        let fates = |effect: Option<Effect>| {
            let mut network = Network::new(jitter, 0.3, 5);
            let everywhere = |effect| rule(Scope::All, effect);
            network.add((8, 0), everywhere(Effect::Duplicate(0.2)));
            network.add((9, 0), everywhere(Effect::Corrupt(0.2)));
            network.add((10, 0), everywhere(Effect::Bursts(Bursts::new(0.2, 0.2, 0.0, 1.0))));
            let only = |effect| rule(Scope::OutOf(vec![3]), effect);
            effect.into_iter().for_each(|effect| network.add((1, 0), only(effect)));
            let datagram_fate = |i: usize| (i % 5, network.datagram_fate(i % 5, 6, SIZE));
            (0..500).map(datagram_fate).collect::<Vec<_>>()
        };
        let calm = fates(None);
        for effect in [
            Effect::Cut,
            Effect::Loss(0.5),
            Effect::Bursts(Bursts::new(0.2, 0.2, 0.0, 1.0)),
            Effect::Latency(Latency::Constant(MS)),
            Effect::Reorder { rate: 0.5, by: MS },
            Effect::Duplicate(0.5),
            Effect::Corrupt(0.5),
            Effect::Mtu(SIZE),
            Effect::BlockDatagrams,
        ] {
            let changed = fates(Some(effect.clone()));
            let mut pairs = calm.iter().zip(&changed);
            assert!(pairs.all(|(before, after)| before.0 == 3 || before == after), "{effect:?}");
            assert_ne!(calm, changed, "{effect:?}");
        }
    }

    #[test]
    fn copies_come_later_and_corruption_flips_bits_at_their_rates() {
        let mut network = network(0.0);
        network.add((1, 0), rule(Scope::Into(vec![1]), Effect::Duplicate(0.3)));
        network.add((2, 0), rule(Scope::OutOf(vec![0]), Effect::Corrupt(0.1)));
        let (mut doubled, mut flipped) = (0, 0);
        for _ in 0..10_000 {
            let Fate::Deliver(delivery) = network.datagram_fate(0, 1, SIZE) else {
                panic!("dropped")
            };
            assert!(delivery.again_after.is_none_or(|after| after == MS));
            doubled += i32::from(delivery.again_after.is_some());
            flipped += i32::from(delivery.flipped.is_some());
        }
        assert!((2_850..3_150).contains(&doubled), "{doubled}");
        assert!((900..1_100).contains(&flipped), "{flipped}");
        assert_eq!(network.datagram_fate(1, 0, SIZE), Fate::after(MS));
    }

    #[test]
    fn packets_over_the_mtu_are_dropped() {
        let mut network = network(0.0);
        network.add((1, 0), rule(Scope::Into(vec![1]), Effect::Mtu(576)));
        assert_eq!(network.datagram_fate(0, 1, 548), Fate::after(MS));
        assert_eq!(network.datagram_fate(0, 1, 549), Fate::Drop(DropReason::Mtu));
        assert_eq!(network.datagram_fate(1, 0, 1_400), Fate::after(MS));
    }

    #[test]
    fn a_block_affects_only_its_protocol_and_spares_open_streams() {
        let blocked = Fate::Drop(DropReason::Blocked);
        for (effect, datagram, opening) in [
            (Effect::BlockDatagrams, blocked, Fate::after(MS)),
            (Effect::BlockStreams, Fate::after(MS), blocked),
        ] {
            let mut network = network(0.0);
            network.add((1, 0), rule(Scope::Into(vec![1]), effect));
            assert_eq!(network.datagram_fate(0, 1, SIZE), datagram);
            assert_eq!(network.segment_fate(0, 1, SegmentKind::Opening, MS), opening);
            assert_eq!(network.segment_fate(0, 1, SegmentKind::Body, MS), Fate::after(MS));
            assert_eq!(network.datagram_fate(1, 0, SIZE), Fate::after(MS));
        }
    }

    #[test]
    fn loss_delays_segments_of_a_stream_and_never_drops_them() {
        let mut network = network(0.5);
        let mut late = 0;
        for _ in 0..1_000 {
            match network.segment_fate(0, 1, SegmentKind::Body, 200 * MS) {
                Fate::Deliver(on_time) if on_time.after == MS => {}
                Fate::Deliver(delayed) => {
                    assert!(delayed.after >= 201 * MS);
                    late += 1;
                }
                other => panic!("{other:?}"),
            }
        }
        assert!((450..550).contains(&late), "{late}");
    }
}
