//! The link to a member that this node pings: latency, loss, and whether its port accepts streams.
//!
//! A ping's timeout is the smoothed round-trip time plus four deviations, and at least D/25, for
//! the detection time D and the period T. The scenario in parentheses fails without the rule.
//!
//! - The timeout's cap is the larger of 0.6 T and three round trips. If three round trips exceed
//!   2 T, the cap is the larger of 2 T and 1.5 round trips (`link-slower-than-two-periods`).
//! - During queries, the cap is the larger of 0.6 T and two mean round trips of all links, so that
//!   a member's earlier stalls do not delay its verdict (`stalls-slow-the-detection`).
//! - An ack counts up to D after its ping, so that the timeout can follow a sudden rise
//!   (`links-that-jump-past-two-periods`).
//! - The timeout is reset if all acks within the last D were eight times faster than the mean
//!   (`deaths-after-slow-links`, `link-that-is-slow-in-bursts`).

use std::time::Duration;

use headcount_health::Trend;
use headcount_heartbeat::{LinkCondition, LinkMeter, Phi, PhiSettings};
use headcount_state::{MemberId, Time};

use super::loss::LossScore;
use super::port::Port;
use crate::config::{Config, OBSERVERS};
use crate::detector::records::Records;
use crate::detector::timing::{COMMON_LOSS, DATAGRAMS_LOST, Timing};
use crate::optional_time::OptionalTime;

/// Unanswered datagrams in a row before a refused port counts.
const FAILED_DATAGRAMS: u8 = 2;

/// Unanswered datagrams in a row, without an answer over a stream, that show an outage of both
/// protocols.
const OUTAGE_DATAGRAMS: u8 = DATAGRAMS_LOST / 2;

/// Periods before an unanswered stream is tried again. Doubles with each attempt.
const STREAM_CHECK_PERIODS: u32 = 8;

/// The wait between attempts doubles at most this many times, so that a node without UDP reconnects
/// within minutes.
const STREAM_CHECK_DOUBLINGS_MAX: u8 = 4;

/// The number of arrivals from which phi is computed.
const ARRIVALS: u16 = 100;

/// A latency difference below the detection time divided by this means nothing: 10 ms of 5 s.
const NEGLIGIBLE_FRACTION: u32 = 500;

/// Acks that are this many times faster than the mean end a slow phase.
const RECOVERED_FACTOR: u32 = 8;

/// One link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkRecord {
    trend: Trend,
    /// When frames of the peer arrived.
    arrivals: Phi,
    meter: LinkMeter,
    pub(crate) loss: LossScore,
    /// Since when all acks have been far faster than the mean.
    fast_since: Option<Time>,
    /// When the latest ping was sent that the peer answered. Other frames do not count, because a
    /// member that cannot receive still sends.
    pub(crate) acked: Option<Time>,
    /// When a datagram of the peer last arrived.
    pub(crate) datagram: Option<Time>,
    /// Whether the peer answers over streams alone, as last reported.
    datagrams_lost: bool,
    pub(crate) port: Port,
    /// Unanswered datagrams in a row, without an answer over a stream.
    failed: u8,
    /// Unanswered datagrams in a row, whatever streams say.
    lost: u8,
    /// How many of these were lost in an outage of both protocols, and so say nothing about a
    /// firewall.
    lost_in_outage: u8,
    /// When a stream may be tried again, if none was answered yet.
    stream_check_at: Time,
    /// How often a stream was tried.
    stream_checks: u8,
}

impl LinkRecord {
    /// A link without any measurement.
    pub(crate) fn new(config: &Config) -> LinkRecord {
        // This node pings one of its subjects in each period, and each subject pings others.
        let expected = config.longest_period() * OBSERVERS as u32 / 2;
        let deviation_floor = config.longest_period();
        let pause = Duration::ZERO;
        let settings = PhiSettings { expected, samples: ARRIVALS, deviation_floor, pause };
        LinkRecord {
            meter: LinkMeter::default(),
            loss: LossScore::default(),
            fast_since: None,
            trend: Trend::default(),
            arrivals: Phi::new(settings),
            acked: None,
            datagram: None,
            datagrams_lost: false,
            port: Port::default(),
            failed: 0,
            lost: 0,
            lost_in_outage: 0,
            stream_check_at: Time::ZERO,
            stream_checks: 0,
        }
    }

    /// A frame of the peer arrived. True if that reveals a new firewall.
    pub(crate) fn heard(&mut self, now: Time) -> bool {
        self.arrivals.record(now);
        self.port.process_heard()
    }

    pub(crate) fn answered(&mut self, answer: Answer) {
        self.acked = self.acked.max(Some(answer.sent));
        let ends_outage = std::mem::take(&mut self.failed) >= OUTAGE_DATAGRAMS;
        if answer.by_stream {
            if ends_outage {
                // The limit leaves room to count further losses.
                self.lost = self.lost.min(u8::MAX / 2);
                self.lost_in_outage = self.lost;
            }
            self.port.answered();
            self.stream_check_at = Time::ZERO;
            self.stream_checks = 0;
            return;
        }

        self.lost = 0;
        self.lost_in_outage = 0;
        if answer.took <= answer.timeout {
            self.trend.in_time(true);
            self.loss.acked();
        }
        self.trend.answered(answer.took);
        answer.count(&mut self.meter);
    }

    /// Discards the measurements of a slow link once its acks have taken far less time for a
    /// detection time. An observer pings a member only every eight periods, so the mean would keep
    /// the timeouts long for minutes. A single fast ack is not enough, because it also occurs
    /// between repeated stalls.
    pub(crate) fn end_slow_phase(&mut self, now: Time, took: Duration, timing: &Timing) {
        let is_fast =
            self.meter.round_trip().mean().is_some_and(|mean| mean > took * RECOVERED_FACTOR);
        self.fast_since = self.fast_since.or(Some(now)).filter(|_| is_fast);
        let has_lasted = self.fast_since.is_some_and(|at| now.since(at) >= timing.detection_time);
        if has_lasted && self.timeout(timing) > timing.ceiling() {
            self.meter = LinkMeter::default();
        }
    }

    pub(crate) fn unanswered(&mut self) {
        self.failed = self.failed.saturating_add(1);
        self.lost = self.lost.saturating_add(1);
        self.meter.unanswered();
        self.loss.lost();
        self.trend.in_time(false);
    }

    /// Whether to try a stream to a peer that has not answered over one yet. Each attempt doubles
    /// the wait.
    pub(crate) fn may_check_stream(&mut self, now: Time, period: Duration) -> bool {
        if now < self.stream_check_at {
            return false;
        }
        self.stream_check_at = now + period * (STREAM_CHECK_PERIODS << self.stream_checks);
        self.stream_checks = (self.stream_checks + 1).min(STREAM_CHECK_DOUBLINGS_MAX);
        true
    }

    /// How long an ack may take.
    pub(crate) fn timeout(&self, timing: &Timing) -> Duration {
        self.timeout_from(timing.floor(), timing)
    }

    /// The same if the port refuses streams: hardly more than the round trip.
    pub(crate) fn short_timeout(&self, timing: &Timing) -> Duration {
        self.timeout_from(timing.short_floor(), timing)
    }

    /// The upper limit of both. A ping through a tunnel gets this long, because its connection must
    /// open first.
    ///
    /// Repeated stalls of the peer raise the mean and the deviation, so a long timeout stays close
    /// to the mean. That is enough for a steadily slow link. A lower limit would start
    /// investigations of an overloaded peer, whose pings add to its load.
    pub(crate) fn longest_timeout(&self, timing: &Timing) -> Duration {
        let mean = self.meter.round_trip().mean().unwrap_or_default();
        timing.patience().clamp(mean * 3 / 2, mean * 3).max(timing.ceiling())
    }

    fn timeout_from(&self, floor: Duration, timing: &Timing) -> Duration {
        let timeout = self.meter.round_trip().timeout().unwrap_or(timing.ceiling());
        timeout.clamp(floor, self.longest_timeout(timing))
    }

    /// The number of pings in a row that were lost as datagrams, whatever streams say.
    pub(crate) fn datagrams_lost_in_a_row(&self) -> u8 {
        self.lost
    }

    /// Whether the peer has answered over a stream since its last ack in a datagram, and a datagram
    /// was lost before.
    pub(crate) fn needed_stream(&self) -> bool {
        self.lost > self.failed
    }

    /// Latency, jitter and loss.
    pub(crate) fn condition(&self) -> LinkCondition {
        self.meter.condition()
    }

    /// How suspicious the peer's silence is.
    pub(crate) fn phi(&self, now: Time) -> f32 {
        self.arrivals.phi(now)
    }

    /// How strained the link is, from 0 to 1.
    pub(crate) fn strain(&self, now: Time, detection_time: Duration) -> f32 {
        // Phi is expensive, and the peer is rarely silent for longer than usual.
        let late = self.arrivals.is_beyond(now, 3.0);
        let phi = if late { self.phi(now) } else { 0.0 };
        self.trend.strain(phi, detection_time / NEGLIGIBLE_FRACTION)
    }

    /// Whether the peer answered its latest ping, by any means.
    pub(crate) fn answers(&self) -> bool {
        self.failed == 0 && self.acked.is_some()
    }

    pub(crate) fn has_missed_ping(&self) -> bool {
        self.failed > 0
    }

    /// Whether enough pings in a row were lost to rule out chance.
    pub(crate) fn is_silent(&self) -> bool {
        self.failed >= FAILED_DATAGRAMS
    }

    /// Whether the process is gone: its port, which used to answer, refuses streams, and datagrams
    /// stay unanswered.
    pub(crate) fn is_refused(&self) -> bool {
        self.refuses() && self.is_silent()
    }

    /// Whether the port refuses streams, and no firewall explains that.
    pub(crate) fn refuses(&self) -> bool {
        self.port.refusals().is_some()
    }

    /// Whether the peer answers over streams alone, as last reported.
    pub(crate) fn has_lost_datagrams(&self) -> bool {
        self.datagrams_lost
    }

    /// Whether the latest pings by datagram all got lost, while the peer answered over streams.
    fn loses_all_datagrams(&self, lately: Time) -> bool {
        self.lost - self.lost_in_outage >= DATAGRAMS_LOST
            && self.failed < OUTAGE_DATAGRAMS
            && self.acked.is_at_or_after(lately)
    }
}

/// Whether datagrams pass between this node and a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DatagramPath {
    /// They arrive in both directions.
    Open,
    /// Those of this node get lost, and those of the peer arrive.
    OutgoingLost,
    /// Those of the peer get lost. Nobody can tell about the others.
    IncomingLost,
}

/// An answer to a ping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) sent: Time,
    pub(crate) took: Duration,
    /// If the answer took longer than this, its ping was counted as lost already.
    pub(crate) timeout: Duration,
    /// It came over a stream, which says nothing about datagrams.
    pub(crate) by_stream: bool,
}

impl Answer {
    /// Adds the round trip of a datagram to a meter.
    pub(crate) fn count(self, meter: &mut LinkMeter) {
        // A peer that stood still answers much later. That is not the latency of its link. But the
        // timeout must be able to grow, or every ping over a link that became slower counts as
        // lost.
        let counts = self.took.min(self.timeout * 3 / 2);
        match self.took > self.timeout {
            _ if self.by_stream => {}
            true => meter.late(counts),
            false => meter.answered(Some(counts)),
        }
    }
}

impl Records {
    /// The peers for which it changed whether datagrams pass, as far as this node noticed since
    /// `lately`.
    pub(crate) fn changed_datagrams(&mut self, lately: Time) -> Vec<(MemberId, DatagramPath)> {
        let is_usual = |link: &LinkRecord| link.lost < DATAGRAMS_LOST && !link.datagrams_lost;
        let links = || self.iter().map(|(_, record)| &record.link);
        if links().all(is_usual) {
            return Vec::new();
        }

        // Where the other links lose pings too, the network is bad, and blocks nothing.
        let others = links().filter(|link| link.lost < DATAGRAMS_LOST);
        let (count, loss) = others.fold((0_u32, 0.0), |(count, loss), link| {
            (count + 1, loss + f64::from(link.condition().loss))
        });
        let is_bad = loss > COMMON_LOSS * f64::from(count);

        let mut changed = Vec::new();
        for (peer, record) in self.iter_mut() {
            let link = &mut record.link;
            // Only an ack in a datagram ends the report. A host that has died sends none.
            let lost = match link.datagrams_lost {
                true => link.lost >= DATAGRAMS_LOST,
                false => link.loses_all_datagrams(lately) && !is_bad,
            };
            if lost != link.datagrams_lost {
                link.datagrams_lost = lost;
                let now = match lost {
                    false => DatagramPath::Open,
                    true if link.datagram.is_at_or_after(lately) => DatagramPath::OutgoingLost,
                    true => DatagramPath::IncomingLost,
                };
                changed.push((peer, now));
            }
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_wire::ClusterId;

    fn config() -> Config {
        Config::new(ClusterId::of("test"))
    }

    fn timing() -> Timing {
        Timing::of(&config())
    }

    fn answer(sent: Time, took: Duration) -> Answer {
        Answer { sent, took, timeout: Duration::from_secs(9), by_stream: false }
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn timeouts_follow_the_link_between_floor_and_ceiling() {
        let peer = MemberId::of("x");
        let mut links = Records::new(&config());
        assert_eq!(links.link(peer).timeout(&timing()), ms(600));
        let after = |links: &mut Records, took| {
            (0..50).for_each(|_| links.answered(peer, answer(Time::ZERO, took)));
            links.link(peer).timeout(&timing())
        };
        assert_eq!(after(&mut links, ms(1)), ms(200));
        assert!(after(&mut links, ms(300)) < ms(350));
        assert!(after(&mut links, ms(900)) >= ms(900));
    }

    #[test]
    fn every_valid_detection_time_gives_a_timeout_between_floor_and_ceiling() {
        for periods in [4, 15, 16, 30] {
            let usual = config();
            let config = Config { detection_time: usual.period * periods, ..usual };
            assert_eq!(config.check(), Ok(()));
            let timing = Timing::of(&config);
            let mut links = Records::new(&config);
            links.answered(MemberId::of("x"), answer(Time::ZERO, ms(1)));
            let timeout = links.link(MemberId::of("x")).timeout(&timing);
            assert!(timeout >= timing.floor() && timeout <= timing.ceiling(), "{periods}");
        }
    }

    #[test]
    fn a_closed_port_shows_a_dead_process_only_while_datagrams_fail() {
        let mut link = LinkRecord::new(&config());
        link.answered(Answer { by_stream: true, ..answer(Time::ZERO, ms(1)) });
        link.port.refused(Time::ZERO, false);
        assert!(!link.is_refused());
        link.unanswered();
        link.unanswered();
        assert!(link.is_refused());
        assert!(link.heard(Time::ZERO) && !link.is_refused());
    }

    #[test]
    fn a_link_that_becomes_slower_gets_more_time_after_a_few_late_answers() {
        let peer = MemberId::of("x");
        let config = Config { detection_time: Duration::from_secs(1), period: ms(200), ..config() };
        let timing = Timing::of(&config);
        let mut links = Records::new(&config);
        let mut in_time = |took| {
            let timeout = links.link(peer).timeout(&timing);
            links.answered(peer, Answer { timeout, ..answer(Time::ZERO, took) });
            took <= timeout
        };
        assert!((0..100).all(|_| in_time(ms(60))));
        assert!(!in_time(ms(80)));
        assert!((0..10).filter(|_| !in_time(ms(80))).count() <= 1);
    }

    #[test]
    fn a_late_answer_counts_as_loss_and_an_answer_over_a_stream_is_not_sampled() {
        let peer = MemberId::of("x");
        let mut links = Records::new(&config());
        let late = Answer { timeout: ms(600), ..answer(Time::ZERO, ms(3_500)) };
        links.unanswered(peer);
        links.answered(peer, late);
        links.answered(peer, Answer { by_stream: true, ..answer(Time::ZERO, ms(1)) });
        let condition = links.link(peer).condition();
        assert_eq!((condition.loss, condition.samples), (1.0, 1));
        assert_eq!(condition.latency, Some(ms(900)));
        assert_eq!(links.pooled(), condition);
    }
}
