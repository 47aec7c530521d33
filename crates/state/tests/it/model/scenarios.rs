//! Fixed schedules: a healed network partition, a forgotten failure, and a replaced process that
//! returns.

use std::time::Duration;

use headcount_state::{Standing, Status};

use crate::model::calm;
use crate::model::process::{GRAVE_TTL, TOMBSTONE_TTL};
use crate::model::switches::Switches;
use crate::model::world::World;

/// Heals a partition of six members after each side has declared the other dead. The first `near`
/// members are on one side. Returns the number of false failures.
fn false_failures_after_heal(near: usize, seed: u64, switches: Switches) -> u32 {
    let mut world = World::acquainted(seed, 6, switches);
    for (index, slot) in world.slots[..6].iter_mut().enumerate() {
        slot.side = usize::from(index < near);
    }
    for viewer in 0..6 {
        for subject in 0..6 {
            if world.slots[viewer].side != world.slots[subject].side {
                let id = world.slots[subject].name.id();
                world.probe(viewer, id, Status::Failed);
            }
        }
    }
    for slot in &mut world.slots {
        slot.side = 0;
    }
    calm::run(&mut world);
    assert!(world.findings.violations.is_empty(), "{:?}", world.findings);
    world.findings.false_failures
}

fn mean_false_failures(near: usize, switches: Switches) -> f64 {
    let runs = 200;
    let failures = (0..runs).map(|seed| false_failures_after_heal(near, seed, switches));
    f64::from(failures.sum::<u32>()) / runs as f64
}

#[test]
fn a_healed_partition_causes_no_false_failures() {
    for near in [1, 3] {
        let (kept, dropped) = (Switches::all(), Switches::without("verification"));
        let verified = mean_false_failures(near, kept);
        let unverified = mean_false_failures(near, dropped);
        eprintln!(
            "partition {near}/{}: {unverified} false failures unverified, {verified} verified",
            6 - near
        );
        assert_eq!(verified, 0.0);
        assert!(unverified >= 1.0, "{unverified} false failures without verification");
    }
}

/// The first member wrongly declares the second dead, and the second refutes. The first misses the
/// refutation, forgets the failure, and then receives the refutation from the third. Returns the
/// number of false failures.
fn false_failures_after_forgetting(switches: Switches) -> u32 {
    let mut world = World::acquainted(1, 3, switches);
    let accused = world.slots[1].name.id();
    world.accuse(0, accused, Status::Failed);
    world.send_now(0, 1, accused);
    world.send_now(1, 2, accused);
    // The refutation never reaches the first member.
    world.in_flight.clear();
    if let Some(process) = &mut world.slots[0].process {
        process.advance(TOMBSTONE_TTL + Duration::from_secs(1));
    }
    world.send_now(2, 0, accused);
    while let Some(envelope) = world.in_flight.pop() {
        world.deliver(envelope);
    }
    world.findings.false_failures
}

#[test]
fn forgetting_a_refuted_failure_causes_no_false_failures() {
    let mut kept = Switches::all();
    kept.verification = false;
    assert_eq!(false_failures_after_forgetting(kept), 0);
    let dropped = Switches::without("failure-ends-generation,verification");
    assert_eq!(false_failures_after_forgetting(dropped), 1);
}

#[test]
fn a_replaced_process_that_was_out_of_contact_never_disturbs_its_successor() {
    let (old, accuser, successor) = (0, 1, 3);
    for seed in 0..100 {
        let mut world = World::with_spare_slot(seed, 3);
        let name = world.slots[old].name.id();
        world.slots[old].side = 1;
        let process = world.slots[old].process.as_mut().unwrap();
        process.table.expect_successor(process.now + GRAVE_TTL);
        world.probe(accuser, name, Status::Failed);
        // The report of its failure waits in the socket of the old process.
        world.send_now(accuser, old, name);
        world.clock += 100;
        world.start(successor);
        let life = world.process(successor).unwrap().table.own_life();

        for _ in 0..3 {
            calm::run(&mut world);
            assert!(world.findings.violations.is_empty(), "seed {seed}: {:?}", world.findings);
            let table = &world.process(successor).unwrap().table;
            assert_eq!((table.standing(), table.own_life()), (Standing::Member, life), "{seed}");
            // The old process is cut off again, until it starts over.
            let process = world.slots[old].process.as_mut().unwrap();
            process.table.drop_stale_records(process.now);
        }
    }
}
