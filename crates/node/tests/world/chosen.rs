//! Histories that chance rarely draws, and faults that must not make a node doubt.

use std::rc::Rc;
use std::time::Duration;

use headcount::config::Detector;
use headcount::internal::Link;
use headcount::{Doubt, Node};
use tokio::time::{Instant, sleep};

use crate::setup::{Seeds, Setup};
use crate::steps::between;
use crate::world::{SAMPLE, World};
use crate::{SECOND, facts};

const DETECTION: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
enum Step {
    Kill(usize),
    Start(usize),
    Freeze(usize),
    Thaw(usize),
    LeaveAll,
    /// Cuts this many hosts off from the others. A firewall may reject their packets.
    Cut(usize, bool),
}

async fn take(world: &Rc<World>, step: Step) {
    let process = |host| world.process(host).expect("it runs");
    match step {
        Step::Kill(host) => world.crash(&process(host), false).await,
        Step::Start(host) => world.start(host).await,
        Step::Freeze(host) => world.freeze(&process(host)).await,
        Step::Thaw(host) => world.thaw(&process(host)),
        Step::LeaveAll => {
            for process in world.running() {
                world.spawn(async move |world| _ = world.leave(&process, 3 * SECOND).await);
            }
        }
        Step::Cut(count, rejects) => {
            let hosts = Vec::from_iter(0..world.setup.size);
            let link = Link { cut: true, rejects, ..Link::default() };
            world.add_fault((between(&hosts[..count], &hosts[count..]), link));
        }
    }
}

/// Each step is followed by a gap in seconds.
fn assert_right(title: &str, setup: Setup, steps: &[(Step, u32)]) {
    let report = World::run_settled(1, setup, async |world| {
        for (step, gap_s) in steps {
            take(world, *step).await;
            sleep(*gap_s * SECOND).await;
        }
        sleep(4 * DETECTION).await;
    });
    assert!(report.found.is_empty(), "{title}: {:#?}", report.log);
}

#[test]
fn the_doubt_fits_chosen_histories() {
    use Step::*;

    let (drops, rejects) = (Cut(1, false), Cut(1, true));
    for (title, size, steps) in [
        ("crash loop", 2, vec![(Kill(1), 1), (Start(1), 2), (Kill(1), 0)]),
        ("crash at the start", 2, vec![(Kill(1), 9), (Start(1), 1), (Kill(1), 0)]),
        ("crashes in turn", 5, Vec::from_iter((1..5).map(|host| (Kill(host), 10)))),
        ("crashes together", 6, Vec::from_iter((1..6).map(|host| (Kill(host), 0)))),
        ("hang, then kill", 2, vec![(Freeze(1), 20), (Kill(1), 0)]),
        ("long stall", 3, vec![(Freeze(0), 16), (Thaw(0), 0)]),
        ("firewall", 6, vec![(rejects, 0)]),
        ("crash, then firewall", 3, vec![(Kill(2), 3), (rejects, 0)]),
        ("survivor restarts", 2, vec![(Kill(1), 30), (drops, 0), (Kill(0), 1), (Start(0), 0)]),
        ("survivor is last", 2, vec![(Kill(1), 30), (Kill(0), 1), (Start(1), 9), (Start(0), 0)]),
        ("stop together", 2, vec![(LeaveAll, 1), (Start(0), 0), (Start(1), 0)]),
    ] {
        assert_right(title, Setup::plain(size, Detector::Observers), &steps);
    }
    for detector in Detector::ALL {
        let setup = Setup { will: detector != Detector::Observers, ..Setup::plain(3, detector) };
        assert_right("firewall without wills", setup, &[(rejects, 40)]);
    }
}

#[test]
fn a_missing_member_survives_in_a_single_file() {
    let files = vec![true, false, false];
    let setup = Setup { seeds: Seeds::Fixed(2), files, ..Setup::plain(3, Detector::Observers) };
    let report = World::run_settled(1, setup, async |world| {
        for step in [Step::Kill(2), Step::LeaveAll] {
            take(world, step).await;
            sleep(5 * DETECTION).await;
        }
        world.start(1).await;
        world.start(0).await;
        sleep(5 * DETECTION).await;
        assert!(world.running().iter().all(|it| facts::missing(world, it).iter().eq(["n2"])));
    });
    assert!(report.found.is_empty(), "{:#?}", report.log);
}

/// The shortest silence that ends contact is that of an isolation, three periods.
#[test]
fn the_small_side_of_a_partition_does_not_doubt_while_it_hears_a_peer() {
    for seed in headcount_tiers::seeds(0..5, 300) {
        let silences = silences_in_doubt_with_lifeguard(seed);
        assert!(silences.iter().all(|it| *it >= 3 * SECOND), "seed {seed}: {silences:?}");
    }
}

/// Records a fault of `docs/known-faults.md`. Remove both once this test fails.
#[test]
fn lifeguard_still_doubts_if_its_only_peer_is_silent_for_a_stretched_period() {
    assert!((0..100).any(|seed| !silences_in_doubt_with_lifeguard(seed).is_empty()));
}

/// Cuts two hosts off from four. For each sample in which one of the two doubts, returns how long
/// that host has not heard a peer.
fn silences_in_doubt_with_lifeguard(seed: u64) -> Vec<Duration> {
    let setup = Setup { seeds: Seeds::Fixed(6), ..Setup::plain(6, Detector::Lifeguard) };
    let mut silences = Vec::new();
    World::run_settled(seed, setup, async |world| {
        take(world, Step::Cut(2, false)).await;
        for _ in 0..200 {
            sleep(SAMPLE).await;
            for node in [0, 1].map(|host| world.node(host)).iter().filter(|it| it.doubt().is_some())
            {
                let heard = node.contacts().all().into_iter().map(|(_, it)| it.heard).max();
                silences.push(heard.map_or(Duration::MAX, |at| node.elapsed(at)));
            }
        }
    });
    silences
}

/// An agent with sessions may have heard only those just before a stall. It then doubts until a
/// host answers.
const CONTACT_AFTER_STALL: Duration = Duration::from_millis(3);

/// What a healthy node must bear without any doubt.
#[derive(Clone, Copy, Debug)]
enum Strain {
    Stalls,
    Loss,
    TcpOnly,
    HalfDies,
    DetectionTimes,
    FirstPeer,
}

/// For how many milliseconds of `time` the node is alone.
async fn alone_ms(node: &Node, time: Duration) -> usize {
    let mut alone = 0;
    // A doubt that begins with the step may last for only one round trip.
    let pauses = std::iter::repeat_n(1, 20).chain(std::iter::repeat(20));
    let end = Instant::now() + time;
    for pause in pauses.take_while(|_| Instant::now() < end) {
        alone += pause * usize::from(matches!(node.doubt(), Some(Doubt::Alone { .. })));
        sleep(Duration::from_millis(pause as u64)).await;
    }
    alone
}

async fn alone_under(world: &Rc<World>, strain: Strain, sessions: usize) -> usize {
    let (process, size) = (world.process(0).expect("it runs"), world.setup.size);
    if matches!(strain, Strain::FirstPeer) {
        for peer in &world.running()[1..] {
            world.leave(peer, 3 * SECOND).await;
        }
    }
    for _ in 0..sessions {
        world.add_session(&process).await;
    }
    sleep(DETECTION).await;

    let (node, mut alone) = (&process.node, 0);
    match strain {
        Strain::Stalls => {
            for _ in 0..8 {
                world.freeze(&process).await;
                sleep(DETECTION - SECOND).await;
                world.thaw(&process);
                sleep(CONTACT_AFTER_STALL * u32::from(sessions > 0)).await;
                alone += alone_ms(node, DETECTION.mul_f64(2.026)).await;
            }
        }
        Strain::Loss | Strain::TcpOnly => {
            let loss = if matches!(strain, Strain::Loss) { 0.25 } else { 1.0 };
            world.add_fault((
                between(&[0], &Vec::from_iter(1..size)),
                Link { loss, ..Link::default() },
            ));
            alone += alone_ms(node, if sessions == 0 { 300 } else { 40 } * SECOND).await;
        }
        Strain::HalfDies => take(world, Step::Cut((size / 2).max(2), false)).await,
        Strain::DetectionTimes => {
            for (host, seconds) in [(0, 60), (1, 1), (1, 60), (0, 1), (0, 5)] {
                let set =
                    world.node(host).set_parameters(world.setup.detector, seconds * SECOND).await;
                set.expect("a valid time");
                alone += alone_ms(node, (seconds + 2) * SECOND).await;
            }
        }
        Strain::FirstPeer => world.start(1).await,
    }
    alone + alone_ms(node, 3 * DETECTION).await
}

#[test]
fn strain_causes_no_doubt() {
    use Strain::*;

    let (detectors, sizes): (&[_], &[_]) = match headcount_tiers::thorough() {
        true => (&Detector::ALL, &[(2, 0), (6, 0), (4, 10)]),
        false => (&[Detector::Observers], &[(2, 0), (3, 2)]),
    };
    for strain in [Stalls, Loss, TcpOnly, HalfDies, DetectionTimes, FirstPeer] {
        for (&detector, &(size, sessions)) in
            detectors.iter().flat_map(|it| sizes.iter().map(move |size| (it, size)))
        {
            let mut alone = None;
            World::run_settled(1, Setup::plain(size, detector), async |world| {
                alone = Some(alone_under(world, strain, sessions).await);
            });
            assert_eq!(alone, Some(0), "{strain:?} {detector:?} {size}+{sessions}");
        }
    }
}
