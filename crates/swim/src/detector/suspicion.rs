//! Suspicions: suspected members, and when each is declared failed.
//!
//! ```text
//!   suspect claim ──> running ── larger claim of the member ──> over (refuted)
//!                      │    ^
//!                      │    └─ another accuser: the deadline moves closer
//!                      └─ deadline ──> failed
//! ```
//! The timeout of a suspicion with C confirmations (Lifeguard, section IV.B):
//! `max(Min, Max - (Max - Min) * log(C + 1) / log(K + 1))`, with
//! `Min = alpha * max(1, log10 N) * T` and `Max = beta * Min`. With `beta = 1` this is SWIM's fixed
//! timeout. A detection time above its default of five periods adds its excess to both, unscaled.
//!
//! With the detector `observers` a suspicion has no timeout: `observers/lost_ping.rs` reaches the
//! verdict.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{Claim, DelayMap, MemberId, Status, Time, Version};

use crate::config::{self, Config, DEFAULT_DETECTION_PERIODS};
use crate::detector::FailureDetector;
use crate::lifecycle::{LifeCycle, Size};
use crate::shared::context::Context;
use crate::timers::{Timer, Timers};

/// How long a suspicion lasts, by the configuration and the size of the cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SuspicionTimeout {
    min: Duration,
    max: Duration,
    /// K: the number of confirmations that shorten the timeout to the minimum.
    confirmations: usize,
}

impl SuspicionTimeout {
    /// For a cluster of `live` members.
    pub(crate) fn new(config: &Config, live: usize) -> SuspicionTimeout {
        let scale = (live.max(1) as f64).log10().max(1.0);
        let min = config.period.mul_f64(config.suspicion_alpha * scale);
        let extra = config.detection_time.saturating_sub(config.period * DEFAULT_DETECTION_PERIODS);
        // A cluster without enough further accusers does not wait for them.
        let reachable = config.suspicion_confirmations + 2 <= live;
        match config.detector {
            config::Detector::Lifeguard if reachable => SuspicionTimeout {
                min: min + extra,
                max: min.mul_f64(config.suspicion_beta) + extra,
                confirmations: config.suspicion_confirmations,
            },
            _ => SuspicionTimeout { min: min + extra, max: min + extra, confirmations: 0 },
        }
    }

    /// The shortest time that a suspicion lasts.
    pub(crate) fn least(&self) -> Duration {
        self.min
    }

    fn after(&self, confirmed: usize) -> Duration {
        if self.confirmations == 0 {
            return self.min;
        }
        let share = (confirmed as f64 + 1.0).ln() / (self.confirmations as f64 + 1.0).ln();
        let spread = self.max.saturating_sub(self.min);
        self.max.saturating_sub(spread.mul_f64(share.min(1.0))).max(self.min)
    }
}

#[derive(Clone, Debug)]
struct Suspicion {
    version: Version,
    started: Time,
    timeout: Option<SuspicionTimeout>,
    /// The accusers in the order of their claims, at most K + 1.
    accusers: Vec<MemberId>,
    /// Whether this node found the member silent itself.
    own: bool,
}

/// The running suspicions, by member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Suspicions {
    running: BTreeMap<MemberId, Suspicion>,
    /// When those with a timeout end.
    deadlines: DelayMap<MemberId, ()>,
}

impl Suspicions {
    /// Starts a suspicion of `subject` at `version`, unless it runs already.
    pub(crate) fn start(
        &mut self,
        now: Time,
        subject: MemberId,
        version: Version,
        accuser: Option<MemberId>,
        timeout: Option<SuspicionTimeout>,
    ) {
        if self.running.get(&subject).is_some_and(|running| running.version == version) {
            return;
        }
        let accusers = accuser.into_iter().collect();
        let suspicion = Suspicion { version, started: now, timeout, accusers, own: false };
        self.running.insert(subject, suspicion);
        if let Some(timeout) = timeout {
            self.deadlines.insert(subject, (), now + timeout.after(0));
        }
    }

    /// Counts another accusation. True if it shortens the suspicion: the accuser is new, and there
    /// were not enough yet.
    pub(crate) fn confirm(
        &mut self,
        subject: MemberId,
        version: Version,
        accuser: MemberId,
    ) -> bool {
        let Some(suspicion) = self.running.get_mut(&subject) else { return false };
        let wanted = suspicion.timeout.map_or(0, |timeout| timeout.confirmations);
        let enough = suspicion.accusers.len() > wanted;
        if suspicion.version != version || enough || suspicion.accusers.contains(&accuser) {
            return false;
        }
        suspicion.accusers.push(accuser);
        let confirmed = suspicion.accusers.len() - 1;
        if let Some(timeout) = suspicion.timeout {
            self.deadlines.reschedule(subject, suspicion.started + timeout.after(confirmed));
        }
        true
    }

    /// The latest accuser that counted. Its accusation is gossiped.
    pub(crate) fn latest_accuser(&self, subject: MemberId) -> Option<MemberId> {
        self.running.get(&subject)?.accusers.last().copied()
    }

    pub(crate) fn stop(&mut self, subject: MemberId) {
        self.running.remove(&subject);
        self.deadlines.remove(subject);
    }

    /// The suspected members in id order.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.running.keys().copied()
    }

    /// The suspected members, and since when they are.
    pub(crate) fn suspects_since(&self) -> impl Iterator<Item = (MemberId, Time)> + '_ {
        self.running.iter().map(|(id, suspicion)| (*id, suspicion.started))
    }

    pub(crate) fn contains(&self, subject: MemberId) -> bool {
        self.running.contains_key(&subject)
    }

    /// Since when this node knows the suspicion that the verdict ends.
    pub(crate) fn running_since(&self, subject: MemberId, verdict: Version) -> Option<Time> {
        let suspicion = self.running.get(&subject)?;
        let same = suspicion.version == verdict.with_status(Status::Suspect);
        same.then_some(suspicion.started)
    }

    /// Since when this node knows that the member is suspected.
    pub(crate) fn since(&self, subject: MemberId) -> Option<Time> {
        self.running.get(&subject).map(|suspicion| suspicion.started)
    }

    /// This node found the member silent itself. A claim that names this node as accuser is no
    /// proof.
    pub(crate) fn accused_here(&mut self, subject: MemberId) {
        if let Some(suspicion) = self.running.get_mut(&subject) {
            suspicion.own = true;
        }
    }

    /// Whether this node found the member silent itself.
    pub(crate) fn is_accused_here(&self, subject: MemberId) -> bool {
        self.running.get(&subject).is_some_and(|suspicion| suspicion.own)
    }

    pub(crate) fn len(&self) -> usize {
        self.running.len()
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.deadlines.next_due()
    }

    /// Removes one suspicion whose time is over. Returns the member and the suspected version.
    pub(crate) fn pop_due(&mut self, now: Time) -> Option<(MemberId, Version)> {
        let (subject, ()) = self.deadlines.pop_due(now)?;
        Some((subject, self.running.remove(&subject)?.version))
    }

    pub(crate) fn clear(&mut self) {
        *self = Suspicions::default();
    }
}

impl LifeCycle for Suspicions {
    fn forget(&mut self, id: MemberId) {
        self.stop(id);
    }

    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Suspicion, self.next_deadline());
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("suspicions", self.running.len(), size.members_max);
        let accusers = |s: &Suspicion| s.accusers.capacity() * size_of::<MemberId>();
        let accused =
            self.running.values().map(|it| size_of::<(MemberId, Suspicion)>() + accusers(it));
        size.add_heap(self.deadlines.heap_bytes() + accused.sum::<usize>());
    }
}

impl FailureDetector {
    /// Runs a suspicion while the record says suspect, and none otherwise.
    pub(super) fn follow_suspicion(
        &mut self,
        cx: &mut Context<'_>,
        claim: Claim,
        accuser: Option<MemberId>,
    ) {
        let idle = claim.id == cx.table.own_id() || !cx.table.is_member();
        if claim.status() != Status::Suspect || idle {
            self.suspicions.stop(claim.id);
            return;
        }
        let timeout =
            (!cx.has_observers()).then(|| SuspicionTimeout::new(cx.config, cx.table.live_len()));
        self.suspicions.start(cx.now, claim.id, claim.version, accuser, timeout);
        if cx.has_observers() {
            self.back_up(cx, claim);
            self.forward_suspicion(cx, claim.id, accuser);
        }
    }

    /// Declares one suspect failed whose time is over. False if there is none.
    pub(crate) fn next_suspicion_due(&mut self, cx: &mut Context<'_>) -> bool {
        let Some((subject, version)) = self.suspicions.pop_due(cx.now) else { return false };
        let record = cx.table.get(subject).filter(|record| record.claim.version == version);
        if let Some(life) = record.map(|record| record.claim.life()) {
            self.accuse(cx, subject, life, Status::Failed, None);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_state::{Instance, Life, Status};
    use headcount_wire::ClusterId;

    fn version() -> Version {
        let instance = Instance::from_u64(1).expect("not zero");
        Version::new(Life { generation: 1, instance }, 0, Status::Suspect)
    }

    fn lifeguard(live: usize) -> SuspicionTimeout {
        let config = Config::new(ClusterId::of("test"));
        SuspicionTimeout::new(&Config { detector: config::Detector::Lifeguard, ..config }, live)
    }

    fn id(name: &str) -> MemberId {
        MemberId::of(name)
    }

    #[test]
    fn confirmations_shorten_the_timeout_as_published() {
        let timeout = lifeguard(100);
        // alpha 5, log10(100) = 2, beta 6.
        assert_eq!(timeout.after(0), Duration::from_secs(60));
        assert_eq!(timeout.after(3), Duration::from_secs(10));
        let one = timeout.after(1).as_secs_f64();
        assert!((one - (60.0 - 50.0 * 2f64.ln() / 4f64.ln())).abs() < 1e-6, "{one}");
        assert_eq!(timeout.after(9), Duration::from_secs(10));
    }

    #[test]
    fn plain_swim_and_tiny_clusters_start_with_the_minimum_suspicion_timeout() {
        let swim =
            Config { detector: config::Detector::Swim, ..Config::new(ClusterId::of("test")) };
        assert_eq!(SuspicionTimeout::new(&swim, 100).after(0), Duration::from_secs(10));
        assert_eq!(lifeguard(4).after(0), Duration::from_secs(5));
    }

    #[test]
    fn confirmations_are_bounded_and_need_a_new_accuser_of_the_same_version() {
        let mut suspicions = Suspicions::default();
        let subject = id("x");
        suspicions.start(Time::ZERO, subject, version(), Some(id("a")), Some(lifeguard(100)));
        assert!(!suspicions.confirm(subject, version(), id("a")), "the first accuser again");
        let other = Version::new(version().life(), 1, Status::Suspect);
        assert!(!suspicions.confirm(subject, other, id("b")), "another version");
        for accuser in ["b", "c", "d"] {
            assert!(suspicions.confirm(subject, version(), id(accuser)));
            assert_eq!(suspicions.latest_accuser(subject), Some(id(accuser)));
        }
        assert!(!suspicions.confirm(subject, version(), id("e")), "enough");
        assert_eq!(suspicions.next_deadline(), Some(Time::from_millis(10_000)));
    }

    #[test]
    fn a_stopped_suspicion_never_falls_due() {
        let mut suspicions = Suspicions::default();
        suspicions.start(Time::ZERO, id("x"), version(), None, Some(lifeguard(3)));
        suspicions.start(Time::ZERO, id("y"), version(), None, Some(lifeguard(3)));
        suspicions.stop(id("x"));
        assert_eq!(suspicions.pop_due(Time::from_millis(4_999)), None);
        assert_eq!(suspicions.pop_due(Time::from_millis(5_000)), Some((id("y"), version())));
        assert_eq!(suspicions.pop_due(Time::MAX), None);
    }
}
