//! The links to the members that this node pings: latency, loss, and whether their ports accept streams.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_health::Trend;
use headcount_heartbeat::{LinkCondition, LinkMeter, Phi, PhiSettings};
use headcount_state::{MemberId, Time};

use super::observers::timing::{
    DATAGRAMS_LOST, FAILED_DATAGRAMS, GREET_DOUBLINGS_MAX, GREET_PERIODS, LOSS_DOUBTFUL, Timing,
};
use super::port::{Listener, Port};
use crate::config::{Config, OBSERVERS};
use crate::lifecycle::{LifeCycle, MemberChange};

/// At most this many links: those to the subjects, also while many members are in doubt, and some
/// others.
pub(crate) const LINKS_MAX: usize = 64;

/// The number of arrivals from which phi is computed.
const ARRIVALS: u16 = 100;

/// A latency difference below the detection time divided by this means nothing: 10 ms of 5 s.
const NEGLIGIBLE_FRACTION: u32 = 500;

/// One link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkRecord {
    trend: Trend,
    /// When frames of the peer arrived.
    arrivals: Phi,
    meter: LinkMeter,
    /// When the latest ping was sent that the peer answered. Other frames do not count, because a member
    /// that cannot receive still sends.
    pub(crate) acked: Option<Time>,
    /// When a datagram of the peer last arrived.
    datagram: Option<Time>,
    /// Whether the peer answers over streams alone, as last reported.
    datagrams_lost: bool,
    pub(super) port: Port,
    /// Unanswered datagrams in a row, without an answer over a stream.
    failed: u8,
    /// Unanswered datagrams in a row, whatever streams say.
    lost: u8,
    /// When a stream may be tried again, if none was answered yet.
    greet_at: Time,
    /// How often a stream was tried.
    greetings: u8,
}

impl LinkRecord {
    /// How long an ack may take.
    pub(crate) fn timeout(&self, timing: &Timing) -> Duration {
        self.timeout_from(timing.floor(), timing)
    }

    /// The same if the port refuses streams: hardly more than the round trip.
    pub(crate) fn hasty_timeout(&self, timing: &Timing) -> Duration {
        self.timeout_from(timing.hasty_floor(), timing)
    }

    /// The upper limit of both. A ping through a tunnel gets this long, because its connection must open first.
    pub(crate) fn longest_timeout(&self, timing: &Timing) -> Duration {
        let mean = self.meter.round_trip().mean();
        mean.map_or(timing.ceiling(), |mean| timing.ceiling().max(mean * 3))
    }

    fn timeout_from(&self, floor: Duration, timing: &Timing) -> Duration {
        let timeout = self.meter.round_trip().timeout().unwrap_or(timing.ceiling());
        timeout.clamp(floor, self.longest_timeout(timing))
    }

    /// The number of pings in a row that were lost as datagrams, whatever streams say.
    pub(crate) fn datagrams_lost_in_a_row(&self) -> u8 {
        self.lost
    }

    /// Whether the peer has answered over a stream since its last ack in a datagram, and a datagram was lost before.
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

    /// Whether enough pings in a row were lost to rule out chance.
    pub(crate) fn is_silent(&self) -> bool {
        self.failed >= FAILED_DATAGRAMS
    }

    /// Whether the process is gone: its port, which used to answer, refuses streams, and datagrams stay
    /// unanswered.
    pub(crate) fn is_refused(&self) -> bool {
        self.refuses() && self.is_silent()
    }

    /// Whether the port refuses streams, and no firewall explains that.
    pub(crate) fn refuses(&self) -> bool {
        self.port.closed_since().is_some()
    }

    /// Whether the peer answers over streams alone, as last reported.
    pub(crate) fn has_lost_datagrams(&self) -> bool {
        self.datagrams_lost
    }

    /// Whether the latest pings by datagram all got lost, while the peer answered over streams.
    fn loses_all_datagrams(&self, lately: Time) -> bool {
        self.lost >= DATAGRAMS_LOST && self.needed_stream() && self.acked >= Some(lately)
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

/// The links, by peer.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    links: BTreeMap<MemberId, LinkRecord>,
    /// A link without any measurement.
    unknown: LinkRecord,
    /// All pings to all peers.
    pooled: LinkMeter,
    firewalls: u32,
}

impl Links {
    pub(crate) fn new(config: &Config) -> Links {
        // This node pings one of its subjects in each period, and each subject pings others.
        let expected = config.period * OBSERVERS as u32 / 2;
        let deviation_floor = config.period;
        let pause = Duration::ZERO;
        let settings = PhiSettings { expected, samples: ARRIVALS, deviation_floor, pause };
        let unknown = LinkRecord {
            meter: LinkMeter::default(),
            trend: Trend::default(),
            arrivals: Phi::new(settings),
            acked: None,
            datagram: None,
            datagrams_lost: false,
            port: Port::default(),
            failed: 0,
            lost: 0,
            greet_at: Time::ZERO,
            greetings: 0,
        };
        Links { links: BTreeMap::new(), unknown, pooled: LinkMeter::default(), firewalls: 0 }
    }

    /// The link to `peer`, or one without any measurement.
    pub(crate) fn get(&self, peer: MemberId) -> &LinkRecord {
        self.known(peer).unwrap_or(&self.unknown)
    }

    /// The link to `peer`, if this node has pinged it.
    pub(crate) fn known(&self, peer: MemberId) -> Option<&LinkRecord> {
        self.links.get(&peer)
    }

    /// All links, in the order of the peers' ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberId, &LinkRecord)> {
        self.links.iter().map(|(peer, link)| (*peer, link))
    }

    /// All links as if they were one.
    pub(crate) fn pooled(&self) -> LinkCondition {
        self.pooled.condition()
    }

    /// The peer that answered a ping last, among those that `counts`.
    pub(crate) fn answered_last(&self, counts: impl Fn(MemberId) -> bool) -> Option<MemberId> {
        let answered = self.iter().filter(|(peer, link)| link.acked.is_some() && counts(*peer));
        answered.max_by_key(|(_, link)| link.acked).map(|(peer, _)| peer)
    }

    /// A frame of the peer arrived.
    pub(crate) fn heard(&mut self, now: Time, peer: MemberId) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        link.arrivals.record(now);
        if link.port.process_heard() {
            self.links.values_mut().for_each(|link| link.port.doubt());
            self.firewalls = self.firewalls.wrapping_add(1);
        }
    }

    /// Changes whenever a new firewall puts the open ports in doubt.
    pub(super) fn firewalls(&self) -> u32 {
        self.firewalls
    }

    /// A datagram of the peer arrived.
    pub(crate) fn datagram_heard(&mut self, now: Time, peer: MemberId) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.datagram = Some(now);
        }
    }

    /// The peers for which it changed whether datagrams pass, as far as this node noticed since `lately`.
    pub(crate) fn changed_datagrams(&mut self, lately: Time) -> Vec<(MemberId, DatagramPath)> {
        let is_usual = |link: &LinkRecord| link.lost < DATAGRAMS_LOST && !link.datagrams_lost;
        if self.links.values().all(is_usual) {
            return Vec::new();
        }
        // Where the other links lose pings too, the network is bad, and blocks nothing.
        let others = self.links.values().filter(|link| link.lost < DATAGRAMS_LOST);
        let (count, loss) = others.fold((0_u32, 0.0), |(count, loss), link| {
            (count + 1, loss + f64::from(link.condition().loss))
        });
        let is_bad = loss > LOSS_DOUBTFUL * f64::from(count);
        let mut changed = Vec::new();
        for (peer, link) in &mut self.links {
            // Only an ack in a datagram ends the report. A host that has died sends none.
            let lost = match link.datagrams_lost {
                true => link.lost >= DATAGRAMS_LOST,
                false => link.loses_all_datagrams(lately) && !is_bad,
            };
            if lost != link.datagrams_lost {
                link.datagrams_lost = lost;
                let now = match lost {
                    false => DatagramPath::Open,
                    true if link.datagram >= Some(lately) => DatagramPath::OutgoingLost,
                    true => DatagramPath::IncomingLost,
                };
                changed.push((*peer, now));
            }
        }
        changed
    }

    pub(crate) fn answered(&mut self, peer: MemberId, answer: Answer) {
        let Answer { sent, took, timeout, by_stream } = answer;
        let link = self.entry(peer);
        link.acked = link.acked.max(Some(sent));
        link.failed = 0;
        if by_stream {
            return;
        }
        link.lost = 0;
        if took <= timeout {
            link.trend.in_time(true);
        }
        link.trend.answered(took);
        // A peer that stood still answers much later. That is not the latency of its link. But the
        // timeout must be able to grow, or every ping over a link that became slower counts as lost.
        let counts = took.min(timeout * 3 / 2);
        let count = |meter: &mut LinkMeter| match took > timeout {
            true => meter.late(counts),
            false => meter.answered(Some(counts)),
        };
        count(&mut link.meter);
        count(&mut self.pooled);
    }

    pub(crate) fn unanswered(&mut self, peer: MemberId) {
        let link = self.entry(peer);
        link.failed = link.failed.saturating_add(1);
        link.lost = link.lost.saturating_add(1);
        link.meter.unanswered();
        link.trend.in_time(false);
        self.pooled.unanswered();
    }

    /// Whether to try a stream to a peer that has not answered over one yet. Each attempt doubles the
    /// wait.
    pub(crate) fn may_greet(&mut self, now: Time, peer: MemberId, period: Duration) -> bool {
        let link = self.entry(peer);
        if now < link.greet_at {
            return false;
        }
        link.greet_at = now + period * (GREET_PERIODS << link.greetings);
        link.greetings = (link.greetings + 1).min(GREET_DOUBLINGS_MAX);
        true
    }

    /// This process has answered over a stream.
    pub(super) fn stream_answered(&mut self, peer: MemberId, listener: Listener) {
        let link = self.entry(peer);
        link.port.answered(listener);
        (link.greet_at, link.greetings) = (Time::ZERO, 0);
    }

    pub(super) fn port_mut(&mut self, peer: MemberId) -> &mut Port {
        &mut self.entry(peer).port
    }

    /// The link to `peer`. If there are too many, the one whose peer has not answered for longest makes
    /// room for a new one.
    fn entry(&mut self, peer: MemberId) -> &mut LinkRecord {
        if self.links.len() >= LINKS_MAX && !self.links.contains_key(&peer) {
            let oldest = self.links.iter().min_by_key(|(_, link)| link.acked);
            if let Some(oldest) = oldest.map(|(peer, _)| *peer) {
                self.links.remove(&oldest);
            }
        }
        self.links.entry(peer).or_insert(self.unknown)
    }
}

impl LifeCycle for Links {
    fn forget(&mut self, id: MemberId) {
        self.links.remove(&id);
    }

    fn member_changed(&mut self, change: &MemberChange) {
        if change.is_new_process() {
            self.forget(change.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_state::Instance;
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
        let mut links = Links::new(&config());
        assert_eq!(links.get(peer).timeout(&timing()), ms(600));
        let after = |links: &mut Links, took| {
            (0..50).for_each(|_| links.answered(peer, answer(Time::ZERO, took)));
            links.get(peer).timeout(&timing())
        };
        assert_eq!(after(&mut links, ms(1)), ms(200));
        assert!(after(&mut links, ms(300)) < ms(350));
        assert!(after(&mut links, ms(900)) >= ms(900));
    }

    #[test]
    fn any_detection_time_that_may_be_set_gives_a_time_to_answer() {
        for periods in [4, 15, 16, 30] {
            let usual = config();
            let config = Config { detection_time: usual.period * periods, ..usual };
            assert_eq!(config.check(), Ok(()));
            let timing = Timing::of(&config);
            let mut links = Links::new(&config);
            links.answered(MemberId::of("x"), answer(Time::ZERO, ms(1)));
            let timeout = links.get(MemberId::of("x")).timeout(&timing);
            assert!(timeout >= timing.floor() && timeout <= timing.ceiling(), "{periods}");
        }
    }

    #[test]
    fn a_closed_port_shows_a_dead_process_only_while_datagrams_fail() {
        let peer = MemberId::of("x");
        let listener = (Instance::from_u64(1).expect("not zero"), ([127, 0, 0, 1], 7).into());
        let mut links = Links::new(&config());
        links.stream_answered(peer, listener);
        links.port_mut(peer).refused(Time::ZERO, listener, false);
        assert!(!links.get(peer).is_refused());
        links.unanswered(peer);
        links.unanswered(peer);
        assert!(links.get(peer).is_refused());
        links.heard(Time::ZERO, peer);
        assert!(!links.get(peer).is_refused());
    }

    #[test]
    fn a_new_firewall_at_one_port_explains_the_refusal_of_another() {
        let [x, y] = ["x", "y"].map(MemberId::of);
        let listener = (Instance::from_u64(1).expect("not zero"), ([127, 0, 0, 1], 7).into());
        let mut links = Links::new(&config());
        links.stream_answered(x, listener);
        links.stream_answered(y, listener);
        links.port_mut(x).refused(Time::ZERO, listener, false);
        links.heard(Time::ZERO, x);
        links.port_mut(y).refused(Time::ZERO, listener, false);
        assert!(!links.get(y).refuses());
    }

    #[test]
    fn a_link_that_becomes_slower_gets_more_time_after_a_few_late_answers() {
        let peer = MemberId::of("x");
        let config = Config { detection_time: Duration::from_secs(1), period: ms(200), ..config() };
        let timing = Timing::of(&config);
        let mut links = Links::new(&config);
        let mut in_time = |took| {
            let timeout = links.get(peer).timeout(&timing);
            links.answered(peer, Answer { timeout, ..answer(Time::ZERO, took) });
            took <= timeout
        };
        assert!((0..100).all(|_| in_time(ms(60))));
        assert!(!in_time(ms(80)));
        assert!((0..10).filter(|_| !in_time(ms(80))).count() <= 1);
    }

    #[test]
    fn a_late_answer_is_a_lost_ping_and_one_by_stream_says_nothing_of_datagrams() {
        let peer = MemberId::of("x");
        let mut links = Links::new(&config());
        let late = Answer { timeout: ms(600), ..answer(Time::ZERO, ms(3_500)) };
        links.unanswered(peer);
        links.answered(peer, late);
        links.answered(peer, Answer { by_stream: true, ..answer(Time::ZERO, ms(1)) });
        let condition = links.get(peer).condition();
        assert_eq!((condition.loss, condition.samples), (1.0, 1));
        assert_eq!(condition.latency, Some(ms(900)));
        assert_eq!(links.pooled(), condition);
    }

    #[test]
    fn the_link_that_was_silent_longest_makes_room() {
        let mut links = Links::new(&config());
        let id = |number: u64| MemberId::of(&number.to_string());
        for number in 0..=LINKS_MAX as u64 {
            links.answered(id(number), answer(Time::from_millis(number + 1), ms(1)));
        }
        assert_eq!(links.get(id(0)).acked, None);
        assert!((1..=LINKS_MAX as u64).all(|number| links.get(id(number)).acked.is_some()));
    }
}
