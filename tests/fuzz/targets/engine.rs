//! After any sequence of datagrams, an engine's timers advance, and it sends only valid datagrams
//! within its budget.
//!
//! The input has steps between separators. A step is one byte for the time that passes first, and a
//! payload.

#![no_main]

use std::time::Duration;

use headcount_fuzz::seed;
use headcount_fuzz::wire::{CLUSTER, addressed_life, datagrams, framed, members};
use headcount_state::Time;
use headcount_swim::{Config, Engine, Identity};
use headcount_wire::{DEFAULT_BUDGET, DatagramMessage};

/// Unlike a length, a separator stays right when the fuzzer inserts or removes bytes.
const SEPARATOR: &[u8] = b"STEP";
const STEPS_MAX: usize = 16;
const TIME_UNIT: Duration = Duration::from_millis(20);
const TICKS_PER_STEP_MAX: usize = 10_000;

libfuzzer_sys::fuzz_target!(init: seed("engine", seeds()), |input: &[u8]| check(input));

fn seeds() -> Vec<Vec<u8>> {
    let steps: Vec<_> = datagrams().iter().map(|payload| [&[20], &payload[..]].concat()).collect();
    steps.windows(3).chain([&steps[..]]).map(|steps| steps.join(SEPARATOR)).collect()
}

fn check(mut input: &[u8]) {
    let (mut engine, mut now) = (engine(), Time::ZERO);
    for _ in 0..STEPS_MAX {
        let Some((&units, rest)) = input.split_first() else { break };
        let end =
            rest.windows(SEPARATOR.len()).position(|it| it == SEPARATOR).unwrap_or(rest.len());
        now = advance(&mut engine, now, TIME_UNIT * units.into());
        engine.receive(now, ([10, 0, 0, 7], 7946).into(), &framed(&rest[..end]));
        drain(&mut engine, now);
        input = rest.get(end + SEPARATOR.len()..).unwrap_or_default();
    }
    advance(&mut engine, now, Duration::from_secs(1));
    assert!(engine.own_member().is_some());
}

/// The member that the sample datagrams are addressed to.
fn engine() -> Engine {
    let mut members = members();
    let own = members.remove(2).attributes.unwrap();
    let identity = Identity {
        name: own.name.clone(),
        address: own.address,
        life: addressed_life(),
        tags: own.tags.clone(),
        zone: own.zone.clone(),
        serving: own.serving,
        keys: own.keys,
    };
    let mut engine = Engine::new(Config::new(CLUSTER), identity, 1, Time::ZERO).unwrap();
    engine.bootstrap_with(Time::ZERO, &members);
    engine
}

fn advance(engine: &mut Engine, mut now: Time, by: Duration) -> Time {
    let end = now + by;
    for _ in 0..TICKS_PER_STEP_MAX {
        let Some(due) = engine.poll_timeout().filter(|due| *due <= end) else { return end };
        now = now.max(due);
        engine.tick(now);
        drain(engine, now);
    }
    panic!("the timers do not advance");
}

fn drain(engine: &mut Engine, now: Time) {
    while let Some(transmit) = engine.poll_transmit(now) {
        assert!(transmit.bytes.len() <= DEFAULT_BUDGET);
        DatagramMessage::decode(CLUSTER, &transmit.bytes, None).unwrap();
    }
    while engine.poll_event().is_some() {}
}
