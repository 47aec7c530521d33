//! Checks that all running nodes that can reach each other have the same view, and that it holds
//! exactly these nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_state::{Instance, MemberId, Time};

use crate::checkers::wording::{missed, moment, plural, rounded};
use crate::checkers::{ALL_EXCUSED, Finding, Metrics, NodeId, Text, ended_early, text};
use crate::ground_truth::GroundTruth;
use crate::util::duration::show;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct View {
    pub(crate) node: usize,
    /// Hash of the lives and addresses of live members.
    pub(crate) view_id: u64,
    /// Hash of the live version vector.
    pub(crate) sync: u64,
    pub(crate) size: usize,
}

/// The expected view of a set of nodes that can reach each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Group {
    /// Members that views must hold, each as one of the listed processes. A member has several in a
    /// name conflict.
    pub(crate) required: BTreeMap<MemberId, BTreeSet<Instance>>,
    /// Impaired members. Views may hold them or not.
    pub(crate) tolerated: BTreeSet<MemberId>,
}

impl Group {
    /// Why a view with these live members, ordered by id, does not match the group. `node` has that
    /// view. `absence` tells why a member is not in the group, to follow "which".
    pub(crate) fn mismatch(
        &self,
        node: usize,
        live: impl Iterator<Item = (MemberId, Instance)>,
        absence: impl Fn(MemberId) -> &'static str,
    ) -> Option<Text> {
        let mut required = self.required.iter().peekable();
        let mut missing: Vec<MemberId> = Vec::new();
        for (member, instance) in live {
            while let Some((id, _)) = required.next_if(|(id, _)| **id < member) {
                missing.push(*id);
            }
            match required.next_if(|(id, _)| **id == member) {
                Some((_, instances)) if instances.contains(&instance) => {}
                Some(_) => {
                    return Some(text!(
                        NodeId(node),
                        " holds ",
                        member,
                        " in a generation that has ended"
                    ));
                }
                None if self.tolerated.contains(&member) => {}
                None => {
                    return Some(text!(
                        NodeId(node),
                        " holds ",
                        member,
                        ", which ",
                        absence(member)
                    ));
                }
            }
        }

        missing.extend(required.map(|(member, _)| *member));
        let first = missing.first()?;
        Some(match missing.len() {
            1 => text!(NodeId(node), " lacks ", *first),
            count => text!(NodeId(node), " lacks {count} members, ", *first, " among them"),
        })
    }
}

/// The first two views that differ.
pub(crate) fn difference(views: &[View], hash: impl Fn(&View) -> u64) -> Option<Text> {
    let (first, rest) = views.split_first()?;
    let other = rest.iter().find(|view| hash(view) != hash(first))?;
    let describe = |&View { node, size, .. }: &View| {
        let size = plural(size as u64, "live member");
        text!(NodeId(node), " ({size})")
    };
    Some(text!(describe(first), " and ", describe(other), " hold different records"))
}

/// How many views of running members are compared. The other members are excused.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct JudgedViews {
    pub(crate) judged: usize,
    pub(crate) all: usize,
}

/// When the views became equal, and whether they stayed equal.
#[derive(Clone, Debug)]
pub(crate) struct Convergence {
    limit: Option<Duration>,
    /// Since when every sample found equal views.
    since: Option<Time>,
    problem: Option<Text>,
    views: JudgedViews,
    /// The result at the start of the scenario's calm phase.
    before_calm: Option<Finding>,
}

impl Convergence {
    pub(crate) fn new(limit: Option<Duration>) -> Convergence {
        Convergence {
            limit,
            since: None,
            problem: Some("never compared".into()),
            views: JudgedViews::default(),
            before_calm: None,
        }
    }

    /// Adds a sample: whether the views were equal.
    pub(crate) fn sampled(&mut self, at: Time, equal: bool) {
        self.since = if equal { self.since.or(Some(at)) } else { None };
    }

    /// Adds the final comparison and the difference that it found.
    pub(crate) fn ends(&mut self, at: Time, problem: Option<Text>, views: JudgedViews) {
        self.sampled(at, problem.is_none());
        self.problem = problem;
        self.views = views;
    }

    /// Judges the samples so far. The faults of the calm phase would otherwise restart the time.
    pub(crate) fn calm_begins(
        &mut self,
        truth: &GroundTruth,
        at: Time,
        problem: Option<Text>,
        views: JudgedViews,
    ) {
        self.problem = problem;
        self.views = views;
        self.before_calm = self.finish(truth, at, &mut Metrics::new());
    }

    pub(crate) fn finish(
        &self,
        truth: &GroundTruth,
        end: Time,
        metrics: &mut Metrics,
    ) -> Option<Finding> {
        let calm = truth.last_change();
        let took = self.since.map(|since| since.since(calm));
        let JudgedViews { judged, all } = self.views;
        metrics.insert("views_judged".to_owned(), judged as f64);
        metrics.insert("views_excused".to_owned(), (all - judged) as f64);
        if let Some(took) = took {
            metrics.insert("converged_s".to_owned(), took.as_secs_f64());
        }

        let limit = self.limit?;
        let name = "convergence";
        if let Some(failed) = self.before_calm.as_ref().filter(|check| !check.pass) {
            return Some(failed.clone());
        }

        let expected = format!(
            "expected equal views within {} of the last change to the cluster (at {})",
            show(limit),
            moment(calm)
        );
        Some(match took {
            Some(took) if took <= limit => {
                let scope = if truth.is_partitioned() { "within each side, " } else { "" };
                let took = rounded(took);
                let mut detail =
                    format!("{scope}views were equal {took} after the last change to the cluster");
                if judged < all {
                    detail += &format!(
                        "\ncompared {judged} of {all} views; the other nodes are impaired or alone"
                    );
                }
                let why = format!("{ALL_EXCUSED}: all {all} running members are impaired or alone");
                Finding::new(name, true, detail).skipped_if(judged == 0, &why)
            }
            Some(took) => {
                let took = missed(took, limit);
                Finding::new(name, false, format!("{expected}, but that took {took}"))
            }
            None => {
                let problem = self.problem.clone().unwrap_or_else(|| "no view at all".into());
                let early = ended_early(calm, limit, end);
                let end = moment(end);
                let detail = text!("{expected}, but they still differ at {end}: ", problem, early);
                Finding::new(name, false, detail)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::{at, cluster, instance, member};

    fn view(node: usize, size: usize) -> View {
        View { node, view_id: size as u64, sync: 7, size }
    }

    fn problem(group: &Group, live: &[(usize, usize)]) -> Option<String> {
        let live: BTreeMap<MemberId, Instance> =
            live.iter().map(|(node, life)| (member(*node), instance(*life))).collect();
        group.mismatch(0, live.into_iter(), |_| "is not running").map(|problem| problem.unnamed())
    }

    fn group(members: &[usize]) -> Group {
        let required =
            members.iter().map(|n| (member(*n), BTreeSet::from([instance(*n)]))).collect();
        Group { required, tolerated: BTreeSet::new() }
    }

    #[test]
    fn a_view_of_exactly_the_group_matches() {
        assert_eq!(problem(&group(&[0, 1, 2]), &[(0, 0), (1, 1), (2, 2)]), None);
    }

    #[test]
    fn missing_foreign_and_outdated_members_are_noticed() {
        let group = group(&[0, 1, 2]);
        let problem = |live: &[_]| problem(&group, live).unwrap_or_default();
        for missing in 0..3 {
            let held: Vec<_> = (0..3).filter(|n| *n != missing).map(|n| (n, n)).collect();
            assert_eq!(problem(&held), format!("node 0 lacks {}", member(missing)));
        }
        assert!(problem(&[(0, 0), (1, 1), (2, 2), (9, 9)]).contains("which is not running"));
        assert!(problem(&[(0, 0), (1, 8), (2, 2)]).contains("a generation that has ended"));
    }

    #[test]
    fn views_may_or_may_not_hold_an_impaired_member() {
        let mut group = group(&[0, 1]);
        group.tolerated.insert(member(2));
        assert_eq!(problem(&group, &[(0, 0), (1, 1)]), None);
        assert_eq!(problem(&group, &[(0, 0), (1, 1), (2, 2)]), None);
    }

    #[test]
    fn different_views_are_noticed() {
        let views = [view(0, 2), view(1, 2), view(2, 1)];
        let problem = difference(&views, |view| view.view_id).unwrap().unnamed();
        assert!(problem.contains("node 2"), "{problem}");
        assert!(difference(&views[..2], |view| view.view_id).is_none());
        assert!(difference(&views, |view| view.sync).is_none());
    }

    fn finish(samples: &[(u64, bool)], limit: u64) -> Finding {
        let mut convergence = Convergence::new(Some(Duration::from_secs(limit)));
        if let Some(((last, one), others)) = samples.split_last() {
            others.iter().for_each(|(secs, one)| convergence.sampled(at(*secs), *one));
            convergence.ends(
                at(*last),
                (!one).then(|| "planted".into()),
                JudgedViews { judged: 2, all: 2 },
            );
        }
        let mut truth = cluster(2);
        truth.separated(at(10), None);
        convergence.finish(&truth, at(60), &mut Metrics::new()).unwrap()
    }

    #[test]
    fn views_that_become_equal_in_time_and_stay_equal_pass() {
        assert!(finish(&[(5, true), (11, false), (13, true), (60, true)], 3).pass);
    }

    #[test]
    fn views_that_become_equal_too_late_or_differ_again_fail() {
        let late = finish(&[(11, false), (14, true), (60, true)], 3);
        assert!(
            !late.pass && late.detail.unnamed().contains("took 4s"),
            "{}",
            late.detail.unnamed()
        );
        assert!(!finish(&[(11, true), (50, false), (51, true)], 3).pass);
        let never = finish(&[(11, true), (60, false)], 3);
        assert!(
            !never.pass && never.detail.unnamed().contains("planted"),
            "{}",
            never.detail.unnamed()
        );
        assert!(!finish(&[], 3).pass);
    }
}
