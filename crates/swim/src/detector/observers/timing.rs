//! Every number of the rules, and the durations that follow from the detection time.

use std::time::Duration;

use crate::config::Config;

/// How far the ring is searched for observers when members in doubt are skipped. A member further
/// away does not observe.
pub(crate) const REACH: usize = 32;

/// Observers that are asked first. Usually one of them vouches, and the others are spared.
pub(crate) const ASKED_FIRST: usize = 3;

/// Members heard last that are asked if no observer answers.
pub(crate) const DEPUTIES: usize = 3;

/// Confirmations that start a link test although another observer vouches.
pub(crate) const CONFIRMED_FOR_LINK_TEST: usize = 2;

/// Unanswered datagrams in a row before a refused port counts.
pub(crate) const FAILED_DATAGRAMS: u8 = 2;

/// Pings to a member whose port has just closed. One ack shows a firewall. If a tenth of all datagrams get
/// lost, these and the ping of the first round all fail once in 4,000 times.
pub(crate) const PINGS_AFTER_REFUSAL: usize = 4;

/// Unanswered datagrams in a row, with answers over streams meanwhile, that show that no datagram passes.
/// If a link loses half of the pings and acks together, that happens once in 1,000 pings.
pub(crate) const DATAGRAMS_LOST: u8 = 10;

/// Loss to other members above which one lost ping says little. The ping is sent again.
pub(crate) const LOSS_DOUBTFUL: f64 = 0.1;

/// Streams that are opened to new subjects in one period, to learn whether their ports accept them.
pub(crate) const GREETINGS: usize = 2;

/// Queries that one member may send in a period: two about each of its subjects.
pub(crate) const QUERIES_PER_PERIOD: u32 = 16;

/// Periods before an unanswered stream is tried again. Doubles with each attempt.
pub(crate) const GREET_PERIODS: u32 = 8;

/// The wait between attempts doubles at most this many times.
pub(crate) const GREET_DOUBLINGS_MAX: u8 = 8;

/// Pings that measure a link in a link test.
pub(crate) const LINK_TEST_PINGS: u32 = 10;

/// A node that loses more than this share of its pings to others starts no link test, because the
/// fault may be anywhere.
pub(crate) const OWN_LOSS_MAX: f64 = 0.2;

/// Loss from which a link is bad.
pub(crate) const LOSS_BAD: f64 = 0.6;

/// A bad link loses this much more than the other links of the node.
pub(crate) const LOSS_BEYOND: f64 = 0.4;

/// Random members that measure a link after the observers found it bad. If half of them reach the
/// member, one in a thousand groups of this size finds four fifths of its links bad.
pub(crate) const RANDOM_TESTERS: usize = 24;

/// The latest pings by which a node judges its own links.
pub(crate) const OUTCOMES: usize = 32;

/// With fewer pings than this a node does not judge its own links.
pub(crate) const OUTCOMES_MIN: usize = 8;

/// A node that no member pings asks this many of them for a ping.
pub(crate) const ASKED_AT_ONCE: usize = 4;

/// If none comes after it has asked this many times, one period apart, no member reaches it.
pub(crate) const ASKED_TIMES: u32 = 2;

/// Silent members that are pinged again in one period, at most.
pub(crate) const RECHECKS_PER_PERIOD: usize = 8;

/// Periods in which a silent member must have been due for another ping before it is unreachable.
pub(crate) const RECHECKS_BEFORE_UNREACHABLE: u8 = 3;

/// Further silent members that are pinged when an unreachable one answers. So a heal is found in a few round trips.
pub(crate) const RECHECKS_AFTER_ACK: usize = 2;

/// The most such pings in one period. After an outage of the whole network, all members send them at once.
pub(crate) const RECHECKS_MAX: usize = 256;

/// Members that are pinged in each period while a subject is unreachable: 100 members in 20 periods.
pub(crate) const SWEPT_PER_PERIOD: usize = 5;

/// A reported member is pinged by at most about this many members in two detection times.
pub(crate) const REPORTED_PINGED_BY: usize = 128;

/// The wait after a first failure for a bad link.
pub(crate) const BACKOFF_AFTER_LINK: Duration = Duration::from_secs(10);

/// The wait after the second failure.
pub(crate) const BACKOFF_AFTER_SECOND: Duration = Duration::from_secs(30);

/// Each further failure multiplies the wait by this.
pub(crate) const BACKOFF_FACTOR: u32 = 4;

/// The longest wait, also for a member that was silent and whose link stays bad.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(600);

/// The longest wait of a member that failed for a bad link, if the link stays bad.
pub(crate) const BACKOFF_LINK_MAX: Duration = Duration::from_secs(1_800);

/// At most one in this many members backs off at once, but always one.
pub(crate) const BACKOFF_SHARE: usize = 10;

/// A link is good while at most half of this many latest pings were lost.
pub(crate) const BACKOFF_PINGS: usize = 16;

/// Members that are asked whether they believe that this node has failed.
pub(crate) const SUPPORT_ASKED: usize = 7;

/// With fewer lost members than this, or than a tenth of all, there was no partition.
pub(crate) const PARTITION_MIN: usize = 2;

/// Members lost within this many detection times before a failure count as lost together.
pub(crate) const PARTITION_TIMES: u32 = 3;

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

    /// The shortest ping timeout if the port refuses streams: 50 ms of 5 s. The refusal is most of the
    /// evidence, and the ping only has to find a process that lives nevertheless.
    pub(crate) fn hasty_floor(&self) -> Duration {
        self.detection_time / 100
    }

    /// The longest ping timeout, unless three round trips of the link take longer. The ping of the next
    /// period must not overtake it.
    pub(crate) fn ceiling(&self) -> Duration {
        self.period * 3 / 5
    }

    /// Silence after which a node pings for a sign of life: a little more than the period in which it is
    /// pinged itself.
    pub(crate) fn silence(&self) -> Duration {
        self.period * 11 / 10
    }

    /// Silence after which a node accuses nobody.
    pub(crate) fn suppression(&self) -> Duration {
        self.period * 8 / 5
    }

    /// A node whose timer is later than this stood still. What it waited for may have come and gone.
    pub(crate) fn late(&self) -> Duration {
        self.period * 3 / 5
    }

    /// How long a node accuses nobody after it stood still or heard nobody.
    pub(crate) fn quarantine(&self) -> Duration {
        self.period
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

    /// A healthy accuser sends its last pings within this time before its verdict: two ping timeouts and a margin.
    pub(crate) fn last_round(&self) -> Duration {
        self.floor() * 3
    }

    /// If another process answers at a member's address, how long news of the member's new address may
    /// take. It takes a few gossip intervals.
    pub(crate) fn replaced(&self) -> Duration {
        self.period / 2
    }

    /// How long all subjects are pinged every period after one was found silent by everybody.
    pub(crate) fn alarm(&self) -> Duration {
        self.period * 2
    }

    /// Silence after which a member is unreachable. The check runs once a period, so that is known within three
    /// detection times.
    pub(crate) fn unreachable(&self) -> Duration {
        self.detection_time * 3 - self.period * 2
    }

    /// Time between two link tests of one member.
    pub(crate) fn link_test_cooldown(&self) -> Duration {
        self.period * 30
    }

    /// How long after a ping its ack still counts.
    pub(crate) fn patience(&self) -> Duration {
        self.period * 2
    }
}
