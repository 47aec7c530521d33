//! Checks the readmission that `docs/detection.md` promises, for the detection time D.
//!
//! | check | requires |
//! |---|---|
//! | `returned_is_alive` | 2 D after the outage of a single member, every node shows it as alive |
//! | `returned_is_serving` | after one more D it gets work, unless it has failed more than three times in ten minutes |
//!
//! An outage is any time in which the member is frozen or slow, or a fault affects its links. It
//! counts only if it begins while all members list each other, and no other member has one
//! meanwhile. The times count from the last step of any fault. A member may wait to rejoin if its
//! link lost packets, or worked for less than 2 D between two outages.
//!
//! The metric `serving_changes` counts how often the serving state of such a member, or its place
//! in key assignments, has changed at the node that saw the most changes.
//!
//! # The guarantee
//! With default settings and up to 100 members:
//!
//! 1. Within 2 D after its links work again, every node shows a single returning member as alive,
//!    however often it has failed, unless the member is banned, displaced or lossy.
//! 2. With at most three outages in ten minutes, the member serves at most D after it is shown as
//!    alive.
//! 3. Suppose that one member fails at least once a minute, and that half of its pool (the live
//!    members with the same tags and zone) serves without it. Other nodes then see at most eight
//!    changes of its serving state and of the key assignment in ten minutes. The member serves
//!    again at most five minutes after its last outage.
//! 4. A partition of several members does not count as an outage.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_state::{Life, Serving, Time};

use crate::checkers::completeness::{Listed, Survivor};
use crate::checkers::link_history::LinkState;
use crate::checkers::wording::rounded;
use crate::checkers::{Finding, Metrics, NodeId, Violations, text};
use crate::ground_truth::GroundTruth;
use crate::network::Path;
use crate::record::{EventKind, ObservedEvent};

/// The bounds, in detection times.
const ALIVE_AFTER: u32 = 2;
const SERVING_AFTER: u32 = 3;

/// A member gets work again after this many failures within the window.
const FAILURES_MAX: usize = 3;
const WINDOW: Duration = Duration::from_mins(10);

/// A younger process may still be recovering from a crash loop.
const SETTLED_AFTER: Duration = Duration::from_secs(35);

/// One outage, or several that follow each other within 2 D.
#[derive(Debug, Default)]
struct Outage {
    /// The processes that listed each other when it began.
    members: BTreeSet<usize>,
    /// The processes that every fault so far has involved. None if several members are affected.
    affected: BTreeSet<usize>,
    ended: Option<Time>,
    is_lossy: bool,
    has_backed_off: bool,
}

/// How one node shows a member: whether it gets work and keys, and how often each has changed.
#[derive(Clone, Copy, Debug, Default)]
struct Changes {
    is_withheld: [bool; 2],
    counts: [u32; 2],
}

#[derive(Debug)]
pub(crate) struct Readmission {
    detection_time: Duration,
    outage: Option<Outage>,
    /// The different verdicts on each process, and when each was first seen.
    verdicts: BTreeMap<usize, BTreeMap<(Life, u32), Time>>,
    /// By the process that has had an outage, and by the process that shows it.
    changes: BTreeMap<usize, BTreeMap<usize, Changes>>,
    alive: (Violations, u64),
    serving: (Violations, u64),
}

impl Readmission {
    pub(crate) fn new(detection_time: Duration) -> Readmission {
        let (verdicts, changes, alive, serving) = Default::default();
        Readmission { detection_time, outage: None, verdicts, changes, alive, serving }
    }

    pub(crate) fn observe(&mut self, truth: &GroundTruth, event: &ObservedEvent) {
        // Another process has taken the name, so the member is displaced and returns as a restart.
        if let Some(outage) = self.outage.as_mut().filter(|_| event.kind == EventKind::Restarted) {
            outage.affected.retain(|it| truth.process(*it).map(|it| it.member) != event.subject);
        }
        if let Some(life) = event.life.filter(|_| event.kind == EventKind::Failed)
            && let Some(process) = truth.only_process(life.instance)
        {
            let verdicts = self.verdicts.entry(process).or_default();
            verdicts.entry((life, event.incarnation)).or_insert(event.at);
        }
    }

    /// `disturbed` is the last step of a fault.
    pub(crate) fn sampled(
        &mut self,
        (now, disturbed): (Time, Time),
        truth: &GroundTruth,
        survivors: &[Survivor],
        path: impl Fn(usize, usize) -> Path,
    ) {
        self.follow_outage(now, survivors, path);
        self.count_changes(survivors);

        let Some(outage) = &self.outage else { return };
        let Some(ended) = outage.ended.filter(|_| !(outage.is_lossy && outage.has_backed_off))
        else {
            return;
        };

        let has_passed = |times| now.since(ended.max(disturbed)) >= self.detection_time * times;
        let returned = survivors.iter().filter(|it| outage.affected.contains(&it.process));
        for member in returned.filter(|_| has_passed(ALIVE_AFTER)) {
            let verdicts =
                self.verdicts.get(&member.process).into_iter().flat_map(|it| it.values());
            let must_serve = has_passed(SERVING_AFTER)
                && verdicts.filter(|at| ended.since(**at) <= WINDOW * 2).count() <= FAILURES_MAX
                && truth
                    .process(member.process)
                    .is_some_and(|it| it.started + SETTLED_AFTER <= now);
            let is_observer = |it: &&Survivor| {
                it.process != member.process && outage.members.contains(&it.process)
            };

            for observer in survivors.iter().filter(is_observer) {
                // A process and its clone have one instance id, so their record names neither.
                let id = truth.process(member.process).map(|it| it.member);
                let is_cloned = |it: &&Listed| it.process.is_none() && Some(it.target.id) == id;
                let shown = shown(observer, member.process)
                    .or_else(|| observer.listed.iter().find(is_cloned));
                let example = |state: &str| {
                    let (by, node) = (observer.node, member.node);
                    text!(
                        "at {now}, ",
                        NodeId(by),
                        " does not show ",
                        NodeId(node),
                        " as {state}; it is back since {ended}"
                    )
                };

                self.alive.1 += 1;
                if !shown.is_some_and(|it| it.is_alive) {
                    self.alive.0.add(|| example("alive"));
                }
                let is_drained =
                    |it: &Listed| matches!(it.state, Serving::Draining | Serving::NotServing);
                self.serving.1 += u64::from(must_serve);
                if must_serve && !shown.is_some_and(|it| it.serving || is_drained(it)) {
                    self.serving.0.add(|| example("serving"));
                }
            }
        }

        if has_passed(SERVING_AFTER) {
            self.outage = None;
        }
    }

    fn follow_outage(
        &mut self,
        now: Time,
        survivors: &[Survivor],
        path: impl Fn(usize, usize) -> Path,
    ) {
        // The two processes of each faulty link. A faulty process is paired with itself.
        let mut faults = Vec::new();
        let mut is_lossy = false;
        for (place, a) in survivors.iter().enumerate() {
            faults.extend((a.impaired || a.is_frozen).then_some([a.process; 2]));
            is_lossy |= a.impaired;
            for b in &survivors[..place] {
                let Path { udp, tcp } = path(a.node, b.node);
                faults.extend((udp.max(tcp) != LinkState::Sound).then_some([a.process, b.process]));
                is_lossy |= udp == LinkState::Poor || udp != tcp;
            }
        }

        // A member with most of its links cut, but not all, loses most of its datagrams.
        let links = survivors.len().saturating_sub(1);
        is_lossy |= (links / 2 + 1..links).contains(&faults.len());

        let running: BTreeSet<usize> = survivors.iter().map(|it| it.process).collect();
        if !faults.is_empty() {
            let is_over = |at: Time| now.since(at) >= self.detection_time * ALIVE_AFTER;
            self.outage.take_if(|outage| outage.ended.is_some_and(is_over));
            let outage = self.outage.get_or_insert_with(|| {
                let lists_all = |it: &Survivor| {
                    let others = it.listed.iter().filter_map(|listed| listed.process);
                    others.filter(|other| running.contains(other)).count() + 1 == running.len()
                };
                let members = running.clone();
                let affected = survivors.iter().all(lists_all).then(|| running.clone());
                Outage { members, affected: affected.unwrap_or_default(), ..Outage::default() }
            });
            outage.is_lossy |= outage.ended.take().is_some() || is_lossy;
            outage.affected.retain(|process| faults.iter().all(|fault| fault.contains(process)));
        }

        let Some(outage) = &mut self.outage else { return };
        outage.ended = outage.ended.or(Some(now)).filter(|_| faults.is_empty());
        // A process that was displaced meanwhile is excepted.
        outage.members.retain(|process| running.contains(process));
        outage.affected.retain(|process| running.contains(process));
        outage.has_backed_off |= survivors.iter().any(|it| it.backs_off);
        for process in &outage.affected {
            self.changes.entry(*process).or_default();
        }
    }

    fn count_changes(&mut self, survivors: &[Survivor]) {
        for (process, by_observer) in &mut self.changes {
            for observer in survivors.iter().filter(|it| it.process != *process) {
                let shown = shown(observer, *process);
                let is_withheld = [
                    !shown.is_some_and(|it| it.serving),
                    shown.is_none_or(|it| it.state != Serving::Serving),
                ];
                let changes = by_observer.entry(observer.process).or_default();
                let before = std::mem::replace(&mut changes.is_withheld, is_withheld);
                for (place, count) in changes.counts.iter_mut().enumerate() {
                    *count += u32::from(before[place] != is_withheld[place]);
                }
            }
        }
    }

    pub(crate) fn finish(&self, metrics: &mut Metrics) -> [Finding; 2] {
        let all = self.changes.values().flat_map(BTreeMap::values).flat_map(|it| it.counts);
        metrics.insert("serving_changes".to_owned(), all.max().unwrap_or(0).into());
        [
            ("returned_is_alive", &self.alive, "alive", ALIVE_AFTER),
            ("returned_is_serving", &self.serving, "serving", SERVING_AFTER),
        ]
        .map(|(name, (violations, applied), state, times)| {
            metrics.insert(format!("{name}_samples"), *applied as f64);
            let limit = rounded(self.detection_time * times);
            let expected = format!("a member to be {state} within {limit} of its outage's end");
            let fine = format!("a member that returned was {state} within {limit}");
            let why = "no single member returned from an outage that the guarantee covers";
            violations.check(name, &expected, &fine).skipped_if(*applied == 0, why)
        })
    }
}

fn shown(observer: &Survivor, process: usize) -> Option<&Listed> {
    observer.listed.iter().find(|listed| listed.process == Some(process))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::completeness::tests::survivors;
    use crate::ground_truth::fixture::{at, cluster};

    /// The nodes in `cut` have no link from 40 to 50 s. `spoil` changes how node 0 shows node 1
    /// from then on.
    fn failed_checks(cut: &[usize], link: LinkState, spoil: fn(&mut [Survivor])) -> Vec<String> {
        let (mut checker, truth) = (Readmission::new(Duration::from_secs(5)), cluster(4));
        for secs in 0..70 {
            let mut all = survivors(4);
            if secs > 45 {
                spoil(&mut all);
            }
            let path = |a, b| {
                let is_cut = (40..50).contains(&secs) && cut.contains(&a) != cut.contains(&b);
                let state = if is_cut { link } else { LinkState::Sound };
                Path { udp: state, tcp: state }
            };
            checker.sampled((at(secs), Time::ZERO), &truth, &all, path);
        }
        let checks = checker.finish(&mut Metrics::new());
        checks.into_iter().filter(|check| !check.pass).map(|check| check.name).collect()
    }

    #[test]
    fn a_single_member_must_return_unless_it_waits_for_a_lossy_link() {
        use LinkState::{Cut, Poor};
        let waits: fn(&mut [Survivor]) = |all| {
            all[0].listed.remove(0);
            all[1].backs_off = true;
        };
        assert!(failed_checks(&[1], Cut, |_| {}).is_empty());
        assert_eq!(failed_checks(&[1], Cut, waits), ["returned_is_alive", "returned_is_serving"]);
        assert!(failed_checks(&[1], Poor, waits).is_empty());
        assert!(failed_checks(&[1, 2], Cut, waits).is_empty());
        let idle = failed_checks(&[1], Cut, |all| all[0].listed[0].serving = false);
        assert_eq!(idle, ["returned_is_serving"]);
    }
}
