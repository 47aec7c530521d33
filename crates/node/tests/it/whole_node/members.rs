//! Members: events, watches and the owners of keys follow the member list, and all nodes agree in
//! the end.

use std::collections::BTreeSet;
use std::sync::Arc;

use headcount::ownership::{Assignment, Changes};
use headcount::{Event, Events, Member, Members, Name, Node, Serving};
use tokio::sync::watch::Receiver;

use super::world::{Process, World};
use super::{SECOND, at_once};

pub(super) struct State {
    events: Events,
    /// The live members according to the events.
    live: BTreeSet<Name>,
    watch: Receiver<Members>,
    assignments: Changes,
    assignment: Assignment,
}

impl State {
    pub(super) fn new(node: &Node) -> State {
        let mut events = node.events();
        let Some(Event::Snapshot(members)) = events.try_next() else { panic!("no snapshot") };
        let (assignments, assignment) = (node.watch_assignment(|_| true), Assignment::default());
        State { events, live: live(&members), watch: node.watch(), assignments, assignment }
    }
}

fn live(members: &Members) -> BTreeSet<Name> {
    names(members.iter().filter(|member| member.is_live()))
}

fn names<'a, T: FromIterator<Name>>(members: impl IntoIterator<Item = &'a Member>) -> T {
    members.into_iter().map(|member| member.name().clone()).collect()
}

/// The replicas of some keys.
fn replicas(assignment: &Assignment) -> Vec<Vec<Name>> {
    let zones: BTreeSet<&str> = assignment.members().map(Member::zone).collect();
    let of_key = |key: u8| {
        let replicas = assignment.replicas([key], 2);
        let used: BTreeSet<&str> = replicas.iter().map(|member| member.zone()).collect();
        assert_eq!(used.len(), zones.len().min(2), "replicas spread over zones");
        assert_eq!(replicas.first().copied(), assignment.owner([key]));
        names(replicas)
    };
    (0..8).map(of_key).collect()
}

pub(super) fn change_serving(world: &mut World, process: &Arc<Process>) {
    let (process, tag) = (Arc::clone(process), format!("t{}", world.pick(8)));
    let serving = [Serving::Serving, Serving::Serving, Serving::Draining][world.pick(3)];
    world.spawn(async move {
        let node = &process.node;
        if node.set_serving(serving).await.is_ok() && node.set_tag(&tag, "").await.is_ok() {
            // The record of an evicted member does not change until it returns.
            let is_banned = node.bans().iter().any(|ban| ban.name.as_str() == node.name());
            let own = node.own().filter(|own| own.is_live() && !is_banned);
            let is_visible = own.is_none_or(|own| own.tags().contains_key(&tag));
            assert!(is_visible, "{process} does not see its own change");
        }
    });
}

pub(super) fn evict(world: &mut World, operator: &Process) {
    let (node, name) = (operator.node.clone(), world.any_process().node.name().to_owned());
    // Fails only if the operator's node stops meanwhile.
    world.spawn(async move { _ = node.evict(&name, 5 * SECOND, "").await });
}

pub(super) fn check(reader: &Process) {
    let state = &mut reader.state().members;
    while let Some(event) = state.events.try_next() {
        match (&event, event.member()) {
            (Event::Gap { members, .. }, _) => state.live = live(members),
            (_, Some(member)) if member.is_live() => _ = state.live.insert(member.name().clone()),
            (_, Some(member)) => _ = state.live.remove(member.name()),
            _ => {}
        }
    }
    while let Some(change) = at_once(state.assignments.next()).flatten() {
        assert_eq!(replicas(&change.old), replicas(&state.assignment), "changes form a chain");
        state.assignment = change.new;
    }
}

pub(super) fn differ(reader: &Process, other: &Process) -> Option<&'static str> {
    let (members, theirs) = (reader.node.members(), other.node.members());
    let reaches = members.iter().all(|member| !member.is_live() || !member.is_unreachable());
    let state = &reader.state().members;
    if !reader.sees(other) || !reaches || members.view_id() != theirs.view_id() {
        Some("their members")
    } else if state.live != live(&members) || live(&state.watch.borrow()) != live(&members) {
        Some("their events")
    } else {
        let owners = replicas(&other.node.assignment(|_| true));
        (replicas(&state.assignment) != owners).then_some("the owners of keys")
    }
}
