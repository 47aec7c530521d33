//! Lossy zones, and the cuts between zones that real networks have. The nodes' views and events are
//! judged directly, so no checker can excuse them.

use std::collections::BTreeSet;

use headcount_sim::{EventKind, Scenario, Simulation};
use headcount_state::{MemberId, Reason, Time};

type Group = Vec<usize>;

/// Each is from a group to another.
type Cuts = Vec<(Group, Group)>;

/// From a node to another.
type Link = (usize, usize);

const SHAPES: [&str; 6] = ["zones", "one-way", "witness", "hub", "rack", "host"];

/// The cut directions of a shape. All members stay connected through others.
fn cuts(shape: &str, size: usize) -> Cuts {
    let every = |first, step| Vec::from_iter((first..size).step_by(step));
    let pairs = match shape {
        // Two of three zones lose their link, or one direction of it.
        "zones" => vec![(every(0, 3), every(1, 3))],
        "one-way" => return vec![(every(0, 3), every(1, 3))],
        // Two sites lose their link, and a third site has one member.
        "witness" => vec![(every(1, 2), every(2, 2))],
        // Three networks are peered with a hub, but not with each other.
        "hub" => [(1, 2), (1, 3), (2, 3)].map(|(a, b)| (every(a, 4), every(b, 4))).into(),
        // Three hosts lose a quarter of the cluster, or one host loses a zone.
        "rack" => vec![(vec![1, 2, 3], every(4, 4))],
        "host" => vec![(vec![2], every(1, 3))],
        _ => panic!("{shape} is no shape"),
    };
    pairs.into_iter().flat_map(|(a, b)| [(a.clone(), b.clone()), (b, a)]).collect()
}

/// Gives the hosts other names, which decide who observes whom. The naming 0 changes nothing.
fn renamed(cuts: Cuts, size: usize, naming: u64) -> Cuts {
    let mut numbers = Vec::from_iter(0..size);
    if naming > 0 {
        numbers.sort_by_key(|number| MemberId::of(&format!("{naming} {number}")));
    }
    let rename = |group: Group| group.into_iter().map(|node| numbers[node]).collect();
    cuts.into_iter().map(|(from, to)| (rename(from), rename(to))).collect()
}

fn names(group: &[usize]) -> Vec<String> {
    group.iter().map(|node| format!("n{node}")).collect()
}

fn cut_faults(cuts: &Cuts, at_s: u64, until_s: u64) -> String {
    let fault = |(from, to): &(Group, Group)| {
        let (from, to) = (names(from), names(to));
        format!(
            "{{ kind = 'cut', at = '{at_s}s', until = '{until_s}s', from = {from:?}, to = {to:?} }},\n"
        )
    };
    cuts.iter().map(fault).collect()
}

/// The links over which no request gets an answer.
fn broken_links(cuts: &Cuts) -> BTreeSet<Link> {
    let mut links = BTreeSet::new();
    for (from, to) in cuts {
        links.extend(from.iter().flat_map(|a| to.iter().flat_map(|b| [(*a, *b), (*b, *a)])));
    }
    links
}

struct Run {
    simulation: Simulation,
    ids: Vec<MemberId>,
    /// How to repeat the run.
    replay: String,
}

impl Run {
    fn new(size: usize, faults: &str, seed: u64) -> Run {
        let text = format!(
            "name = 'zones'\nnodes = {size}\nduration = '400s'\nwills.enabled = true\nfaults = [\n{faults}]"
        );
        let scenario = Scenario::from_toml(&text).expect("a valid scenario");
        let mut simulation = Simulation::new(&scenario, seed).expect("a valid scenario");
        simulation.keep_events(usize::MAX);
        let ids = (0..size).map(|node| MemberId::of(&format!("n{node}"))).collect();
        let replay = format!(
            "save this as zones.toml, and run: headcount sim replay zones.toml --seed {seed}\n{text}"
        );
        Run { simulation, ids, replay }
    }

    /// The links whose first node shows the second as failed or unreachable at this time.
    fn avoided_at(&mut self, at_s: u64) -> BTreeSet<Link> {
        self.simulation.run_until(Time::from_millis(at_s * 1_000));
        let links = (0..self.ids.len()).flat_map(|a| (0..self.ids.len()).map(move |b| (a, b)));
        let is_avoided = |(a, b): &Link| {
            let shown = self.simulation.engine(*a).map(|engine| engine.member(self.ids[*b]));
            shown.is_some_and(|member| {
                member.is_none_or(|member| !member.is_live() || member.is_unreachable())
            })
        };
        links.filter(is_avoided).collect()
    }

    fn assert_avoids(&mut self, at_s: u64, expected: &BTreeSet<Link>) {
        let wrong = &self.avoided_at(at_s) ^ expected;
        assert!(wrong.is_empty(), "wrong at {at_s} s: {wrong:?}\n{}", self.replay);
    }

    /// The links with such an event since this time.
    fn reported(&self, kind: EventKind, since_s: u64) -> BTreeSet<Link> {
        let events = self
            .simulation
            .events()
            .filter(|event| event.kind == kind && event.at.as_millis() >= since_s * 1_000);
        events
            .filter_map(|event| {
                Some((event.observer, self.ids.iter().position(|id| Some(*id) == event.subject)?))
            })
            .collect()
    }
}

/// Each cut lasts three minutes, and returns 15 s after it has healed.
fn assert_no_work_crosses_a_cut(
    size: usize,
    naming: u64,
    shapes: impl IntoIterator<Item = &'static str>,
) {
    for shape in shapes {
        let cuts = renamed(cuts(shape, size), size, naming);
        let faults = cut_faults(&cuts, 20, 200) + &cut_faults(&cuts, 215, 280);
        let (mut run, broken) = (Run::new(size, &faults, 1), broken_links(&cuts));
        run.assert_avoids(80, &broken);
        run.assert_avoids(199, &broken);
        assert_eq!(run.reported(EventKind::Suspected, 140), [].into(), "{}", run.replay);
        assert_eq!(run.reported(EventKind::Failed, 0), [].into(), "{}", run.replay);
        run.assert_avoids(275, &broken);
        run.assert_avoids(310, &[].into());
        assert_eq!(&run.reported(EventKind::Unreachable, 0) - &broken, [].into(), "{}", run.replay);
    }
}

#[test]
fn no_work_crosses_a_cut_between_zones_of_12_members() {
    for naming in headcount_tiers::seeds(0..2, 6) {
        assert_no_work_crosses_a_cut(12, naming, SHAPES);
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn no_work_crosses_a_cut_between_zones_of_30_members() {
    for naming in headcount_tiers::seeds(0..2, 4) {
        assert_no_work_crosses_a_cut(30, naming, SHAPES);
    }
}

/// One host of 30 loses its links to one of three zones.
fn assert_zone_avoids_host(host: usize, zone: usize) {
    let zone = Vec::from_iter((zone..30).step_by(3));
    let cuts = vec![(vec![host], zone.clone()), (zone, vec![host])];
    let mut run = Run::new(30, &cut_faults(&cuts, 20, 110), 1);
    let versions_at = |run: &mut Run, at_s: u64| {
        run.simulation.run_until(Time::from_millis(at_s * 1_000));
        let engines = (0..30).map(|node| run.simulation.engine(node).expect("a running node"));
        Vec::from_iter(engines.map(|engine| engine.table().own_attributes().version))
    };
    let settled = versions_at(&mut run, 80);
    assert!(versions_at(&mut run, 108) == settled, "reports keep changing\n{}", run.replay);
    run.assert_avoids(109, &broken_links(&cuts));
    run.assert_avoids(140, &[].into());
    assert_eq!(run.reported(EventKind::Failed, 0), [].into(), "{}", run.replay);
}

#[test]
fn a_zone_avoids_a_lost_host_that_it_does_not_observe() {
    assert_zone_avoids_host(6, 2);
}

#[test]
fn the_reports_of_a_lost_host_do_not_overload_a_slow_third_zone() {
    let [lost, slow] = [0, 1].map(|zone| Vec::from_iter((zone..30).step_by(3)));
    let cuts = vec![(vec![2], lost.clone()), (lost, vec![2])];
    let limit = format!(
        "{{ kind = 'bandwidth', at = '10s', kbit_per_s = 96, queue = '1s', nodes = {:?} }}",
        names(&slow)
    );
    let mut run = Run::new(30, &(cut_faults(&cuts, 20, 200) + &limit), 1);
    run.avoided_at(105);
    assert_eq!(run.reported(EventKind::Failed, 0), [].into(), "{}", run.replay);
}

#[cfg(feature = "release-tests")]
#[test]
fn every_zone_avoids_every_lost_host() {
    for host in 0..30 {
        (1..3).for_each(|step| assert_zone_avoids_host(host, (host + step) % 3));
    }
}

#[cfg(feature = "release-tests")]
#[test]
fn no_work_crosses_a_cut_between_zones_of_90_members() {
    // A single witness is found too late at this size. See `docs/known-faults.md`.
    assert_no_work_crosses_a_cut(90, 0, SHAPES.into_iter().filter(|shape| *shape != "witness"));
}

#[cfg(feature = "system-tests")]
#[test]
fn a_host_that_dies_during_a_cut_fails_everywhere_within_four_detection_times() {
    for (shape, dead) in SHAPES.into_iter().flat_map(|shape| [(shape, 4), (shape, 5)]) {
        let death = format!("{{ kind = 'power-off', at = '70s', nodes = ['n{dead}'] }}");
        let mut run = Run::new(30, &(cut_faults(&cuts(shape, 30), 20, 200) + &death), 1);
        run.avoided_at(90);
        let expected = (0..30).filter(|node| *node != dead).map(|node| (node, dead)).collect();
        assert_eq!(run.reported(EventKind::Failed, 0), expected, "{}", run.replay);
    }
}

/// A bad link is tried once in eight periods, and a measurement takes six.
#[test]
fn a_cut_that_heals_onto_a_lossy_network_needs_no_further_measurements() {
    for seed in 1..=4 {
        let faults =
            cut_faults(&cuts("zones", 12), 20, 100) + "{ kind = 'loss', at = '100s', rate = 0.1 }";
        Run::new(12, &faults, seed).assert_avoids(120, &[].into());
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn a_ping_that_is_lost_after_a_heal_does_not_cost_a_detection_time() {
    let faults =
        cut_faults(&cuts("zones", 30), 20, 80) + "{ kind = 'loss', at = '80s', rate = 0.1 }";
    let avoided: usize = (1..=4).map(|seed| Run::new(30, &faults, seed).avoided_at(85).len()).sum();
    // A fifth of the pings get no ack, so waiting for the next regular ping would leave over a
    // tenth of the links.
    assert!(avoided * 10 < 4 * broken_links(&cuts("zones", 30)).len(), "{avoided}");
}

/// Only the links of observers, about a third here, need a measurement.
#[cfg(feature = "system-tests")]
#[test]
fn most_links_get_work_within_two_periods_of_a_heal() {
    for heal_s in 60..65 {
        let mut run = Run::new(30, &cut_faults(&cuts("zones", 30), 20, heal_s), 1);
        let avoided = run.avoided_at(heal_s + 2).len();
        assert!(avoided * 2 < broken_links(&cuts("zones", 30)).len(), "{avoided}\n{}", run.replay);
    }
}

#[test]
fn a_lost_vouch_does_not_expel_a_small_site() {
    let faults = "{ kind = 'loss', at = '20s', rate = 0.7, from = ['n0-n3'], to = ['n4-n5'] },
                  { kind = 'loss', at = '20s', rate = 0.7, from = ['n4-n5'], to = ['n0-n3'] }";
    for seed in 1..=6 {
        let mut run = Run::new(6, faults, seed);
        run.avoided_at(400);
        assert!(
            run.simulation.events().all(|event| event.reason != Some(Reason::Link)),
            "{}",
            run.replay
        );
    }
}

/// The share of three minutes in which healthy nodes give work to the first `lossy` members.
fn share_of_work((lossy, size): (usize, usize), (rate, direction): (f64, &str), seed: u64) -> f64 {
    let nodes = names(&Vec::from_iter(1..=lossy));
    let fault = format!(
        "{{ kind = 'loss', at = '20s', rate = {rate}, direction = '{direction}', nodes = {nodes:?} }}"
    );
    let (mut run, is_lossy) =
        (Run::new(size, &fault, seed), |node: &usize| (1..=lossy).contains(node));
    let avoided =
        (21..=200).flat_map(|at_s| run.avoided_at(at_s)).filter(|(a, _)| !is_lossy(a)).count();
    let accused = &run.reported(EventKind::Failed, 0) | &run.reported(EventKind::Unreachable, 0);
    assert_eq!(accused.iter().find(|(a, b)| !is_lossy(a) && !is_lossy(b)), None, "{}", run.replay);
    1.0 - avoided as f64 / (lossy * (size - lossy) * 180) as f64
}

#[cfg(feature = "release-tests")]
#[test]
fn lossy_members_get_little_work_and_harm_no_healthy_member() {
    let mut shares = Vec::new();
    for members in [(1, 5), (2, 5), (2, 6), (3, 9), (6, 24)] {
        for loss in [(0.6, "both"), (0.8, "both"), (0.8, "in"), (0.8, "out")] {
            shares.extend((1..=4).map(|seed| share_of_work(members, loss, seed)));
        }
    }
    let mean = shares.iter().sum::<f64>() / shares.len() as f64;
    assert!(mean <= 0.13, "{mean:.3} from {shares:.2?}");
}
