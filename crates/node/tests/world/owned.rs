//! `OwnedMap`: a value is dropped only if its key may have had another owner. With a required quorum, a
//! node returns no value from before another owner.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::rc::Rc;

use headcount::ownership::OwnedMap;
use headcount::{Doubt, Event, Member, Name, Node, Status};
use tokio::time::Instant;

use crate::SECOND;
use crate::hosts::Process;
use crate::members::is_host;
use crate::world::{SAMPLE, World, at_once, ensure};

pub(crate) const KEYS: [&str; 8] = ["0", "1", "2", "3", "4", "5", "6", "7"];

/// When the member list last gave a key to each other member.
type Owners = BTreeMap<Name, Instant>;

pub(crate) struct State {
    /// Each value is the time of its load.
    pub(crate) map: OwnedMap<Instant>,
    keys: [Key; KEYS.len()],
}

#[derive(Default)]
struct Key {
    hold: Option<Hold>,
    owners: Owners,
    /// When a member list last gave the key to another member, or may have done so.
    contested: Option<Instant>,
}

/// The latest access that has returned a value.
struct Hold {
    loaded: Instant,
    at: Instant,
    /// When the value was last compared with those of the other nodes.
    checked: Instant,
    /// The other owners that the node had seen by then.
    owners: Owners,
}

impl State {
    pub(crate) fn new(world: &World, node: &Node) -> Option<State> {
        let changes = world.setup.has_owned_map.then(|| node.watch_ownership(is_host))?;
        let changes = if world.setup.voters > 0 { changes.require_quorum() } else { changes };
        Some(State { map: changes.into_map(), keys: Default::default() })
    }
}

fn contest_all(process: &Process) {
    if let Some(state) = &process.owned {
        state.borrow_mut().keys.iter_mut().for_each(|key| key.contested = Some(Instant::now()));
    }
}

/// A verdict, or the visit of a member, may be over before the next sample.
pub(crate) fn follow(world: &World, reader: &Process, event: &Event) {
    match event {
        Event::Failed(member) | Event::Left(member) => {
            world.running().iter().filter(|it| it.is(member)).for_each(|it| contest_all(it));
        }
        Event::Joined(_) | Event::Updated(_) | Event::Recovered(_) | Event::Restarted(_) => {
            contest_all(reader)
        }
        _ => {}
    }
}

pub(crate) fn access_all(world: &World, running: &[Rc<Process>]) {
    let now = Instant::now();
    for viewer in running.iter().filter(|_| world.setup.has_owned_map) {
        if matches!(viewer.node.doubt(), Some(Doubt::Excluded | Doubt::Joining)) {
            contest_all(viewer);
        }
        // Hidden values are outdated if a peer fails before it replies, or stays silent.
        let links = world.links.borrow();
        let is_cut = |host: usize| links[viewer.host][host].cut || links[host][viewer.host].cut;
        let has_failed = |it: &Member| is_host(it) && it.status() == Status::Failed;
        if ((0..links.len()).any(is_cut) || viewer.node.members().iter().any(has_failed))
            && let Some(state) = &viewer.owned
        {
            for key in &mut state.borrow_mut().keys {
                if key.hold.as_ref().is_some_and(|hold| now - hold.at > 2 * SAMPLE) {
                    key.contested = Some(now);
                }
            }
        }
        let assignment = &viewer.members.borrow().assignment;
        for (index, owner) in
            KEYS.iter().enumerate().filter_map(|(i, key)| Some((i, assignment.owner(key)?)))
        {
            for process in running.iter().filter(|process| !process.is(owner)) {
                let Some(state) = &process.owned else { continue };
                let key = &mut state.borrow_mut().keys[index];
                key.contested = Some(now);
                if process.number == viewer.number {
                    key.owners.insert(owner.name().clone(), now);
                }
            }
        }
    }
    // A stalled process makes no access.
    for process in running.iter().filter(|process| process.is_awake()) {
        (0..KEYS.len()).for_each(|index| _ = access(world, process, index));
    }
}

fn access(world: &World, process: &Process, index: usize) -> Option<()> {
    let (State { map, keys }, now) = (&mut *process.owned.as_ref()?.borrow_mut(), Instant::now());
    let loaded =
        *at_once(map.get_or_load(KEYS[index], || ready(Ok::<_, Infallible>(now))))?.ok()?;
    let Key { hold, owners, contested } = &mut keys[index];
    if let Some(hold) = hold.as_mut().filter(|it| it.loaded == loaded && now - it.checked < SECOND)
    {
        hold.at = now;
        return Some(());
    }
    let before = hold.replace(Hold { loaded, at: now, checked: now, owners: owners.clone() })?;
    if before.loaded != loaded {
        // Peers that stood in for this node may go on for a detection time after they have heard it.
        let has_cause =
            contested.is_some_and(|at| at + 2 * world.detection_time.get() >= before.at);
        ensure!(world, ValueDropped, has_cause, "{process} has dropped the key {index}");
        return Some(());
    }

    // A value may miss the writes of an owner whose view has differed ever since the load.
    for other in world.processes.borrow().iter().filter(|it| it.number != process.number) {
        let state = other.owned.as_ref()?.borrow();
        let is_stale = state.keys[index].hold.as_ref().is_some_and(|hold| {
            let has_ended = now - hold.at > 2 * SAMPLE;
            has_ended
                && loaded < hold.loaded
                && hold.owners.get(process.member.name()) >= Some(&loaded)
        });
        let has_quorum = world.setup.voters > 0;
        ensure!(
            world,
            StaleValue,
            !(has_quorum && is_stale),
            "{process} has {index} from before {other}"
        );
    }
    Some(())
}
