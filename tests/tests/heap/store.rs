//! The memory behind the limits of the key-value store, as `docs/state.md` gives it. Small entries
//! are the worst case.

use headcount_state::{Instance, Name, Time};
use headcount_store::{Limits, MapName, Message, Store, Update};

const MIB: usize = 1 << 20;

// The figures of the manual.
const MAPS_MIB: usize = 500;
const DELETIONS_MIB: usize = 120;
const MEMBER_MIB: usize = 8;
const ENDED_PROCESSES_MIB: usize = 64;

/// Shared maps are filled to this fraction of their limit, to save time.
const SCALE: usize = 32;

/// The bookkeeping and the padding that the system's allocator adds to a block, on average.
const BLOCK_OVERHEAD_BYTES: i64 = 12;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn store(own: &str) -> Store {
    let limits =
        Limits { shared_bytes: Limits::default().shared_bytes / SCALE, ..Limits::default() };
    Store::new(Time::ZERO, &name(own), Instance::MIN, limits, 1)
}

fn heap_bytes(fill: impl FnOnce(&mut Store)) -> usize {
    growth_bytes(store("a"), fill)
}

fn growth_bytes(mut store: Store, fill: impl FnOnce(&mut Store)) -> usize {
    let counted = allocation_counter::measure(|| fill(&mut store));
    (counted.bytes_current + counted.count_current * BLOCK_OVERHEAD_BYTES) as usize
}

fn map() -> MapName {
    MapName { name: "jobs".into(), lifetime_s: 3_600 }
}

fn put(store: &mut Store, number: usize, value: Option<Vec<u8>>) -> bool {
    store.put(Time::ZERO, &map(), format!("job-{number:06}"), value.map(Into::into), None).is_ok()
}

fn fill_keys(store: &mut Store) {
    let mut keys = (0..).map(|number| format!("job-{number:06}"));
    keys.find(|key| store.set(Time::ZERO, key.as_str(), vec![0]).is_err());
}

#[track_caller]
fn assert_about(bytes: usize, documented_mib: usize) {
    let mib = bytes.div_ceil(MIB);
    eprintln!("{mib} of {documented_mib} MiB");
    assert!((documented_mib * 2 / 3..=documented_mib).contains(&mib), "{mib} MiB");
}

#[test]
fn full_maps_take_the_documented_memory() {
    let bytes = heap_bytes(|store| _ = (0..).find(|number| !put(store, *number, Some(vec![0]))));
    assert_about(bytes * SCALE, MAPS_MIB);
}

#[test]
fn deletions_take_the_documented_memory() {
    // At full size, because the log of dropped keys has a fixed size, which scaling would multiply.
    let store = Store::new(Time::ZERO, &name("a"), Instance::MIN, Limits::default(), 1);
    let bytes = growth_bytes(store, |store| {
        assert!((0..800_000).all(|number| put(store, number, None)));
        let kept = (0..800_000).filter_map(|it| store.held_entry(&map(), &format!("job-{it:06}")));
        assert!(kept.count() >= 360_000, "fewer would let deleted entries return");
    });
    assert_about(bytes, DELETIONS_MIB);
}

#[test]
fn the_keys_of_a_member_take_the_documented_memory() {
    assert_about(heap_bytes(fill_keys), MEMBER_MIB);
}

#[cfg(feature = "system-tests")]
#[test]
fn the_keys_of_ended_processes_take_the_documented_memory() {
    let bytes = heap_bytes(|reader| {
        for member in (0..14).map(|number| format!("n{number}")) {
            let mut owner = store(&member);
            fill_keys(&mut owner);
            reader.set_member(&name(&member), Instance::MIN, true);
            for update in owner
                .answer_at(
                    Time::ZERO,
                    &Message { held: reader.held().collect(), ..Message::default() },
                )
                .updates
            {
                if let Update::Keys(delta) = update {
                    reader.receive(&delta);
                }
            }
            reader.remove_member(name(&member).id());
        }
    });
    assert_about(bytes, ENDED_PROCESSES_MIB);
}

/// The body of an HTTP request is such a value: it is a part of the connection's read buffer.
#[test]
fn a_value_does_not_keep_its_larger_buffer() {
    let value = || {
        let mut buffer = Vec::with_capacity(MIB);
        buffer.push(0);
        buffer
    };
    let bytes = heap_bytes(|store| {
        assert!(put(store, 0, Some(value())));
        store.set(Time::ZERO, "key", value()).expect("it fits");
    });
    assert!(bytes < MIB, "{bytes}");
}

#[test]
fn the_manifests_have_room_for_a_full_store_of_ten_members() {
    let agent_mib = 64;
    let needed_mib = agent_mib + MAPS_MIB + DELETIONS_MIB + ENDED_PROCESSES_MIB + 10 * MEMBER_MIB;
    for manifest in [
        include_str!("../../../deploy/kubernetes/sidecar.yaml"),
        include_str!("../../../deploy/kubernetes/statefulset.yaml"),
    ] {
        let limits = manifest.split("limits: {memory: ").skip(1);
        let limits_mib = limits.map(|rest| rest.split_once("Mi}")?.0.parse::<usize>().ok());
        let least_mib = limits_mib.min().flatten();
        assert!(least_mib >= Some(needed_mib), "{least_mib:?} of {needed_mib} MiB");
    }
}
