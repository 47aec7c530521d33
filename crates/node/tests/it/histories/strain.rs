//! Faults that must not make a node doubt.

use std::time::Duration;

use headcount::config::Detector;
use headcount::{Doubt, Node};
use tokio::time::{Instant, sleep};

use super::setup::Setup;
use super::steps::Step;
use super::world::{Link, World, name};
use super::{DETECTION, PERIOD, SETTLE, in_virtual_time};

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

async fn alone_under(strain: Strain, detector: Detector, size: usize, sessions: usize) -> usize {
    let size = if matches!(strain, Strain::FirstPeer) { 1 } else { size };
    let mut world = World::new(1, Setup::new(size, detector)).await;
    for _ in 0..sessions {
        world.add_session(0).await;
    }
    sleep(DETECTION).await;

    let node = world.node(0).clone();
    let mut alone = 0;
    match strain {
        Strain::Stalls => {
            for _ in 0..8 {
                world.take(Step::Freeze(0)).await;
                sleep(DETECTION - PERIOD).await;
                world.take(Step::Thaw(0)).await;
                if sessions > 0 {
                    sleep(CONTACT_AFTER_STALL).await;
                }
                alone += alone_ms(&node, DETECTION.mul_f64(2.026)).await;
            }
        }
        Strain::Loss | Strain::TcpOnly => {
            let share = if matches!(strain, Strain::Loss) { 0.25 } else { 1.0 };
            world.cluster.lose(share, world.names(0), world.peers(0).map(name));
            world.cluster.lose(share, world.peers(0).map(name), world.names(0));
            alone += alone_ms(&node, if sessions == 0 { 300 } else { 40 } * PERIOD).await;
        }
        Strain::HalfDies => {
            let side = Vec::from_iter((size / 2).max(2)..size);
            world.take(Step::Cut { side, outward: Link::Drops, inward: Link::Drops }).await;
        }
        Strain::DetectionTimes => {
            for (host, seconds) in [(0, 60), (1, 1), (1, 60), (0, 1), (0, 5)] {
                world.node(host).set_parameters(detector, seconds * PERIOD).await.expect("valid");
                alone += alone_ms(&node, (seconds + 2) * PERIOD).await;
            }
        }
        Strain::FirstPeer => _ = world.cluster.add("peer", |it| it.detector(detector)).await,
    }
    alone + alone_ms(&node, SETTLE).await
}

#[test]
fn strain_causes_no_doubt() {
    use Strain::*;

    let (detectors, sizes): (&[_], &[_]) = match headcount_tiers::thorough() {
        true => (&Detector::ALL, &[(2, 0), (6, 0), (4, 10)]),
        false => (&[Detector::Observers], &[(2, 0), (3, 2)]),
    };
    let mut wrong = Vec::new();
    for strain in [Stalls, Loss, TcpOnly, HalfDies, DetectionTimes, FirstPeer] {
        for &detector in detectors {
            for &(size, sessions) in sizes {
                let ms = in_virtual_time(alone_under(strain, detector, size, sessions));
                let case = format!("{strain:?} {detector:?} {size}+{sessions}: {ms} ms");
                wrong.extend((ms > 0).then_some(case));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
