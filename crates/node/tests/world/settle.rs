//! After the faults, the nodes that can find each other must agree.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use headcount::Node;
use headcount::store::SharedMap;
use tokio::time::{Instant, sleep};

use crate::hosts::Process;
use crate::setup::Seeds;
use crate::world::{SAMPLE, World};
use crate::wrong::Wrong;
use crate::{SECOND, facts, jobs, keys, ledger, members, messages, moves};

/// A ban lasts 40 s, and a reconnection takes a minute at most.
const AGREEMENT_TIME: Duration = Duration::from_secs(180);

pub(crate) type Difference = (Wrong, String);

impl World {
    /// Waits for all steps, and then until the nodes agree. Returns false if they never do.
    pub(crate) async fn settle(&self) -> bool {
        while self.tasks.get() > 0 {
            sleep(SAMPLE).await;
        }
        let began = Instant::now();
        loop {
            sleep(SECOND).await;
            let clusters = self.clusters();
            match clusters.iter().find_map(|cluster| self.difference(cluster)) {
                Some(_) if began.elapsed() < AGREEMENT_TIME => {}
                Some((wrong, text)) => {
                    self.report(wrong, text);
                    return false;
                }
                None => {
                    if clusters.len() > 1 {
                        self.report(Wrong::NoCommonSeed, format!("{} clusters", clusters.len()));
                    }
                    let has_doubt = clusters.iter().flatten().any(|it| it.node.doubt().is_some());
                    self.is_calm.set(clusters.len() == 1 && !has_doubt);
                    if self.is_calm.get() {
                        moves::begin_calm(self);
                    }
                    self.calls.check(self);
                    return true;
                }
            }
        }
    }

    /// Whether a settled cluster has several nodes, which are all ready.
    pub(crate) fn is_healthy(&self) -> bool {
        self.is_calm.get() && self.running().len() > 1
    }

    /// The running processes, grouped by whether seeds or member lists connect them.
    pub(crate) fn clusters(&self) -> Vec<Vec<Rc<Process>>> {
        let has_name = matches!(self.setup.seeds, Seeds::Name { .. });
        let knows = |one: &Process, other: &Process| {
            has_name || one.seeds.contains(&other.node.address()) || one.sees(other)
        };
        let mut clusters: Vec<Vec<Rc<Process>>> = Vec::new();
        for process in self.running() {
            let is_near = |it: &Rc<Process>| knows(it, &process) || knows(&process, it);
            let near = clusters.extract_if(.., |cluster| cluster.iter().any(is_near));
            let merged = Vec::from_iter(near.flatten());
            clusters.push([merged, vec![process]].concat());
        }
        clusters
    }

    pub(crate) fn data_difference(&self, cluster: &[Rc<Process>]) -> Option<Difference> {
        let is_set = |it: &Rc<Process>| it.holdings.borrow().shown.contains_key(facts::PARAMETERS);
        let parameters =
            if cluster.iter().any(is_set) { Wrong::FactLost } else { Wrong::ParametersDiffer };
        compare(cluster, parameters, |it| it.node.parameters())
            .or_else(|| compare(cluster, Wrong::BansDiffer, |it| bans(&it.node)))
            .or_else(|| compare(cluster, Wrong::MembersDiffer, |it| facts::missing(self, it)))
            .or_else(|| compare(cluster, Wrong::MapsDiffer, |it| entries(&it.node)))
    }

    fn difference(&self, cluster: &[Rc<Process>]) -> Option<Difference> {
        cluster.iter().for_each(|process| self.observe(process));
        let pairs = || cluster.iter().flat_map(|one| cluster.iter().map(move |other| (one, other)));
        let each = |wrong, differ: &dyn Fn(&Process, &Process) -> Option<String>| {
            pairs().find_map(|(one, other)| {
                Some((wrong, format!("{one}, {other}: {}", differ(one, other)?)))
            })
        };
        members::difference(cluster)
            .or_else(|| self.data_difference(cluster))
            .or_else(|| ledger::difference(self, cluster))
            .or_else(|| each(Wrong::Keys, &|one, other| keys::differ(self, one, other)))
            .or_else(|| {
                let lacks = |one: &Process, other: &Process| !messages::has_last(self, one, other);
                each(Wrong::Messages, &|one, other| lacks(one, other).then(|| "a message".into()))
            })
            .or_else(|| jobs::difference(self, cluster))
            .or_else(|| moves::difference(cluster))
    }
}

/// Finds a process that reads something else than the first one.
pub(crate) fn compare<T: PartialEq + std::fmt::Debug>(
    cluster: &[Rc<Process>],
    wrong: Wrong,
    read: impl Fn(&Process) -> T,
) -> Option<Difference> {
    let (first, values) = (&cluster[0], Vec::from_iter(cluster.iter().map(|it| read(it))));
    let (other, value) = cluster.iter().zip(&values).find(|(_, value)| **value != values[0])?;
    Some((wrong, format!("{first} has {:?}, and {other} has {value:?}", values[0])))
}

fn bans(node: &Node) -> BTreeSet<String> {
    node.bans().iter().map(|ban| ban.name.to_string()).collect()
}

/// The key of each entry of each map, and the start of its value, which tells the writes apart.
fn entries(node: &Node) -> Vec<String> {
    let of_map = |map: SharedMap| {
        let entries = map.entries().into_iter();
        entries
            .map(move |(key, it)| format!("{}/{key}={:?}", map.name(), it.slice(..it.len().min(6))))
    };
    node.store().maps().into_iter().flat_map(of_map).collect()
}
