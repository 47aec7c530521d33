//! Compares adaptive protocol periods with a fixed one, over calm, slow, lossy and jittery links:
//! false suspicions, time to detect a crash, and traffic. In each run, one of 32 hosts dies.
//! `headcount-lab adapt` prints the table.

use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_swim::Detector;

use crate::experiments::common::TrafficMeter;
use crate::network::Latency;
use crate::record::EventKind;
use crate::scenario::{EngineSettings, Fault, Scenario, ScenarioError, Start};
use crate::simulation::Simulation;
use crate::util::random::Random;

const NODES: usize = 32;

const MEASURE_FROM: Duration = Duration::from_secs(60);
const CRASH_AT: Duration = Duration::from_secs(180);
const END: Duration = Duration::from_secs(240);

/// Quality of all links of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkQuality {
    /// 1 ms latency, no loss.
    Calm,
    /// 520 ms latency, so a round trip takes over a second. No loss.
    Slow,
    /// 1 ms latency, 30 % loss.
    Lossy,
    /// Mean latency 250 ms, 99th percentile 1.5 s. No loss.
    Jittery,
}

impl LinkQuality {
    /// All variants.
    pub const ALL: [LinkQuality; 4] =
        [LinkQuality::Calm, LinkQuality::Slow, LinkQuality::Lossy, LinkQuality::Jittery];

    /// Its name in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            LinkQuality::Calm => "calm",
            LinkQuality::Slow => "slow",
            LinkQuality::Lossy => "lossy",
            LinkQuality::Jittery => "jittery",
        }
    }

    fn network(self) -> (Latency, f64) {
        let ms = Duration::from_millis;
        match self {
            LinkQuality::Calm => (Latency::Constant(ms(1)), 0.0),
            LinkQuality::Slow => (Latency::Constant(ms(520)), 0.0),
            LinkQuality::Lossy => (Latency::Constant(ms(1)), 0.3),
            LinkQuality::Jittery => (Latency::LogNormal { median: ms(150), sigma: 1.0 }, 0.0),
        }
    }
}

/// The protocol period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Period {
    /// Always one second.
    Fixed,
    /// From 0.75 s on bad links to 1.5 s on calm ones. Ping timeouts adapt too.
    Adaptive,
}

impl Period {
    /// All variants.
    pub const ALL: [Period; 2] = [Period::Fixed, Period::Adaptive];

    /// Its description in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            Period::Fixed => "fixed 1 s",
            Period::Adaptive => "adaptive 0.75 to 1.5 s",
        }
    }

    fn settings(self, detector: Detector) -> EngineSettings {
        let settings = EngineSettings { detector: Some(detector), ..EngineSettings::default() };
        match self {
            Period::Fixed => settings,
            Period::Adaptive => EngineSettings {
                period: Some(Duration::from_millis(750)),
                period_max: Some(Duration::from_millis(1_500)),
                ..settings
            },
        }
    }
}

/// The result of one run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AdaptiveTrial {
    /// Suspicions of running nodes. Each one counts once for the whole cluster.
    pub suspicions: usize,
    /// Observed time, summed over all nodes, in hours.
    pub node_hours: f64,
    /// Seconds from the crash to the first declared failure. `None` if there was none within a
    /// minute.
    pub detected_s: Option<f64>,
    /// Mean bytes per node and second, with IP and UDP headers.
    pub bytes_per_node_s: f64,
    /// Mean datagrams per node and second.
    pub datagrams_per_node_s: f64,
}

fn scenario(links: LinkQuality, period: Period, detector: Detector, seed: u64) -> Scenario {
    let (latency, loss) = links.network();
    let name = format!("adapt-{}", links.as_str());
    let victim = Random::new(seed, "adapt").below(NODES);
    Scenario::new(&name, NODES, END)
        .engine(period.settings(detector))
        .network(latency, loss)
        .start(Start { known: true, ..Start::default() })
        .fault(Fault::Crash {
            at: CRASH_AT,
            nodes: vec![format!("n{victim}")],
            random: 0,
            silent: true,
        })
}

/// Runs one simulation.
///
/// # Errors
/// [`ScenarioError`] if the settings are invalid.
pub fn play(
    links: LinkQuality,
    period: Period,
    detector: Detector,
    seed: u64,
) -> Result<AdaptiveTrial, ScenarioError> {
    let scenario = scenario(links, period, detector, seed);
    let victim = scenario.faults.iter().find_map(|fault| match fault {
        Fault::Crash { nodes, .. } => nodes.first(),
        _ => None,
    });
    let victim = victim.map(|label| MemberId::of(label));
    let (begins, crash) = (Time::ZERO + MEASURE_FROM, Time::ZERO + CRASH_AT);
    let mut simulation = Simulation::new(&scenario, seed)?;
    simulation.run_until(begins);
    let sending = TrafficMeter::begin(&simulation);
    simulation.run_until(crash);
    let sent = sending.sent(&simulation);
    simulation.run_until(Time::ZERO + END);

    // Suspicions of the same life and incarnation count once, whoever reports them.
    let suspected = simulation.events().filter(|event| {
        let is_suspicion = event.kind == EventKind::Suspected && event.at >= begins;
        is_suspicion && (event.subject != victim || event.at < crash)
    });
    let mut suspicions: Vec<_> =
        suspected.map(|event| (event.subject, event.life, event.incarnation)).collect();
    suspicions.sort_unstable();
    suspicions.dedup();
    let detected = simulation.events().find(|event| {
        event.kind == EventKind::Failed && event.subject == victim && event.at >= crash
    });
    let watched = (END - MEASURE_FROM).as_secs_f64() / 3_600.0;
    let (bytes_per_node_s, datagrams_per_node_s) =
        (sent.bytes_per_node_s(), sent.mean_per_s(|packets| packets.datagrams));
    Ok(AdaptiveTrial {
        suspicions: suspicions.len(),
        node_hours: watched * NODES as f64,
        detected_s: detected.map(|event| event.at.since(crash).as_secs_f64()),
        bytes_per_node_s,
        datagrams_per_node_s,
    })
}
