//! Measures one run of an experiment.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::{MemberId, Time};

use crate::record::EventKind;
use crate::simulation::Simulation;

/// The results of one run. Times are in seconds since the freeze or crash.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Trial {
    /// Failures of healthy nodes, reported by any node: FP of the paper.
    pub false_positives: u64,
    /// Failures of healthy nodes, reported by healthy nodes: FP- of the paper.
    pub false_positives_at_healthy: u64,
    /// Number of healthy nodes that were declared failed.
    pub healthy_failed: u64,
    /// First suspicion of each faulty node by a healthy one.
    pub first_suspicion_s: Vec<f64>,
    /// First declared failure of each faulty node at a healthy one.
    pub first_detection_s: Vec<f64>,
    /// When all healthy nodes had declared it failed, for each faulty node.
    pub dissemination_s: Vec<f64>,
    /// Datagrams and stream frames in the whole run.
    pub messages: u64,
    /// Bytes of these messages, without IP, UDP and TCP headers.
    pub bytes: u64,
    /// Virtual time in seconds.
    pub virtual_s: f64,
}

/// What healthy nodes reported about one faulty node.
#[derive(Default)]
struct Noticed {
    suspected: Option<Time>,
    failed: Option<Time>,
    by: BTreeSet<usize>,
    all: Option<Time>,
}

impl Trial {
    /// Measures a run in which nodes froze or crashed at `at`.
    pub(crate) fn of(simulation: &Simulation, at: Time) -> Trial {
        let faulty = simulation.faulted();
        let members = faulty.iter().map(|node| (simulation.world().nodes[*node].name.id(), *node));
        let faulty_members: BTreeMap<MemberId, usize> = members.collect();
        let healthy = simulation.len() - faulty.len();

        let mut accused = BTreeSet::new();
        let mut noticed: BTreeMap<usize, Noticed> = BTreeMap::new();
        let mut trial = Trial { virtual_s: simulation.now().as_secs_f64(), ..Trial::default() };
        for event in simulation.events().filter(|event| event.at >= at) {
            let at_healthy = !faulty.contains(&event.observer);
            let subject = event.subject.and_then(|member| faulty_members.get(&member));
            match (event.kind, subject) {
                (EventKind::Failed, None) => {
                    trial.false_positives += 1;
                    accused.extend(event.subject);
                    trial.false_positives_at_healthy += u64::from(at_healthy);
                }
                (EventKind::Suspected, Some(node)) if at_healthy => {
                    let noticed = noticed.entry(*node).or_default();
                    noticed.suspected.get_or_insert(event.at);
                }
                (EventKind::Failed, Some(node)) if at_healthy => {
                    let noticed = noticed.entry(*node).or_default();
                    noticed.failed.get_or_insert(event.at);
                    noticed.by.insert(event.observer);
                    if noticed.by.len() == healthy {
                        noticed.all.get_or_insert(event.at);
                    }
                }
                _ => {}
            }
        }

        trial.healthy_failed = accused.len() as u64;
        let after = |moment: Option<Time>| moment.map(|moment| moment.since(at).as_secs_f64());
        let all = || noticed.values();
        trial.first_suspicion_s = all().filter_map(|n| after(n.suspected)).collect();
        trial.first_detection_s = all().filter_map(|n| after(n.failed)).collect();
        trial.dissemination_s = all().filter_map(|n| after(n.all)).collect();
        (trial.messages, trial.bytes) = simulation.world().checkers.traffic.total();
        trial
    }
}
