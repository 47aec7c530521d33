//! Rules that make the network fail, and the sides of a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::network::Latency;
use crate::util::random::{derive, fraction};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rule {
    pub(crate) scope: Scope,
    pub(crate) effect: Effect,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Effect {
    /// All messages are dropped.
    Cut,
    /// Datagrams are lost with this probability.
    Loss(f64),
    Bursts(Bursts),
    /// Additional latency.
    Latency(Latency),
    /// Datagrams are delayed by up to `by`, with probability `rate`.
    Reorder {
        rate: f64,
        by: Duration,
    },
    /// Datagrams arrive twice with this probability.
    Duplicate(f64),
    /// Datagrams arrive with one bit flipped, with this probability.
    Corrupt(f64),
    /// Larger packets are dropped.
    Mtu(usize),
    /// Datagrams are dropped.
    BlockDatagrams,
    /// New streams are blocked.
    BlockStreams,
    /// Open streams carry nothing.
    StallStreams,
    /// Streams break at the next message.
    CutStreams,
    /// Streams are refused.
    RefuseStreams,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All links.
    All,
    /// Links to these nodes.
    Into(Vec<usize>),
    /// Links from these nodes.
    OutOf(Vec<usize>),
    /// Links from the first nodes to the second ones.
    Between(Vec<usize>, Vec<usize>),
    /// Links from and to these nodes.
    Around(Vec<usize>),
}

impl Scope {
    pub(crate) fn covers(&self, from: usize, to: usize) -> bool {
        match self {
            Scope::All => true,
            Scope::Into(nodes) => nodes.contains(&to),
            Scope::OutOf(nodes) => nodes.contains(&from),
            Scope::Between(senders, receivers) => {
                senders.contains(&from) && receivers.contains(&to)
            }
            Scope::Around(nodes) => nodes.contains(&from) || nodes.contains(&to),
        }
    }

    pub(crate) fn names(&self, node: usize) -> bool {
        match self {
            Scope::All => false,
            Scope::Into(nodes) | Scope::OutOf(nodes) | Scope::Around(nodes) => {
                nodes.contains(&node)
            }
            Scope::Between(senders, receivers) => {
                senders.contains(&node) || receivers.contains(&node)
            }
        }
    }

    /// The node that owns the link: the receiver for incoming messages, else the sender.
    pub(super) fn link(&self, from: usize, to: usize) -> usize {
        if matches!(self, Scope::Into(_)) { to } else { from }
    }
}

/// The loss model of Gilbert and Elliott (Bell System Technical Journal, 1960 and 1963). Each link
/// is good or bad, may change with every datagram, and loses at the rate of its state.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Bursts {
    /// Probability that a good link turns bad, per datagram.
    pub(crate) enter: f64,
    /// Probability that a bad link turns good, per datagram.
    pub(crate) leave: f64,
    pub(crate) loss_good: f64,
    pub(crate) loss_bad: f64,
    /// Nodes whose links are bad.
    bad: BTreeSet<usize>,
}

impl Bursts {
    pub(crate) fn new(enter: f64, leave: f64, loss_good: f64, loss_bad: f64) -> Bursts {
        Bursts { enter, leave, loss_good, loss_bad, bad: BTreeSet::new() }
    }

    /// A datagram passes the link of `node`. Returns its loss probability. `draw` holds the random
    /// bits of the datagram and the rule; each link derives its own number from them.
    pub(super) fn pass(&mut self, node: usize, draw: u64) -> f64 {
        let unit = fraction(derive(draw, "link", node as u64));
        if self.bad.contains(&node) {
            if unit < self.leave {
                self.bad.remove(&node);
            }
        } else if unit < self.enter {
            self.bad.insert(node);
        }
        if self.bad.contains(&node) { self.loss_bad } else { self.loss_good }
    }

    /// Mean loss in the long run.
    pub(crate) fn mean(&self) -> f64 {
        let changes = self.enter + self.leave;
        let bad = if changes > 0.0 { self.enter / changes } else { 0.0 };
        self.loss_good + bad * (self.loss_bad - self.loss_good)
    }
}

/// The side of each node in a partition. Nodes that join later are on the last side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sides {
    of: BTreeMap<usize, usize>,
    rest: usize,
}

impl Sides {
    /// One side per list, and one more for all other nodes.
    pub(crate) fn new(sides: &[Vec<usize>]) -> Sides {
        let numbered = sides.iter().enumerate();
        let of = numbered.flat_map(|(side, nodes)| nodes.iter().map(move |n| (*n, side))).collect();
        Sides { of, rest: sides.len() }
    }

    pub(crate) fn of(&self, node: usize) -> usize {
        self.of.get(&node).copied().unwrap_or(self.rest)
    }

    /// Both partitions at once: two nodes share a side if neither separates them.
    pub(crate) fn and(self, other: Sides) -> Sides {
        let mut sides: BTreeMap<(usize, usize), Vec<usize>> = BTreeMap::new();
        for node in self.of.keys().chain(other.of.keys()).copied() {
            sides.entry((self.of(node), other.of(node))).or_default().push(node);
        }
        Sides::new(&Vec::from_iter(sides.into_values()))
    }

    pub(crate) fn separate(&self, a: usize, b: usize) -> bool {
        self.of(a) != self.of(b)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::random::Random;

    #[test]
    fn a_scope_covers_its_direction_and_names_its_nodes() {
        for (scope, in_, out, aside, named) in [
            (Scope::All, true, true, true, false),
            (Scope::Into(vec![1]), true, false, false, true),
            (Scope::OutOf(vec![1]), false, true, false, true),
            (Scope::Around(vec![1]), true, true, false, true),
            (Scope::Between(vec![0], vec![1]), true, false, false, true),
        ] {
            let covers = (scope.covers(0, 1), scope.covers(1, 0), scope.covers(2, 3));
            assert_eq!((covers, scope.names(1)), ((in_, out, aside), named), "{scope:?}");
        }
    }

    #[test]
    fn bursts_have_the_expected_length_and_loss() {
        let mut bursts = Bursts::new(0.02, 0.1, 0.0, 1.0);
        let mut random = Random::new(3, "test");
        let rates: Vec<f64> = (0..60_000).map(|_| bursts.pass(0, random.bits())).collect();
        let lost = rates.iter().sum::<f64>() / rates.len() as f64;
        assert!((0.15..0.185).contains(&lost), "bad a sixth of the time: {lost}");
        let begun = rates.windows(2).filter(|pair| pair[0] < pair[1]).count();
        let length = rates.iter().sum::<f64>() / begun as f64;
        assert!((9.0..11.0).contains(&length), "ten datagrams a burst: {length}");
        assert!((bursts.mean() - 1.0 / 6.0).abs() < 1e-9);
    }

    #[test]
    fn links_turn_bad_independently() {
        let mut bursts = Bursts::new(0.5, 0.5, 0.0, 1.0);
        let mut random = Random::new(3, "test");
        let mut alike = 0;
        for _ in 0..1_000 {
            let draw = random.bits();
            alike += i32::from(bursts.pass(0, draw) == bursts.pass(1, draw));
        }
        assert!((400..600).contains(&alike), "{alike}");
    }
}
