//! The durations that follow from the detection time, and the numbers that several rules share.

use std::time::Duration;

use crate::config::Config;

/// How far the ring is searched for observers when unconfirmed members are skipped. A member
/// further away does not observe.
pub(crate) const REACH: usize = 32;

/// Confirmations that start a link test although another observer vouches.
pub(crate) const CONFIRMED_FOR_LINK_TEST: usize = 2;

/// Unanswered datagrams in a row, with answers over streams meanwhile, that show that no datagram
/// passes. If a link loses half of the pings and acks together, that happens once in 1,000 pings.
pub(crate) const DATAGRAMS_LOST: u8 = 10;

/// Loss to other members above which one lost ping says little. The ping is sent again.
pub(crate) const COMMON_LOSS: f64 = 0.1;

/// A node that loses more than this share of its pings has a lossy link itself. It starts no link
/// test, and believes a verdict on its own link.
pub(crate) const OWN_LOSS_MAX: f64 = 0.2;

/// Silent members that are pinged again in one period, at most.
pub(crate) const RECHECKS_PER_PERIOD: usize = 8;

/// Durations that follow from the configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub(crate) period: Duration,
    /// A member without an ack to any observer for this long is failed.
    pub(crate) detection_time: Duration,
}

impl Timing {
    pub(crate) fn of(config: &Config) -> Timing {
        Timing { period: config.period, detection_time: config.detection_time }
    }

    /// The shortest ping timeout: 200 ms of 5 s, and never above the longest.
    pub(crate) fn floor(&self) -> Duration {
        (self.detection_time / 25).min(self.ceiling())
    }

    /// The shortest ping timeout if the port refuses streams: 50 ms of 5 s. The refusal is most of
    /// the evidence, and the ping only has to find a process that lives nevertheless.
    pub(crate) fn short_floor(&self) -> Duration {
        self.detection_time / 100
    }

    /// The longest ping timeout, unless three round trips of the link take longer. The ping of the
    /// next period must not overtake it.
    pub(crate) fn ceiling(&self) -> Duration {
        self.period * 3 / 5
    }

    /// Silence after which a node sends contact probes: a little more than the period in which it
    /// is pinged itself.
    pub(crate) fn silence(&self) -> Duration {
        self.period * 11 / 10
    }

    /// Silence after which a node accuses nobody.
    pub(crate) fn suppression(&self) -> Duration {
        self.period * 8 / 5
    }

    /// A node whose timer is later than this stood still. What it waited for may have come and
    /// gone.
    pub(crate) fn late(&self) -> Duration {
        self.period * 3 / 5
    }

    /// Members that failed within this time count as lost together.
    pub(crate) fn partition(&self) -> Duration {
        self.detection_time * 3
    }

    /// How long a refused stream may take: 20 ms of 5 s. The next round learns of a slower one.
    pub(crate) fn refusal(&self) -> Duration {
        self.detection_time / 250
    }

    /// The time that an observer needs to answer, besides its own ping: 50 ms of 5 s.
    pub(crate) fn margin(&self) -> Duration {
        self.detection_time / 100
    }

    /// How long a suspicion stays private, and its subject is not asked about again.
    pub(crate) fn private(&self) -> Duration {
        self.detection_time / 2
    }

    /// A suspicion that is known here for this long could have been refuted.
    pub(crate) fn refutable(&self) -> Duration {
        self.detection_time / 4
    }

    /// A healthy accuser sends its last pings within this time before its verdict: two ping
    /// timeouts and a margin.
    pub(crate) fn last_round(&self) -> Duration {
        self.floor() * 3
    }

    /// If another process answers at a member's address, how long news of the member's new address
    /// may take. It takes a few gossip intervals.
    pub(crate) fn replaced(&self) -> Duration {
        self.period / 2
    }

    /// How long a node searches the ring after nobody has vouched for a member.
    pub(crate) fn alarm(&self) -> Duration {
        self.period * 2
    }

    /// Silence after which a member is unreachable. The check runs once a period, so that is known
    /// within three detection times.
    pub(crate) fn unreachable(&self) -> Duration {
        self.detection_time * 3 - self.period * 2
    }

    /// Time between two link tests of one member.
    pub(crate) fn link_test_cooldown(&self) -> Duration {
        self.period * 30
    }

    /// How long an ack may take, unless the link is known to be slow.
    pub(crate) fn patience(&self) -> Duration {
        self.period * 2
    }
}
