//! The fate of a datagram in the network.

use std::time::Duration;

use crate::util::random::scale;

/// What the network does with a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It arrives at once and unchanged.
    Pass,
    /// It arrives, perhaps late, twice or corrupt.
    Deliver(Delivery),
    /// It is dropped.
    Drop(DropReason),
}

/// How a datagram arrives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// Latency.
    pub after: Duration,
    /// A copy arrives this long after the first one.
    pub again_after: Option<Duration>,
    /// One bit is flipped, also in the copy. Its position is a fraction of the length, in units of
    /// 2^-64.
    pub flipped: Option<u64>,
}

/// Why a datagram was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// Random loss.
    Loss,
    /// A partition separates sender and receiver.
    Partition,
    /// A one-way cut.
    Cut,
    /// A packet filter blocks it.
    Blocked,
    /// Its packet is over the MTU.
    Mtu,
    /// No process listens at the address.
    NobodyThere,
    /// The queue of a slow process or of a limited link is full.
    Overrun,
}

impl DropReason {
    /// The name of the reason in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            DropReason::Loss => "loss",
            DropReason::Partition => "partition",
            DropReason::Cut => "cut",
            DropReason::Blocked => "blocked",
            DropReason::Mtu => "mtu",
            DropReason::NobodyThere => "nobody_there",
            DropReason::Overrun => "overrun",
        }
    }
}

impl Fate {
    /// It arrives once, late and unchanged.
    pub fn after(delay: Duration) -> Fate {
        Fate::Deliver(Delivery { after: delay, ..Delivery::default() })
    }

    /// Adds the fate at a later hop, which a dropped packet does not reach.
    pub(crate) fn and_then(self, next: impl FnOnce() -> Fate) -> Fate {
        if matches!(self, Fate::Drop(_)) { self } else { self.and(next()) }
    }

    /// Combines two fates. The first drop wins, delays add up, and a copy or a flipped bit in
    /// either one stays.
    pub fn and(self, other: Fate) -> Fate {
        match (self, other) {
            (Fate::Drop(_), _) | (_, Fate::Pass) => self,
            (_, Fate::Drop(_)) | (Fate::Pass, _) => other,
            (Fate::Deliver(a), Fate::Deliver(b)) => Fate::Deliver(Delivery {
                after: a.after + b.after,
                again_after: a.again_after.or(b.again_after),
                flipped: a.flipped.or(b.flipped),
            }),
        }
    }
}

/// Flips one bit. `fraction` is its position as in [`Delivery::flipped`].
pub(crate) fn flip(bytes: &[u8], fraction: u64) -> Vec<u8> {
    let mut flipped = bytes.to_vec();
    let bit = scale(fraction, bytes.len() as u64 * 8) as usize;
    if let Some(byte) = flipped.get_mut(bit / 8) {
        *byte ^= 1 << (bit % 8);
    }
    flipped
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_drop_wins_over_delays_and_delays_add_up() {
        let lost = Fate::Drop(DropReason::Loss);
        let late = Fate::after(MS);
        assert_eq!(late.and(Fate::after(2 * MS)), Fate::after(3 * MS));
        assert_eq!(Fate::Pass.and(late), late);
        assert_eq!(late.and(Fate::Pass), late);
        assert_eq!(late.and(lost), lost);
        assert_eq!(lost.and(late), lost);
        assert_eq!(lost.and(Fate::Drop(DropReason::Cut)), lost);
    }

    #[test]
    fn a_datagram_may_be_late_duplicated_and_corrupt() {
        let doubled = Delivery { again_after: Some(MS), ..Delivery::default() };
        let corrupt = Delivery { flipped: Some(9), ..Delivery::default() };
        let all = Delivery { after: 2 * MS, again_after: Some(MS), flipped: Some(9) };
        let fate = Fate::Deliver(doubled).and(Fate::Deliver(corrupt));
        assert_eq!(fate.and(Fate::after(2 * MS)), Fate::Deliver(all));
    }

    #[test]
    fn a_flip_changes_any_one_bit() {
        assert_eq!(flip(&[0, 0, 0], 0), [1, 0, 0]);
        assert_eq!(flip(&[0, 0, 0], u64::MAX), [0, 0, 128]);
        assert_eq!(flip(&[0, 0, 0], u64::MAX / 2), [0, 8, 0]);
        assert!(flip(&[], 7).is_empty());
    }
}
