//! Histories that chance rarely draws.

use std::time::Duration;

use headcount::config::Detector;
use tokio::time::Instant;

use super::setup::Setup;
use super::steps::Step;
use super::world::{Link, World};
use super::{DETECTION, PERIOD, SAMPLE, SETTLE, in_virtual_time};

/// Each step is followed by a gap in seconds.
#[test]
fn the_doubt_fits_chosen_histories() {
    use Step::{Cut, Freeze, Kill, Leave, Start, Thaw};

    let cut = |link| Cut { side: vec![0], outward: link, inward: link };
    let (drops, rejects) = (|| cut(Link::Drops), || cut(Link::Rejects));
    let mut wrong = Vec::new();
    for (title, size, steps) in [
        ("crash loop", 2, vec![(Kill(1), 1), (Start(1), 2), (Kill(1), 0)]),
        ("crash at the start", 2, vec![(Kill(1), 9), (Start(1), 1), (Kill(1), 0)]),
        ("crashes in turn", 5, Vec::from_iter((1..5).map(|host| (Kill(host), 10)))),
        ("crashes together", 6, Vec::from_iter((1..6).map(|host| (Kill(host), 0)))),
        ("hang, then kill", 2, vec![(Freeze(1), 20), (Kill(1), 0)]),
        ("long stall", 3, vec![(Freeze(0), 16), (Thaw(0), 0)]),
        ("firewall", 6, vec![(rejects(), 0)]),
        ("crash, then firewall", 3, vec![(Kill(2), 3), (rejects(), 0)]),
        ("survivor restarts", 2, vec![(Kill(1), 30), (drops(), 0), (Kill(0), 1), (Start(0), 0)]),
        (
            "survivor returns last",
            2,
            vec![(Kill(1), 30), (Kill(0), 1), (Start(1), 9), (Start(0), 0)],
        ),
        ("stop together", 2, vec![(Leave(vec![0, 1]), 1), (Start(0), 0), (Start(1), 0)]),
    ] {
        let found = in_virtual_time(async {
            let mut world = World::new(1, Setup::new(size, Detector::Observers)).await;
            for (step, gap_s) in steps {
                world.take(step).await;
                world.wait(gap_s * PERIOD).await;
            }
            world.wait(SETTLE + DETECTION).await;
            world.wrong
        });
        wrong.extend(found.iter().map(|kind| format!("{title}: {kind:?}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_node_without_wills_doubts_behind_a_rejecting_firewall() {
    for detector in Detector::ALL {
        in_virtual_time(async {
            let setup = Setup { will: detector != Detector::Observers, ..Setup::new(3, detector) };
            let mut world = World::new(1, setup).await;
            world
                .take(Step::Cut { side: vec![0], outward: Link::Rejects, inward: Link::Rejects })
                .await;
            world.wait(4 * SETTLE).await;
            assert!(world.wrong.is_empty(), "{:#?}", world.log);
        });
    }
}

/// The shortest silence that ends contact is that of an isolation, three periods.
#[test]
fn the_small_side_of_a_partition_does_not_doubt_while_it_hears_a_peer() {
    for seed in headcount_tiers::seeds(0..5, 300) {
        let silences = in_virtual_time(silences_in_doubt_with_lifeguard(seed));
        assert!(silences.iter().all(|it| *it >= 3 * PERIOD), "seed {seed}: {silences:?}");
    }
}

/// Records a fault of `docs/known-faults.md`. Remove both once this test fails.
#[test]
fn lifeguard_still_doubts_if_its_only_peer_is_silent_for_a_stretched_period() {
    assert!(!in_virtual_time(silences_in_doubt_with_lifeguard(3)).is_empty());
}

/// Cuts two hosts off from four. For each sample in which one of the two doubts, returns how long
/// that host has not heard a peer.
async fn silences_in_doubt_with_lifeguard(seed: u64) -> Vec<Duration> {
    let setup = Setup { seeds: 6, ..Setup::new(6, Detector::Lifeguard) };
    let mut world = World::new(seed, setup).await;
    let side = vec![2, 3, 4, 5];
    world.take(Step::Cut { side, outward: Link::Drops, inward: Link::Drops }).await;

    let mut silences = Vec::new();
    let end = Instant::now() + SETTLE + DETECTION;
    while Instant::now() < end {
        world.wait(SAMPLE).await;
        for node in [world.node(0), world.node(1)].into_iter().filter(|it| it.doubt().is_some()) {
            let heard = node.contacts().all().into_iter().map(|(_, contact)| contact.heard).max();
            silences.push(heard.map_or(Duration::MAX, |at| node.elapsed(at)));
        }
    }
    silences
}
