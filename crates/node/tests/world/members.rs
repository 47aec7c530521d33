//! Members: events, watches and the owners of keys follow the member list, and all nodes agree in the
//! end.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_core::Stream;
use headcount::internal::SESSION_TAG;
use headcount::ownership::{Assignment, Changes, Ownership, OwnershipChanges};
use headcount::{Doubt, Event, Events, Member, Members, Name, Node, Serving};
use tokio::sync::watch::Receiver;
use tokio::time::sleep;

use crate::hosts::Process;
use crate::owned;
use crate::settle::{Difference, compare};
use crate::setup::Random;
use crate::world::{World, at_once, ensure};
use crate::wrong::Wrong;

/// The timers of `watch_ownership` are exact to a millisecond.
const TIMER_LAG: Duration = Duration::from_millis(2);

pub(crate) struct State {
    pub(crate) events: Events,
    /// The live members according to the events.
    live: BTreeSet<Name>,
    watch: Receiver<Members>,
    assignments: Changes,
    pub(crate) assignment: Assignment,
    pub(crate) ownerships: OwnershipChanges,
    ownership: Option<Ownership>,
    /// The ownership is read only after a wake-up, so that a lost one shows.
    woken: Arc<Woken>,
    next_key: u32,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Woken>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl State {
    pub(crate) fn new(node: &Node) -> State {
        State {
            events: node.events(),
            live: BTreeSet::new(),
            watch: node.watch(),
            assignments: node.watch_assignment(is_host),
            assignment: Assignment::default(),
            ownerships: node.watch_ownership(is_host),
            ownership: None,
            woken: Arc::new(Woken(true.into())),
            next_key: 0,
        }
    }

    /// Whether the last item has the node's doubt, and agrees with `Node::owns` on the next key.
    fn follows_ownership(&mut self, node: &Node) -> bool {
        if self.woken.0.swap(false, Ordering::Relaxed) {
            let waker = Waker::from(Arc::clone(&self.woken));
            let mut poll =
                || Pin::new(&mut self.ownerships).poll_next(&mut Context::from_waker(&waker));
            let mut read = || at_once(async { poll() });
            while let Some(Poll::Ready(Some(item))) = read() {
                self.ownership = Some(item);
            }
        }
        let key = self.next_key.to_le_bytes();
        let agrees =
            |it: &Ownership| it.doubt() == node.doubt() && it.owns(key) == node.owns(key, is_host);
        let agrees = self.ownership.as_ref().is_some_and(agrees);
        self.next_key += u32::from(agrees);
        agrees
    }
}

pub(crate) fn is_host(member: &Member) -> bool {
    !member.tags().contains_key(SESSION_TAG)
}

fn live(members: &Members) -> BTreeSet<Name> {
    members.live().map(|member| member.name().clone()).collect()
}

/// The replicas of some keys. They spread over zones, and begin with the owner.
fn replicas(assignment: &Assignment) -> Vec<Vec<Name>> {
    let zones: BTreeSet<&str> = assignment.members().map(Member::zone).collect();
    let of_key = |key: u8| {
        let replicas = assignment.replicas([key], 2);
        let used: BTreeSet<&str> = replicas.iter().map(|member| member.zone()).collect();
        assert_eq!(used.len(), zones.len().min(2), "replicas spread over zones");
        assert_eq!(replicas.first().copied(), assignment.owner([key]));
        replicas.iter().map(|member| member.name().clone()).collect()
    };
    (0..8).map(of_key).collect()
}

pub(crate) fn set_tag(world: &Rc<World>, process: &Rc<Process>, random: &mut Random) {
    let (process, tag) = (Rc::clone(process), format!("t{}", random.below(8)));
    world.spawn(async move |world| {
        let node = &process.node;
        if node.set_tag(&tag, "").await.is_ok() {
            // The record of an evicted member does not change until it returns.
            let is_banned = node.bans().iter().any(|ban| ban.name.as_str() == node.name());
            let own = node.own().filter(|own| own.is_live() && !is_banned);
            let is_visible = own.is_none_or(|own| own.tags().contains_key(&tag));
            ensure!(world, Stream, is_visible, "{process} does not see its own tag");
        }
    });
}

pub(crate) fn follow(world: &World, reader: &Process) {
    let state = &mut *reader.members.borrow_mut();
    while let Some(event) = state.events.try_next() {
        let name = event.member().map_or("", |member| member.name().as_str());
        world.trace(format_args!("{reader} {} {name}", event.name()));
        owned::follow(world, reader, &event);
        match (&event, event.member()) {
            (Event::Snapshot(members) | Event::Gap { members, .. }, _) => {
                state.live = live(members)
            }
            (_, Some(member)) if member.is_live() => _ = state.live.insert(member.name().clone()),
            (_, Some(member)) => _ = state.live.remove(member.name()),
            _ => {}
        }
    }
    while let Some(change) = at_once(state.assignments.next()).flatten() {
        let is_chain = replicas(&change.old) == replicas(&state.assignment);
        ensure!(world, Stream, is_chain, "the assignments of {reader} form no chain");
        state.assignment = change.new;
    }
}

/// Also covers stalled nodes.
pub(crate) async fn check_ownership(world: &World, running: &[Rc<Process>]) {
    for process in running {
        let follows = || process.members.borrow_mut().follows_ownership(&process.node);
        if !follows() {
            sleep(TIMER_LAG).await;
            ensure!(world, Stream, follows(), "the ownership of {process}");
        }
    }
}

pub(crate) fn difference(cluster: &[Rc<Process>]) -> Option<Difference> {
    for process in cluster {
        let (members, state) = (process.node.members(), process.members.borrow());
        let listed = Vec::from_iter(members.live().filter(|member| is_host(member)));
        // An isolated node keeps its silent peers.
        let is_alone = cluster.len() == 1
            && matches!(process.node.doubt(), Some(Doubt::Alone { .. } | Doubt::Joining));
        let is_whole = listed.len() == cluster.len() && cluster.iter().all(|it| process.sees(it));
        let is_draining = process.node.own().is_some_and(|own| own.serving() == Serving::Draining);
        let is_right = is_whole && listed.iter().all(|member| !member.is_unreachable());
        if !(is_right || is_alone) || is_draining != process.is_drained.get() {
            let listed = Vec::from_iter(members.iter().map(|it| format!("{it}")));
            let text =
                format!("{process} with the doubt {:?} lists {listed:?}", process.node.doubt());
            return Some((Wrong::MembersDiffer, text));
        }
        let follows = state.live == live(&members)
            && live(&state.watch.borrow()) == state.live
            && replicas(&state.assignment) == replicas(&process.node.assignment(is_host));
        if !follows {
            return Some((Wrong::Stream, format!("the events or watches of {process}")));
        }
    }
    compare(cluster, Wrong::MembersDiffer, |process| {
        let members = process.node.members();
        let attributes = |it: &Member| (it.name().clone(), it.serving(), it.tags().clone());
        (members.view_id(), Vec::from_iter(members.live().map(attributes)))
    })
}
