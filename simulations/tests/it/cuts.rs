//! Every way to cut the links of a small cluster. The nodes' events are judged directly, so no
//! checker can excuse them.

use std::collections::BTreeSet;

use headcount_sim::{EventKind, Scenario, Simulation};
use headcount_state::{MemberId, Time};

const CUT_S: u64 = 20;
const TAG_S: u64 = 110;
const HEAL_S: u64 = 140;
const END_S: u64 = 170;

/// From a node to another.
type Link = (usize, usize);

/// A cluster in which these directions are cut for two minutes.
struct Case {
    nodes: usize,
    cut: BTreeSet<Link>,
    seed: u64,
}

impl Case {
    /// Each bit of `mask` cuts both directions between two nodes.
    fn two_way(nodes: usize, mask: u128) -> Case {
        let pairs = select(links(nodes).filter(|(a, b)| a < b), mask);
        let cut = pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect();
        Case { nodes, cut, seed: 1 + (mask % 1_000) as u64 }
    }

    /// Each bit of `mask` cuts one direction.
    #[cfg(feature = "release-tests")]
    fn one_way(nodes: usize, mask: u128) -> Case {
        Case { nodes, cut: select(links(nodes), mask).collect(), seed: 1 + (mask % 1_000) as u64 }
    }

    fn is_intact(&self, (a, b): Link) -> bool {
        !self.cut.contains(&(a, b)) && !self.cut.contains(&(b, a))
    }

    /// The pairs of different nodes that a path of intact links joins.
    fn connected(&self) -> BTreeSet<Link> {
        let mut pairs: BTreeSet<Link> =
            links(self.nodes).filter(|it| self.is_intact(*it)).collect();
        for via in 0..self.nodes {
            let joins = |(a, b): &Link| pairs.contains(&(*a, via)) && pairs.contains(&(via, *b));
            pairs.extend(links(self.nodes).filter(joins).collect::<Vec<_>>());
        }
        pairs
    }

    fn scenario(&self, settings: &str) -> String {
        let cut = |(a, b): &Link| {
            format!(
                "{{ kind = 'cut', at = '{CUT_S}s', until = '{HEAL_S}s', from = ['n{a}'], to = ['n{b}'] }},\n"
            )
        };
        format!(
            "name = 'cuts'\nnodes = {}\nduration = '{END_S}s'\nwills.enabled = true\n{settings}\nfaults = [\n{}\
             {{ kind = 'tag', at = '{TAG_S}s', nodes = ['n0'], tags = {{ k = 'v' }} }},\n]",
            self.nodes,
            self.cut.iter().map(cut).collect::<String>(),
        )
    }

    /// What went wrong, each as its kind and the link or check.
    fn faults(&self, settings: &str) -> Vec<(Fault, String)> {
        let scenario = Scenario::from_toml(&self.scenario(settings)).expect("a valid scenario");
        let mut simulation = Simulation::new(&scenario, self.seed).expect("a valid scenario");
        let (connected, mut faults) = (self.connected(), Vec::new());
        let mut add = |fault, (a, b): Link| faults.push((fault, format!("n{b} at n{a}")));
        let ids: Vec<MemberId> =
            (0..self.nodes).map(|it| MemberId::of(&format!("n{it}"))).collect();
        let shown = |simulation: &Simulation, (a, b): Link| simulation.engine(a)?.member(ids[b]);

        simulation.run_until(Time::from_millis(HEAL_S * 1_000 - 1));
        for event in simulation.events() {
            let Some(member) = ids.iter().position(|id| Some(*id) == event.subject) else {
                continue;
            };
            let link = (event.observer, member);
            match event.kind {
                EventKind::Failed if connected.contains(&link) => add(Fault::Failed, link),
                EventKind::Unreachable if self.is_intact(link) => add(Fault::Marked, link),
                EventKind::Reachable if !self.is_intact(link) => add(Fault::MarkEnded, link),
                _ => {}
            }
        }
        for link in links(self.nodes) {
            let member = shown(&simulation, link).expect("a known member");
            if !self.is_intact(link) && member.is_serving() {
                add(Fault::Unmarked, link);
            }
            if link.1 == 0 && connected.contains(&link) && member.tags().is_empty() {
                add(Fault::Unspread, link);
            }
        }

        simulation.run_until(Time::from_millis(END_S * 1_000));
        for link in links(self.nodes) {
            if shown(&simulation, link).is_none_or(|it| !it.is_live() || it.is_unreachable()) {
                add(Fault::Unhealed, link);
            }
        }
        let report = simulation.report();
        let failed = headcount_sim::swarm::failed_checks(&report);
        faults.extend(failed.map(|check| (Fault::Check, check.detail.clone())));
        faults
    }

    /// Allows only the limits that the engine's `link_test.rs`, `neighbor.rs` and `sweep.rs` state.
    /// The simulator's checks still judge each verdict.
    #[cfg(feature = "release-tests")]
    fn assert_guarantees(&self) {
        let neighbors =
            |a: usize| (0..self.nodes).filter(move |b| a != *b && self.is_intact((a, *b)));
        let is_near = |(a, b): Link| neighbors(a).any(|via| via == b || self.is_intact((via, b)));
        let has_enough_links = |node: usize| neighbors(node).count() * 5 >= self.nodes - 1;
        let is_dense = links(self.nodes).all(is_near) && (0..self.nodes).all(has_enough_links);
        let allowed: &[Fault] = match (is_dense, self.nodes) {
            (true, ..=9) => &[],
            (true, _) => &[Fault::Unmarked],
            (false, _) => &[Fault::Failed, Fault::Unmarked, Fault::Unspread],
        };
        self.assert_right("", allowed);
    }

    /// Panics with the scenario if the run has any fault that is not `allowed`.
    fn assert_right(&self, settings: &str, allowed: &[Fault]) {
        let mut faults = self.faults(settings);
        faults.retain(|(fault, _)| !allowed.contains(fault));
        assert!(
            faults.is_empty(),
            "{faults:?}\nsave this as cuts.toml, and run: headcount sim replay cuts.toml --seed {}\n{}",
            self.seed,
            self.scenario(settings)
        );
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A node has declared a member failed to which it has a path.
    Failed,
    /// A node has shown a member as unreachable over an intact link.
    Marked,
    /// A node has shown a member as reachable again over a cut link.
    MarkEnded,
    /// After two minutes, a node still gives work to a member to which its link is cut.
    Unmarked,
    /// After 30 s, a node lacks the tag of a member to which it has a path.
    Unspread,
    /// 30 s after all links have returned, a node shows a member as failed or unreachable.
    Unhealed,
    /// A check of the simulator has failed.
    Check,
}

fn links(nodes: usize) -> impl Iterator<Item = Link> {
    (0..nodes).flat_map(move |a| (0..nodes).map(move |b| (a, b))).filter(|(a, b)| a != b)
}

fn select(links: impl Iterator<Item = Link>, mask: u128) -> impl Iterator<Item = Link> {
    links.enumerate().filter(move |(bit, _)| mask >> bit & 1 == 1).map(|(_, link)| link)
}

fn assert_every_cut_is_right(nodes: usize, settings: &str) {
    for mask in 0..1 << (nodes * (nodes - 1) / 2) {
        Case::two_way(nodes, mask).assert_right(settings, &[]);
    }
}

#[test]
fn no_cut_among_up_to_four_members_removes_a_connected_member() {
    (2..=4).for_each(|nodes| assert_every_cut_is_right(nodes, ""));
}

#[cfg(feature = "system-tests")]
#[test]
fn no_cut_among_five_members_removes_a_connected_member() {
    let step = if cfg!(feature = "release-tests") { 1 } else { 7 };
    (0..1 << 10).step_by(step).for_each(|mask| Case::two_way(5, mask).assert_right("", &[]));
}

/// In the chain n0, n1, n3, n4, n2, gossip alone brings a suspicion too late in about one run of a
/// hundred.
#[test]
fn the_members_of_a_chain_refute_in_time() {
    let seeds = if cfg!(feature = "release-tests") { 200..600 } else { 223..224 };
    seeds.for_each(|seed| Case { seed, ..Case::two_way(5, 222) }.assert_right("", &[]));
}

#[cfg(feature = "release-tests")]
#[test]
fn no_cut_among_five_members_removes_a_connected_member_with_tables_and_encryption() {
    assert_every_cut_is_right(5, "sealed = true\nengine.gossip = 'tables'");
}

/// Masks in which each bit is set with a probability of one half or one quarter, in turn.
#[cfg(feature = "release-tests")]
fn random_masks(seed: u64, count: usize) -> impl Iterator<Item = u128> {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    (0..count).map(move |number| {
        let (mask, other) = (rng.random::<u128>(), rng.random::<u128>());
        if number % 2 == 0 { mask } else { mask & other }
    })
}

#[cfg(feature = "release-tests")]
#[test]
fn one_way_cuts_keep_the_guarantees() {
    let every_cut_of_three = (0..1 << 6).map(|mask| Case::one_way(3, mask));
    let samples = (4..=6).flat_map(|nodes| {
        random_masks(nodes as u64, 100).map(move |mask| Case::one_way(nodes, mask))
    });
    every_cut_of_three.chain(samples).for_each(|case| case.assert_guarantees());
}

#[cfg(feature = "release-tests")]
#[test]
fn cuts_among_six_to_twelve_members_keep_the_guarantees() {
    for nodes in 6..=12 {
        random_masks(nodes as u64, 40)
            .for_each(|mask| Case::two_way(nodes, mask).assert_guarantees());
    }
}
