//! Planted violations. The detection time is 5 s, and the period 1 s.

use super::*;
use crate::ground_truth::fixture::{at, cluster, life, member};
use LinkState::{Cut, Poor, Sound};

const SOUND: Path = Path { udp: Sound, tcp: Sound };

struct Run {
    checker: Completeness,
    truth: GroundTruth,
    survivors: Vec<Survivor>,
    path: Path,
    now: u64,
}

fn target(node: usize) -> Target {
    Target::of(member(node), life(node))
}

/// Nodes that all show each other as serving.
pub(crate) fn survivors(nodes: usize) -> Vec<Survivor> {
    let listed = |node| Listed {
        target: target(node),
        process: Some(node),
        failed_at: None,
        address: ([10, 0, 0, 1], 7_946).into(),
        generation: 1,
        is_alive: true,
        state: Serving::Serving,
        serving: true,
        unreachable: false,
    };
    let level = HealthLevel::Healthy;
    let survivor = |node| Survivor {
        node,
        process: node,
        cluster: ClusterId::of("test"),
        impaired: false,
        needs_udp: false,
        is_frozen: false,
        backs_off: false,
        health: ClusterHealth { level, present: nodes, suspect: 0, missing: 0, cause: None },
        listed: (0..nodes).filter(|other| *other != node).map(listed).collect(),
    };
    (0..nodes).map(survivor).collect()
}

impl Run {
    fn new(nodes: usize, loss: f64) -> Run {
        let config = Config::new(ClusterId::of("test"));
        let checker = Completeness::new(&config, loss);
        Run { checker, truth: cluster(nodes), survivors: survivors(nodes), path: SOUND, now: 0 }
    }

    /// The last node crashes at 10 s.
    fn with_crash(nodes: usize, loss: f64, path: Path) -> Run {
        let mut run = Run { path, ..Run::new(nodes, loss) };
        run.until(10, |_, _| {});
        run.survivors.pop();
        run.truth.ended(at(10), nodes - 1, Ending::Crashed);
        run
    }

    /// Node 0 shows node 1 as unreachable.
    fn mark_unreachable(&mut self) {
        let listed = &mut self.survivors[0].listed[0];
        (listed.unreachable, listed.serving) = (true, false);
    }

    /// Samples once a second, after `each`. Returns the failed checks.
    fn until(&mut self, end: u64, mut each: impl FnMut(&mut Probes, u64)) -> Vec<String> {
        while self.now < end {
            self.now += 1;
            each(&mut self.checker.probes, self.now);
            self.checker.sampled(at(self.now), &self.truth, &self.survivors, |_, _| self.path);
        }
        let checks = self.checker.finish(&mut Metrics::new());
        checks.into_iter().filter(|check| !check.pass).map(|check| check.name).collect()
    }
}

const FINE: [&str; 0] = [];

fn nothing(_: &mut Probes, _: u64) {}

/// Node 0 pings node 1.
fn ping(probes: &mut Probes, second: u64) {
    probes.pinged(at(second), (0, target(1).process));
}

fn ping_and_ack(probes: &mut Probes, second: u64) {
    ping(probes, second);
    probes.acked(at(second), (0, target(1).process));
}

#[test]
fn a_member_that_stays_reachable_after_unanswered_pings_is_noticed() {
    let mut run = Run::new(3, 0.0);
    assert_eq!(run.until(17, ping), FINE);
    assert_eq!(run.until(18, ping), ["silent_is_unreachable"]);
}

#[test]
fn the_health_must_count_a_silent_member_as_missing() {
    for (nodes, level, present, passes) in [
        (3, HealthLevel::Healthy, 3, false),
        (3, HealthLevel::Healthy, 2, false),
        (3, HealthLevel::Critical, 2, true),
        (20, HealthLevel::Healthy, 20, false),
        (20, HealthLevel::Healthy, 19, true),
    ] {
        let mut run = Run::new(nodes, 0.0);
        run.mark_unreachable();
        run.survivors[0].health = ClusterHealth { level, present, ..run.survivors[0].health };
        assert_eq!(run.until(30, ping).is_empty(), passes, "{level}, {present} of {nodes}");
    }
}

#[test]
fn a_vouch_a_long_pause_or_a_freeze_restarts_the_silence() {
    let vouched = |probes: &mut Probes, second| {
        ping(probes, second);
        if second % 14 == 0 {
            probes.vouched((0, target(1).process));
        }
    };
    assert_eq!(Run::new(3, 0.0).until(60, vouched), FINE);
    let rarely = |probes: &mut Probes, second| {
        if second % 11 == 0 {
            ping(probes, second);
        }
    };
    assert_eq!(Run::new(3, 0.0).until(60, rarely), FINE);
    let mut frozen = Run::new(3, 0.0);
    frozen.survivors[0].impaired = true;
    assert_eq!(frozen.until(60, ping), FINE);
}

#[test]
fn a_dead_member_that_stays_serving_is_noticed_on_any_network() {
    let mut run = Run::with_crash(3, 0.0, Path { udp: Cut, tcp: Cut });
    assert_eq!(run.until(69, nothing), FINE);
    assert_eq!(run.until(70, nothing), ["dead_not_serving"]);

    let mut lone = Run::with_crash(2, 0.0, SOUND);
    lone.mark_unreachable();
    assert_eq!(lone.until(100, nothing), FINE);
}

#[test]
fn connected_survivors_that_keep_a_dead_member_are_noticed() {
    for (udp, tcp, loss, applies) in [
        (Sound, Cut, 0.0, true),
        (Cut, Sound, 0.0, true),
        (Poor, Sound, 0.0, true),
        (Poor, Poor, 0.0, false),
        (Sound, Sound, 0.1, true),
        (Sound, Sound, 0.11, false),
    ] {
        let mut run = Run::with_crash(3, loss, Path { udp, tcp });
        assert_eq!(run.until(29, nothing), FINE);
        assert_eq!(run.until(30, nothing) == ["survivors_agree"], applies, "{udp:?}, {tcp:?}");
    }
}

#[test]
fn survivors_that_fail_the_dead_member_in_time_pass() {
    let mut run = Run::with_crash(3, 0.0, SOUND);
    run.until(29, nothing);
    run.survivors.iter_mut().for_each(|survivor| survivor.listed.truncate(1));
    assert_eq!(run.until(100, nothing), FINE);
}

#[test]
fn a_later_fault_restarts_the_time_of_a_crash() {
    let mut run = Run::with_crash(3, 0.0, SOUND);
    run.checker.disturbed(at(15));
    assert_eq!(run.until(34, nothing), FINE);
    assert_eq!(run.until(35, nothing), ["survivors_agree"]);
}

#[test]
fn an_unreachable_member_that_answers_is_noticed_unless_its_link_loses_datagrams() {
    for (udp, applies) in [(Sound, true), (Cut, true), (Poor, false)] {
        let mut run = Run { path: Path { udp, tcp: Sound }, ..Run::new(3, 0.0) };
        run.mark_unreachable();
        assert_eq!(run.until(10, ping_and_ack), FINE);
        assert_eq!(run.until(11, ping_and_ack) == ["answering_is_reachable"], applies, "{udp:?}");
    }
}

#[test]
fn a_node_that_never_pings_an_unreachable_member_again_is_noticed() {
    let mut run = Run::new(3, 0.0);
    run.mark_unreachable();
    assert_eq!(run.until(59, nothing), FINE);
    assert_eq!(run.until(60, nothing), ["answering_is_reachable"]);
}
