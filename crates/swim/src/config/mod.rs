//! The configuration of an engine, with its defaults and ranges.

pub(crate) mod electorate;
pub(crate) mod gossip;

use std::time::Duration;

use headcount_state::Limits;
use headcount_wire::{ClusterId, DEFAULT_BUDGET, MAX_BUDGET, MIN_BUDGET};

use electorate::Electorate;
use gossip::GossipMode;

/// By default, a lost member no longer counts as missing after this time.
pub(crate) const LOST_TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// Ages on the wire stop at 2^32 ms, or 49.7 days. With a longer `missing_ttl`, a restarted node
/// would learn too small an age, and hand an expired failure back to its peers.
pub(crate) const MISSING_TTL_MAX: Duration = Duration::from_secs(49 * 24 * 60 * 60);

/// The default detection time, in periods.
pub(crate) const DEFAULT_DETECTION_PERIODS: u32 = 5;

/// A member may have this many outages within the window. BGP found damping at the second one too
/// early (RFC 7196).
pub(crate) const OUTAGES_ALLOWED: usize = 3;

/// How long an outage counts towards flap damping. Like [`DAMPED_FOR`], it is long compared to any
/// period.
pub(crate) const OUTAGE_WINDOW: Duration = Duration::from_secs(10 * 60);

/// How long a flapping member takes no work after an outage.
pub(crate) const DAMPED_FOR: Duration = Duration::from_secs(3 * 60);

/// K: the number of observers of each member. With 4, a loss of 30 % still fails healthy members.
/// Nothing else changes from 3 to 10.
pub(crate) const OBSERVERS: usize = 8;

/// The failure detector.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Detector {
    /// SWIM with its suspicion subprotocol (Das, Gupta, Motivala, DSN 2002). The suspicion timeout
    /// is fixed, and none of Lifeguard's extensions are used. If a UDP ping gets no ack, the node
    /// also pings over TCP.
    Swim,
    /// SWIM with Lifeguard (Dadgar, Phillips, Currey, arXiv 1707.00788). A node with poor local
    /// health uses longer timeouts. Confirmations from other members shorten the suspicion timeout.
    /// Members that relay an indirect probe send nacks. Each datagram to a suspected member
    /// includes the suspicion (buddy system).
    Lifeguard,
    /// Each member is probed by up to eight other members, called its observers. An observer that
    /// gets no ack asks the other observers whether they can still reach the member. The member is
    /// declared failed if no observer has received an ack within [`Config::detection_time`].
    ///
    /// This detector is the fastest, and its detection time does not depend on the cluster size. If
    /// a node hears no other member or has just stalled, it neither suspects silent members nor
    /// declares them failed.
    #[default]
    Observers,
}

impl Detector {
    /// Every detector.
    pub const ALL: [Detector; 3] = [Detector::Swim, Detector::Lifeguard, Detector::Observers];

    /// The name in lower case, as in configuration files and output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Detector::Swim => "swim",
            Detector::Lifeguard => "lifeguard",
            Detector::Observers => "observers",
        }
    }

    /// Looks up a failure detector by name. Returns `None` if the name is unknown.
    pub fn from_name(name: &str) -> Option<Detector> {
        Detector::ALL.into_iter().find(|detector| detector.as_str() == name)
    }
}

/// The anti-entropy method with which two nodes synchronize their member tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Exchange {
    /// Sends the whole member table if it fits into one datagram. Otherwise, the two nodes find the
    /// differences between their tables by set reconciliation. If reconciliation fails, they send
    /// their whole tables over a stream.
    #[default]
    Auto,
    /// Always sends the whole member table: in a datagram if the table fits, otherwise over a
    /// stream.
    Full,
    /// Always uses set reconciliation: two nodes compare compact summaries (sketches) of their
    /// member tables to find the differences. If reconciliation fails, the nodes send their whole
    /// tables over a stream.
    Sketch,
    /// Always sends the whole member table over a stream.
    Stream,
}

impl Exchange {
    /// All anti-entropy methods.
    pub const ALL: [Exchange; 4] =
        [Exchange::Auto, Exchange::Full, Exchange::Sketch, Exchange::Stream];

    /// The name in lower case, as in configuration files and output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Exchange::Auto => "auto",
            Exchange::Full => "full",
            Exchange::Sketch => "sketch",
            Exchange::Stream => "stream",
        }
    }

    /// The anti-entropy method with the given name. `None` if the name is unknown.
    pub fn from_name(name: &str) -> Option<Exchange> {
        Exchange::ALL.into_iter().find(|way| way.as_str() == name)
    }
}

/// The configuration of the membership protocol. The `cluster` field must be the same on all
/// members of a cluster. The other settings should also be the same.
///
/// Unless stated otherwise, the defaults are those of the Lifeguard paper's evaluation (section V).
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The id of this node's cluster. Messages from other clusters are dropped and counted.
    pub cluster: ClusterId,
    /// The cluster's name. If a node of another cluster contacts this node by mistake, the reply
    /// includes this name. May be empty.
    pub cluster_name: String,
    /// The failure detector. Default [`Detector::Observers`].
    pub detector: Detector,
    /// How long a member may be silent before [`Detector::Observers`] declares it failed. A
    /// member's process can safely pause for at most `detection_time` minus one protocol period.
    /// The other detectors add what exceeds five periods to their suspicion timeout. Range: 4 to 30
    /// protocol periods. Default: 5 protocol periods.
    pub detection_time: Duration,
    /// The protocol period (probe interval). The detectors `swim` and `lifeguard` probe one member
    /// per period. Range: 10 ms to 60 s. Default: 1 s.
    pub period: Duration,
    /// The upper limit of the adaptive protocol period, for the detectors `swim` and `lifeguard`.
    /// Range: 1 to 10 times [`Config::period`]. By default the limit equals [`Config::period`], so
    /// the period is fixed. With a higher limit, the period grows towards the limit while links are
    /// healthy. A higher limit also makes the node adapt [`Config::probe_timeout`] to the
    /// round-trip time and send pings twice on lossy links. The limit stays if the cluster's period
    /// changes.
    ///
    /// A longer period delays detection: a dead member is suspected after about two current
    /// periods, and sometimes several more. The suspicion timeout that follows does not grow.
    /// `headcount health` prints the current period, and `headcount sim run adaptive-period` shows
    /// how it grows.
    pub period_max: Duration,
    /// How long a node waits for the ack of a direct ping before it starts indirect probes. Range:
    /// 1 ms to three quarters of the protocol period, which leaves time for the indirect probes.
    /// Default: half a protocol period.
    pub probe_timeout: Duration,
    /// The number of peers that are asked to probe a silent member indirectly (ping-req). Range: 0
    /// to 16. Default: 3.
    pub indirect_probes: usize,
    /// Scales the minimum suspicion timeout, which is `suspicion_alpha * max(1, log10 N)` protocol
    /// periods in a cluster of N members. Range: 1 to 100. Default: 5.
    pub suspicion_alpha: f64,
    /// The maximum suspicion timeout, as a multiple of the minimum suspicion timeout. The maximum
    /// is used until another member confirms the suspicion. Applies to the detector `lifeguard`.
    /// Range: 1 to 100. Default: 6.
    pub suspicion_beta: f64,
    /// When this many other members have confirmed a suspicion, the suspicion timeout reaches its
    /// minimum. Applies to the detector `lifeguard`. Range: 0 to 16. Default: 3.
    pub suspicion_confirmations: usize,
    /// The maximum of Lifeguard's local health score. A higher score means that this node is less
    /// healthy. The detector `lifeguard` multiplies its timeouts by `score + 1`. Range: 0 to 64.
    /// Default: 8.
    pub local_health_max: u8,
    /// The time between gossip rounds. Range: 1 ms to one protocol period. Default: a fifth of a
    /// protocol period.
    pub gossip_interval: Duration,
    /// The fanout: each gossip round goes to this many random peers. 1 to 64, default 3.
    pub gossip_fanout: usize,
    /// How long a failed member counts as missing. Missing members lower the cluster's health
    /// level. Range: from [`Config::detection_time`] to one year, but the engine uses at most 49
    /// days. Default: 24 h.
    pub missing_ttl: Duration,
    /// The number of peers to which a node gossips each membership update, whatever the cluster
    /// size. A failure report goes to two extra peers. Range: 1 to 64. Default: 4.
    ///
    /// Up to two of these peers are the node's successors: the next live members in id order. The
    /// remaining peers are chosen at random. If gossip fails to deliver an update, anti-entropy
    /// delivers it.
    pub copies: u32,
    /// What the node gossips: changed records, or its whole member table. Members with different
    /// modes form one cluster. Default: [`GossipMode::Changes`].
    pub gossip: GossipMode,
    /// The anti-entropy method with which two nodes synchronize their member tables. Default:
    /// [`Exchange::Auto`].
    pub exchange: Exchange,
    /// How often a node compares the hash of its member table with that of a random peer. The
    /// comparison finds differences even if there is no other traffic. Range: one protocol period
    /// to one day. Default: 4 protocol periods.
    pub exchange_interval: Duration,
    /// The time between attempts to reconnect to failed members and seeds. In larger clusters, each
    /// node tries less often: the time is doubled at 16 peers, tripled at 24 peers, and so on.
    /// There is no limit on the number of attempts. Range: one protocol period to one day. Default:
    /// 3 protocol periods.
    pub reconnect_interval: Duration,
    /// If a report of a member's failure is older than this, the node probes the member before it
    /// accepts the report. Range: 0 to one day. Default: 5 protocol periods.
    pub check_age: Duration,
    /// Whether the node probes a member before accepting a doubtful report of that member's
    /// failure. A report is doubtful if it is old or contradicts the node's own observations.
    /// Without these probes, the two sides of a healed partition declare each other dead. Default:
    /// true.
    pub checks: bool,
    /// If set, the node gossips as HashiCorp's memberlist does, with this retransmit multiplier.
    /// Intended for reproducing the results of the Lifeguard paper. Default `None`.
    ///
    /// - Gossip rounds run at a fixed interval.
    /// - Members that failed within the last 30 periods get gossip, too.
    /// - Each update goes to a number of peers equal to the multiplier times log10 of the cluster's
    ///   size.
    /// - Whole tables are exchanged with a random member at each exchange interval, which should be
    ///   30 periods. Hashes are not compared.
    /// - The node does not reply to an outdated update with the newer state.
    #[cfg(feature = "calibration")]
    pub memberlist_retransmit: Option<u32>,
    /// The maximum size of a datagram in bytes, excluding IP and UDP headers. Range: 512 to 65,507.
    /// Default: 1,400.
    pub datagram_budget: usize,
    /// Which members count towards a quorum. The default, [`Electorate::Learned`], counts all known
    /// members. This default cannot prevent split brain, so it makes `Quorum::is_majority` always
    /// false.
    pub electorate: Electorate,
    /// The size limits and retention times of the member table.
    pub limits: Limits,
}

/// A setting that is out of range.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{field}: {value} is out of range; use {range}")]
pub struct ConfigError {
    /// The name of the setting.
    pub field: &'static str,
    /// The rejected value.
    pub value: String,
    /// A description of the allowed values.
    pub range: String,
}

impl Config {
    /// Creates the default configuration, with a protocol period of 1 s.
    pub fn new(cluster: ClusterId) -> Config {
        Config {
            cluster,
            cluster_name: String::new(),
            missing_ttl: LOST_TTL,
            detector: Detector::default(),
            detection_time: Duration::ZERO,
            period: Duration::ZERO,
            period_max: Duration::ZERO,
            probe_timeout: Duration::ZERO,
            indirect_probes: 3,
            suspicion_alpha: 5.0,
            suspicion_beta: 6.0,
            suspicion_confirmations: 3,
            local_health_max: 8,
            gossip_interval: Duration::ZERO,
            gossip_fanout: 3,
            copies: 4,
            gossip: GossipMode::default(),
            exchange: Exchange::default(),
            exchange_interval: Duration::ZERO,
            reconnect_interval: Duration::ZERO,
            check_age: Duration::ZERO,
            checks: true,
            #[cfg(feature = "calibration")]
            memberlist_retransmit: None,
            datagram_budget: DEFAULT_BUDGET,
            electorate: Electorate::default(),
            limits: Limits::default(),
        }
        .with_period(Duration::from_secs(1))
    }

    /// Sets the protocol period. Also resets every interval whose default depends on the protocol
    /// period.
    pub fn with_period(self, period: Duration) -> Config {
        Config {
            period,
            period_max: period,
            detection_time: period.saturating_mul(DEFAULT_DETECTION_PERIODS),
            probe_timeout: period / 2,
            gossip_interval: period / 5,
            exchange_interval: period.saturating_mul(4),
            reconnect_interval: period.saturating_mul(3),
            check_age: period.saturating_mul(5),
            ..self
        }
    }

    /// Sets how long a member may be silent before it is declared failed, from 800 ms to 150 s. The
    /// protocol period becomes a fifth of this time, clamped to between 200 ms and 5 s. Also resets
    /// every interval whose default depends on the protocol period.
    pub fn with_detection_time(self, detection_time: Duration) -> Config {
        Config { detection_time, ..self.with_period(period_for(detection_time)) }
    }

    /// Whether period and probe timeout adapt to the links (`swim` and `lifeguard`).
    pub(crate) fn adapts(&self) -> bool {
        self.period_max > self.period
    }

    /// The longest time between two probes of a healthy node. A timeout that waits for probes or
    /// acks must count this period. Lifeguard's local health may stretch it further.
    #[doc(hidden)]
    pub fn longest_period(&self) -> Duration {
        match self.detector {
            Detector::Observers => self.period,
            Detector::Swim | Detector::Lifeguard => self.period_max,
        }
    }

    /// Whether claims and tables spread as with memberlist.
    #[cfg(feature = "calibration")]
    pub(crate) fn as_memberlist(&self) -> bool {
        self.memberlist_retransmit.is_some()
    }

    #[cfg(not(feature = "calibration"))]
    pub(crate) const fn as_memberlist(&self) -> bool {
        false
    }

    /// Checks that every setting is in its range.
    ///
    /// # Errors
    /// Returns an error for the first setting that is out of range.
    pub fn check(&self) -> Result<(), ConfigError> {
        let ms = Duration::from_millis;
        let minute = Duration::from_secs(60);
        let day = minute * 60 * 24;

        within("period", self.period, ms(10), minute)?;
        let (fixed, of_period) = (Limit::Fixed, Limit::OfPeriod);
        let period = of_period(self.period);
        self.check_time("period_max", self.period_max, period, of_period(self.period * 10))?;
        self.check_time(
            "probe_timeout",
            self.probe_timeout,
            fixed(ms(1)),
            of_period(self.period * 3 / 4),
        )?;
        self.check_time("gossip_interval", self.gossip_interval, fixed(ms(1)), period)?;
        self.check_time("exchange_interval", self.exchange_interval, period, fixed(day))?;
        self.check_time("reconnect_interval", self.reconnect_interval, period, fixed(day))?;

        // The range of a period that was chosen for the detection time is that of all these
        // periods.
        let (shortest, longest) = match self.period == period_for(self.detection_time) {
            true => (fixed(PERIOD_MIN * 4), fixed(PERIOD_MAX * 30)),
            false => (of_period(self.period * 4), of_period(self.period * 30)),
        };
        self.check_time("detection_time", self.detection_time, shortest, longest)?;
        within("check_age", self.check_age, Duration::ZERO, day)?;
        let detection_time = Limit::OfDetectionTime(self.detection_time);
        self.check_time("missing_ttl", self.missing_ttl, detection_time, fixed(day * 365))?;

        // `tombstone_ttl` must not exceed `grave_ttl`. The error names `grave_ttl` only if the
        // caller has changed it.
        let grave_ttl = self.limits.grave_ttl;
        let ttl_max = if grave_ttl == Limits::default().grave_ttl { grave_ttl } else { day * 365 };
        self.check_time("limits.tombstone_ttl", self.limits.tombstone_ttl, period, fixed(ttl_max))?;
        within("limits.grave_ttl", grave_ttl, self.limits.tombstone_ttl, day * 365)?;

        within("indirect_probes", self.indirect_probes, 0, 16)?;
        within("suspicion_alpha", self.suspicion_alpha, 1.0, 100.0)?;
        within("suspicion_beta", self.suspicion_beta, 1.0, 100.0)?;
        within("suspicion_confirmations", self.suspicion_confirmations, 0, 16)?;
        within("local_health_max", self.local_health_max, 0, 64)?;
        within("gossip_fanout", self.gossip_fanout, 1, 64)?;
        within("copies", self.copies, 1, 64)?;
        #[cfg(feature = "calibration")]
        within("retransmit", self.memberlist_retransmit.unwrap_or(1), 1, 64)?;

        within("datagram_budget", self.datagram_budget, MIN_BUDGET, MAX_BUDGET)?;
        within("limits.records", self.limits.records, 2, 1 << 24)?;
        within("limits.graves", self.limits.graves, 1, 1 << 24)?;
        within("limits.roster", self.limits.roster, 1, 1 << 20)?;
        self.electorate.check()
    }

    /// If the time breaks a limit that follows from another setting, the error names that setting.
    fn check_time(
        &self,
        field: &'static str,
        time: Duration,
        least: Limit,
        most: Limit,
    ) -> Result<(), ConfigError> {
        within(field, time, least.time(), most.time()).map_err(|error| {
            let period = format!("period ({:?})", self.period);
            let detection_time = format!("detection_time ({:?})", self.detection_time);
            // Setting either of the two also sets the other.
            let are_linked = self.period == period_for(self.detection_time)
                || self.detection_time == self.period * DEFAULT_DETECTION_PERIODS;
            let cause = match if time < least.time() { least } else { most } {
                Limit::Fixed(_) => return error,
                _ if are_linked => format!("{period} or {detection_time}"),
                Limit::OfPeriod(_) => period,
                Limit::OfDetectionTime(_) => detection_time,
            };
            ConfigError { range: format!("{}, or change {cause}", error.range), ..error }
        })
    }
}

/// One end of the range of a time, by the setting from which it follows.
#[derive(Clone, Copy)]
enum Limit {
    Fixed(Duration),
    OfPeriod(Duration),
    OfDetectionTime(Duration),
}

impl Limit {
    fn time(self) -> Duration {
        let (Limit::Fixed(time) | Limit::OfPeriod(time) | Limit::OfDetectionTime(time)) = self;
        time
    }
}

/// The shortest and the longest period that a detection time brings with it.
const PERIOD_MIN: Duration = Duration::from_millis(200);
const PERIOD_MAX: Duration = Duration::from_secs(5);

/// The period for a detection time that was set alone.
fn period_for(detection_time: Duration) -> Duration {
    (detection_time / DEFAULT_DETECTION_PERIODS).clamp(PERIOD_MIN, PERIOD_MAX)
}

pub(crate) fn within<T>(field: &'static str, value: T, least: T, most: T) -> Result<(), ConfigError>
where
    T: PartialOrd + std::fmt::Debug,
{
    // In this form, a NaN is out of range.
    if value >= least && value <= most {
        return Ok(());
    }
    let range = format!("{least:?} to {most:?}");
    Err(ConfigError { field, value: format!("{value:?}"), range })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        Config::new(ClusterId::of("test"))
    }

    #[test]
    fn the_defaults_are_in_range_at_any_period() {
        for ms in [10, 200, 1_000, 60_000] {
            assert_eq!(config().with_period(Duration::from_millis(ms)).check(), Ok(()));
        }
    }

    #[test]
    fn no_period_is_too_large_to_be_refused() {
        let error = config().with_period(Duration::MAX).check().expect_err("too long");
        assert_eq!(error.field, "period");
    }

    #[test]
    fn an_error_names_the_setting_from_which_the_broken_limit_follows() {
        let s = Duration::from_secs;
        let slow = Config { detection_time: s(20), ..config() };
        for (config, range) in [
            (
                Config { detection_time: s(1), ..config().with_period(s(2)) },
                "8s to 60s, or change period (2s)",
            ),
            (
                Config { missing_ttl: s(10), ..slow },
                "20s to 31536000s, or change detection_time (20s)",
            ),
            (
                Config { period_max: s(1), ..config().with_detection_time(s(10)) },
                "2s to 20s, or change period (2s) or detection_time (10s)",
            ),
            (Config { missing_ttl: Duration::MAX, ..config() }, "5s to 31536000s"),
            (config().with_detection_time(s(200)), "800ms to 150s"),
        ] {
            assert_eq!(config.check().expect_err(range).range, range);
        }
    }

    #[test]
    fn an_error_names_the_field_the_value_and_the_range() {
        let slow = Config { probe_timeout: Duration::from_secs(2), ..config() };
        let error = slow.check().expect_err("longer than the period").to_string();
        let range = "1ms to 750ms, or change period (1s) or detection_time (5s)";
        assert_eq!(error, format!("probe_timeout: 2s is out of range; use {range}"));
        let nan = Config { suspicion_alpha: f64::NAN, ..config() };
        assert_eq!(nan.check().expect_err("not a number").field, "suspicion_alpha");
    }
}
