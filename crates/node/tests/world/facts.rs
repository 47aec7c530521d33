//! Bans, parameters and missing members. A confirmed change is in the node's file and at another host.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount::internal::{ForgetOutcome, NodeInternals};
use headcount::view::View;
use tokio::time::Instant;

use crate::hosts::Process;
use crate::setup::Random;
use crate::world::{World, ensure};
use crate::{SECOND, doubts};

const DAY: Duration = Duration::from_secs(24 * 3_600);
pub(crate) const PARAMETERS: &str = "parameters";

/// The names that are banned for a day begin with this. No host has such a name.
const BAN: &str = "ban-";
const MISSING: &str = "missing ";

/// Every member saves a change as soon as it has it.
const AT_ONCE: Option<Duration> = Some(Duration::ZERO);

pub(crate) fn observe(world: &World, process: &Process) {
    let (ledger, holdings) = (world.ledger.borrow(), &mut process.holdings.borrow_mut());
    holdings.had_peer = holdings.had_peer || process.node.doubt().is_none() && process.has_peer();
    let set = ledger.detection_times.get(&process.node.parameters().detection_time);
    holdings.shown.remove(PARAMETERS);
    if let Some(&number) = set {
        holdings.shown.insert(PARAMETERS.to_owned(), number);
        holdings.hold(PARAMETERS, number, AT_ONCE);
    }

    let bans = process.node.bans();
    for (name, &latest) in
        ledger.latest.range(BAN.to_owned()..).take_while(|it| it.0.starts_with(BAN))
    {
        // The name has the number of its ban.
        let number = name[BAN.len()..].parse().expect("a number");
        if bans.iter().any(|ban| ban.name.as_str() == name) {
            holdings.shown.insert(name.clone(), number);
            holdings.hold(name, number, AT_ONCE);
        } else if holdings.shown.remove(name).is_some() && latest > number {
            holdings.hold(name, latest, AT_ONCE);
        }
    }
}

/// The missing members, as `headcount members` lists them.
pub(crate) fn missing(world: &World, process: &Process) -> BTreeSet<String> {
    let failed = View::of(&process.node).members.into_iter().filter(|it| it.status == "failed");
    let names =
        BTreeSet::from_iter(failed.map(|it| it.name).filter(|it| !it.starts_with("session")));
    let (ledger, shown) = (world.ledger.borrow(), &mut process.holdings.borrow_mut().shown);
    shown.retain(|key, _| !key.starts_with(MISSING));
    // An isolated node keeps its silent peers.
    let members = process.node.members();
    let silent = members.live().filter(|it| it.is_unreachable()).map(|it| it.name().as_str());
    let keys =
        names.iter().map(String::as_str).chain(silent).map(|name| format!("{MISSING}{name}"));
    shown.extend(keys.filter_map(|key| Some((key.clone(), *ledger.latest.get(&key)?))));
    names
}

/// A process is about to crash. Those that list it as live must miss it.
pub(crate) fn add_missing(world: &World, process: &Process) {
    let key = format!("{MISSING}{}", process.node.name());
    if process.is_leaving.get() || doubts::was_evicted(world, process.host) {
        return;
    }
    let number = world.ledger.borrow_mut().add(&key, false);
    for peer in world.running().iter().filter(|it| it.sees(process) && it.node.doubt().is_none()) {
        peer.holdings.borrow_mut().hold(&key, number, None);
    }
}

/// A member has returned, or an operator removes it. Returns the number of the write.
pub(crate) fn clear_missing(world: &World, name: &str) -> usize {
    world.ledger.borrow_mut().add(&format!("{MISSING}{name}"), true)
}

pub(crate) async fn evict(
    world: &World,
    operator: &Process,
    member: &Process,
    random: &mut Random,
) {
    let (name, time) = (member.node.name(), random.pick(&[5 * SECOND, doubts::BAN]));
    world.note(format!("{operator} evicts {member} for {time:?}"));
    world.is_calm.set(false);
    world.moves.borrow_mut().excuse();
    clear_missing(world, name);
    doubts::evicted(world, member.host, time);
    if operator.node.evict(name, time, "").await.is_ok() {
        doubts::removed(world, operator.host, member.host, true);
    }
}

pub(crate) async fn change_ban(world: &World, process: &Process, random: &mut Random) {
    let is_first =
        |name: &String| name.starts_with(BAN) && !world.ledger.borrow().removals.contains_key(name);
    let banned = process.node.bans().iter().map(|ban| ban.name.to_string()).find(is_first);
    let banned = banned.filter(|_| random.chance(0.5));
    let name =
        banned.clone().unwrap_or_else(|| format!("{BAN}{}", world.ledger.borrow().writes.len()));
    let number = world.ledger.borrow_mut().add(&name, banned.is_some());
    let change = async {
        match banned {
            Some(_) => process.node.unban_with_warning(&name).await.map(|it| it.warning),
            None => process
                .node
                .evict_with_warning(&name, DAY, String::new())
                .await
                .map(|it| it.warning),
        }
    };
    confirm(world, process, number, async { Ok(None) == change.await.map_err(drop) }).await;
}

pub(crate) async fn set(world: &World, process: &Process, random: &mut Random) {
    // A stalled process would date the change when it resumes, and not in the ledger's order.
    if !process.is_awake() {
        return;
    }
    if !world.ledger.borrow().is_ordered(PARAMETERS) {
        return;
    }
    // The milliseconds tell the writes apart. Peers get the period in whole milliseconds.
    let unique =
        Duration::from_millis(5) * (world.ledger.borrow().detection_times.len() as u32 + 1);
    let time = SECOND * random.pick(&[4, 5, 6]) + unique;
    let number = world.ledger.borrow_mut().add(PARAMETERS, false);
    world.ledger.borrow_mut().detection_times.insert(time, number);
    world.detection_time.update(|longest| longest.max(time));
    let change = process.node.set_parameters_with_warning(world.setup.detector, time);
    confirm(world, process, number, async { change.await.is_ok_and(|it| it.warning.is_none()) })
        .await;
}

/// Forgets the names that no running process has.
pub(crate) async fn forget(world: &World, operator: &Process) {
    let processes = world.processes.borrow().clone();
    for name in BTreeSet::from_iter(processes.iter().map(|it| it.node.name())) {
        let all = world.processes.borrow().clone();
        let Some(last) = all.iter().rfind(|it| it.node.name() == name).filter(|it| !it.runs())
        else {
            continue;
        };
        world.note(format!("{operator} forgets {last}"));
        let knows_last = operator.node.member(name).is_some_and(|member| last.is(&member));
        let number = clear_missing(world, name);
        doubts::lose_address(world, last.host);
        let Ok(changed) = operator.node.forget_with_outcomes(vec![name.to_owned()]).await else {
            return;
        };
        let is_forgotten = changed.result[0].1 == ForgetOutcome::Forgotten;
        if world.is_stopped(last.host) && world.hosts.borrow()[last.host].name == name {
            doubts::removed(world, operator.host, last.host, is_forgotten);
        }
        if is_forgotten && knows_last && changed.warning.is_none() {
            operator.holdings.borrow_mut().hold(&format!("{MISSING}{name}"), number, AT_ONCE);
        }
    }
}

/// `change` returns whether the node has confirmed the write.
pub(crate) async fn confirm(
    world: &World,
    process: &Process,
    number: usize,
    change: impl Future<Output = bool>,
) {
    let (began, had_peer) = (Instant::now(), process.has_peer());
    let key = world.ledger.borrow().writes[number].key.clone();
    world.note(format!("{process} changes {key}: write {number}"));
    if change.await && process.runs() {
        world.observe(process);
        let is_removal = world.ledger.borrow().writes[number].is_removal;
        let is_removed = is_removal || world.ledger.borrow().is_overtaken(number);
        let needs_copy = had_peer && process.has_peer() && !is_removed;
        let has_copy = !needs_copy || world.has_copy(process, number, began);
        ensure!(world, ConfirmedWithoutCopy, has_copy, "write {number} of {process}");
        process.holdings.borrow_mut().hold(&key, number, AT_ONCE);
    }
}
