//! The first phase of a schedule: random steps and faults in random order.

use std::time::Duration;

use headcount_state::{OwnAttributes, Serving, Status};
use rand::RngExt;

use crate::model::calm;
use crate::model::message::{Envelope, Message};
use crate::model::process::{GRAVE_TTL, TOMBSTONE_TTL};
use crate::model::world::World;

/// Runs a random number of random steps.
pub(crate) fn run(world: &mut World) {
    let steps = world.rng.random_range(10..=60);
    for _ in 0..steps {
        world.clock += u64::from(world.rng.random_bool(0.25));
        step(world);
    }
}

fn step(world: &mut World) {
    let slot = world.rng.random_range(0..world.slots.len());
    let pause = Duration::from_millis(world.rng.random_range(0..1_000));
    if let Some(process) = &mut world.slots[slot].process {
        process.advance(pause);
    }
    match world.rng.random_range(0..100) {
        0..35 => deliver_one(world),
        35..49 => exchange(world, slot),
        49..55 => gossip(world, slot),
        55..64 => advance_time(world, slot),
        64..71 => detect(world, slot),
        71..75 => accuse(world, slot, Status::Suspect, "false suspicion"),
        75..79 => accuse(world, slot, Status::Failed, "false failure"),
        79..80 => accuse(world, slot, Status::Evicted, "eviction"),
        80..82 => leave(world, slot),
        82..86 => crash(world, slot),
        86..92 => restart(world, slot),
        92..94 => isolate(world, slot),
        94..95 => partition(world),
        95..98 => heal(world),
        98..99 => set_serving(world, slot),
        _ => long_isolation(world, slot),
    }
}

/// Delivers a random message, sometimes twice, sometimes never.
fn deliver_one(world: &mut World) {
    if world.in_flight.is_empty() {
        return;
    }
    let at = world.rng.random_range(0..world.in_flight.len());
    match world.rng.random_range(0..10) {
        0 | 1 => {
            world.in_flight.swap_remove(at);
            world.findings.fault("loss");
        }
        2 => {
            let envelope = world.in_flight[at].clone();
            world.deliver(envelope);
            world.findings.fault("duplicate");
        }
        _ => {
            let envelope = world.in_flight.swap_remove(at);
            world.deliver(envelope);
        }
    }
}

fn exchange(world: &mut World, slot: usize) {
    let partner = match world.rng.random_range(0..4) {
        0 => world.lost_peer(slot),
        _ => world.live_peer(slot).map(|(_, address)| address),
    };
    if let Some(to) = partner {
        world.open_exchange(slot, to);
    }
}

/// Sends a random claim, with or without attributes, to a random live member.
fn gossip(world: &mut World, slot: usize) {
    let with_attributes = world.rng.random_bool(0.5);
    let pick = world.rng.random::<u32>() as usize;
    let Some((_, to)) = world.live_peer(slot) else { return };
    let Some(process) = &mut world.slots[slot].process else { return };
    process.wake();
    let Some(record) = process.table.records().nth(pick % process.table.len()) else { return };
    let now = process.now;
    let update = if with_attributes { record.update(now) } else { record.bare_update(now) };
    let from = process.address;
    world.in_flight.push(Envelope { from, to, message: Message::Claims(vec![update]) });
}

/// Advances the time of one process, by up to twice the lifetime of tombstones.
fn advance_time(world: &mut World, slot: usize) {
    let millis = u64::try_from(2 * TOMBSTONE_TTL.as_millis()).unwrap_or(u64::MAX);
    let time = Duration::from_millis(world.rng.random_range(0..millis));
    if let Some(process) = &mut world.slots[slot].process {
        process.advance(time);
    }
    world.narrate(|| format!("{slot} advances by {} s", time.as_secs()));
}

fn detect(world: &mut World, slot: usize) {
    let status = if world.rng.random_bool(0.3) { Status::Suspect } else { Status::Failed };
    if let Some((id, _)) = world.live_peer(slot) {
        world.probe(slot, id, status);
    }
}

fn accuse(world: &mut World, slot: usize, status: Status, fault: &'static str) {
    if let Some((id, _)) = world.live_peer(slot) {
        world.accuse(slot, id, status);
        world.findings.fault(fault);
    }
}

/// Sends a goodbye to a few members. The next call for the same slot stops the process.
fn leave(world: &mut World, slot: usize) {
    if world.slots[slot].leaving {
        world.stop(slot);
        return;
    }
    let Some(process) = &mut world.slots[slot].process else { return };
    process.wake();
    process.table.leave(process.now);
    let from = process.address;
    let goodbye = process.table.get(process.table.own_id()).map(|r| r.update(process.now));
    world.slots[slot].leaving = true;
    world.narrate(|| format!("{slot} leaves"));
    world.findings.fault("leave");
    for _ in 0..world.rng.random_range(0..4) {
        if let (Some((_, to)), Some(goodbye)) = (world.live_peer(slot), &goodbye) {
            let message = Message::Claims(vec![goodbye.clone()]);
            world.in_flight.push(Envelope { from, to, message });
        }
    }
}

fn crash(world: &mut World, slot: usize) {
    if world.slots[slot].process.is_some() {
        world.stop(slot);
        world.findings.fault("crash");
        world.narrate(|| format!("{slot} crashes"));
    }
}

fn restart(world: &mut World, slot: usize) {
    if world.slots[slot].process.is_none() {
        world.start(slot);
        world.findings.fault("restart");
    }
}

/// The process notices that it is out of contact. Tables must converge however long it remembers
/// that.
fn lose_contact(world: &mut World, slot: usize) {
    let memory = [Duration::ZERO, Duration::from_secs(30), GRAVE_TTL][world.rng.random_range(0..3)];
    if let Some(process) = &mut world.slots[slot].process {
        process.table.expect_successor(process.now + memory);
    }
}

fn isolate(world: &mut World, slot: usize) {
    lose_contact(world, slot);
    world.slots[slot].side = 10 + slot;
    world.findings.fault("isolation");
}

fn partition(world: &mut World) {
    for at in 0..world.slots.len() {
        world.slots[at].side = usize::from(world.rng.random_bool(0.5));
        lose_contact(world, at);
    }
    world.findings.fault("partition");
}

fn heal(world: &mut World) {
    for slot in &mut world.slots {
        slot.side = 0;
    }
}

fn set_serving(world: &mut World, slot: usize) {
    let serving = Serving::ALL[world.rng.random_range(0..Serving::ALL.len())];
    if let Some(process) = &mut world.slots[slot].process {
        // Cannot fail: a serving state has no bound.
        let _ = process.table.set_own(process.now, &OwnAttributes::Serving(serving));
    }
}

/// Isolates one process for longer than graveyards remember.
fn long_isolation(world: &mut World, slot: usize) {
    heal(world);
    world.slots[slot].side = 10 + slot;
    world.in_flight.clear();
    let other = world.rng.random_range(0..world.slots.len());
    if other != slot && world.rng.random_bool(0.5) {
        crash(world, other);
    }
    calm::run_without(world, slot);
    world.in_flight.clear();
    let others = world.up().into_iter().filter(|other| *other != slot).count();
    for other in world.up() {
        let in_touch = other != slot && others > 1;
        if let Some(process) = &mut world.slots[other].process {
            process.advance_long(GRAVE_TTL + TOMBSTONE_TTL, in_touch);
        }
    }
    world.findings.fault("long isolation");
    world.narrate(|| format!("{slot} was isolated for a day"));
    forget_the_dead(world);
}

/// Notes that all stopped processes ended longer ago than graveyards remember.
fn forget_the_dead(world: &mut World) {
    let running = || world.slots.iter().filter_map(|slot| slot.process.as_ref());
    let instances = running().map(|process| process.instance()).collect::<Vec<_>>();
    let records = running().flat_map(|process| process.table.records());
    let known = records.map(|record| (record.id(), record.claim.life().instance));
    let dead = known.filter(|(_, instance)| !instances.contains(instance)).collect::<Vec<_>>();
    world.findings.long_dead.extend(dead);
}
