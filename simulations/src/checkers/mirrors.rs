//! Checks that the events of a process report every change of its members.
//!
//! A mirror holds each member as the last event showed it, as an application would. It must equal
//! the member list.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_swim::{Engine, Event, Member};

use crate::checkers::{Finding, NodeId, Violations, text};

/// The mirrors of larger clusters would take too much time and memory.
const NODES_MAX: usize = 100;

/// A mirror is compared at most once per period. Without an event or a changed table, it is
/// compared once in this many.
const QUIET_PERIODS: u32 = 16;

#[derive(Debug)]
pub(crate) struct Mirrors {
    period: Duration,
    by_node: BTreeMap<usize, Mirror>,
    violations: Violations,
}

#[derive(Debug)]
struct Mirror {
    members: BTreeMap<MemberId, Member>,
    compared_at: Time,
    /// The table hash at the last comparison. `None` if an event has changed the mirror since.
    compared_hash: Option<u64>,
}

impl Mirrors {
    pub(crate) fn new(nodes: usize, period: Duration) -> Option<Mirrors> {
        let (by_node, violations) = Default::default();
        (nodes <= NODES_MAX).then_some(Mirrors { period, by_node, violations })
    }

    pub(crate) fn observe(&mut self, node: usize, event: &Event) {
        let Some(mirror) = self.by_node.get_mut(&node) else { return };
        match (event, event.member()) {
            (Event::Forgotten(id), _) => mirror.members.remove(id),
            (_, Some(member)) => mirror.members.insert(member.id(), member.clone()),
            _ => return,
        };
        mirror.compared_hash = None;
    }

    /// All events of the engine must have been observed. The first call for a process takes its
    /// snapshot.
    pub(crate) fn inspect(&mut self, now: Time, node: usize, engine: &Engine) {
        let hash = Some(engine.table().summary().sync);
        let mirror = self.by_node.entry(node).or_insert_with(|| Mirror {
            members: engine.members().map(|member| (member.id(), member)).collect(),
            compared_at: now,
            compared_hash: hash,
        });
        let periods = if mirror.compared_hash == hash { QUIET_PERIODS } else { 1 };
        if now >= mirror.compared_at + self.period * periods {
            mirror.compared_at = now;
            mirror.compared_hash = hash;
            mirror.compare(now, node, engine, &mut self.violations);
        }
    }

    /// Compares the mirror of a process for the last time.
    pub(crate) fn process_ends(&mut self, now: Time, node: usize, engine: &Engine) {
        if let Some(mirror) = self.by_node.remove(&node) {
            mirror.compare(now, node, engine, &mut self.violations);
        }
    }

    pub(crate) fn finish(&self) -> Finding {
        self.violations.check(
            "changes_reported",
            "events to report every change of a member",
            "events reported every change of a member",
        )
    }
}

impl Mirror {
    fn compare(&self, now: Time, node: usize, engine: &Engine, violations: &mut Violations) {
        // Both are in the order of ids.
        let (mut listed, mut reported) = (engine.members(), self.members.values());
        loop {
            match (listed.next(), reported.next()) {
                (None, None) => return,
                (Some(listed), Some(reported)) if is_same(&listed, reported) => {}
                (listed, reported) => {
                    return violations.add(|| {
                        let (listed, reported) = (describe(listed.as_ref()), describe(reported));
                        text!(
                            "at {now}, ",
                            NodeId(node),
                            " lists {listed}, but its events show {reported}"
                        )
                    });
                }
            }
        }
    }
}

/// No event reports attributes that arrive after a member has failed or left.
fn is_same(a: &Member, b: &Member) -> bool {
    let state = |it: &Member| (it.id(), it.status(), it.is_serving());
    let [of_a, of_b] = [a, b].map(|it| (it.address(), it.serving(), it.zone(), it.tags()));
    state(a) == state(b) && (!a.is_live() || of_a == of_b)
}

fn describe(member: Option<&Member>) -> String {
    let Some(member) = member else { return "no further member".to_owned() };
    let work = if member.is_serving() { "gets work" } else { "gets no work" };
    format!(
        "{member} ({}, {work}, zone {:?}, tags {:?})",
        member.serving(),
        member.zone(),
        member.tags()
    )
}

#[cfg(test)]
mod tests {
    use headcount_state::{KeyIds, Name, OwnAttributes, Serving, Tags};
    use headcount_swim::{Config, Identity};
    use headcount_wire::ClusterId;

    use super::*;
    use crate::ground_truth::fixture::{at, life};

    fn passes(change: OwnAttributes, is_reported: bool) -> bool {
        let own = Identity {
            name: Name::new("a").unwrap(),
            address: ([127, 0, 0, 1], 1).into(),
            life: life(1),
            tags: Tags::new(),
            zone: String::new(),
            serving: Serving::Serving,
            keys: KeyIds::PLAIN,
        };
        let mut engine = Engine::new(Config::new(ClusterId::of("test")), own, 0, at(0)).unwrap();
        let mut mirrors = Mirrors::new(1, at(1).since(at(0))).unwrap();
        mirrors.inspect(at(0), 0, &engine);
        engine.set_own(at(0), change).unwrap();
        while let Some(event) = engine.poll_event().filter(|_| is_reported) {
            mirrors.observe(0, &event);
        }
        mirrors.inspect(at(1), 0, &engine);
        mirrors.finish().pass
    }

    #[test]
    fn a_change_without_an_event_is_noticed() {
        for change in [
            OwnAttributes::Serving(Serving::Draining),
            OwnAttributes::Address(([127, 0, 0, 1], 2).into()),
            OwnAttributes::Tags(Tags::from([("v".to_owned(), "2".to_owned())])),
        ] {
            assert!(passes(change.clone(), true) && !passes(change, false));
        }
    }
}
