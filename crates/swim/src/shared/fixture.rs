//! The shared state for the tests of parts: that of member 0 in a cluster whose members are all alive.

use std::sync::Arc;

use headcount_state::{
    Attributes, AttributesVersion, Claim, Instance, KeyIds, Life, MemberId, Name, Serving, Status,
    Table, Tags, Time, Trust, Update, Version,
};
use headcount_wire::{ClusterId, Heartbeat, PROTOCOL, Target};

use crate::config::Config;
use crate::config::settings::Settings;
use crate::shared::SharedState;

/// When the tests begin: every member has been alive for a while.
pub(crate) const START: Time = Time::from_millis(100_000);

pub(crate) fn name(place: usize) -> Name {
    Name::new(&format!("n{place}")).expect("a name")
}

pub(crate) fn id(place: usize) -> MemberId {
    name(place).id()
}

pub(crate) fn life(place: usize) -> Life {
    Life { generation: 1, instance: Instance::from_u64(place as u64 + 1).expect("not zero") }
}

pub(crate) fn attributes(place: usize, port: u16) -> Attributes {
    Attributes {
        version: AttributesVersion::new(life(place), u32::from(port)),
        name: name(place),
        address: ([10, 0, 0, place as u8], port).into(),
        serving: Serving::Serving,
        zone: String::new(),
        tags: Tags::new(),
        protocol: PROTOCOL,
        unreachable: Vec::new(),
        keys: KeyIds::PLAIN,
    }
}

pub(crate) fn claim(place: usize, status: Status) -> Claim {
    Claim { id: id(place), version: Version::new(life(place), 0, status), over: None }
}

/// A heartbeat of a member whose table is like no other.
pub(crate) fn heartbeat(place: usize) -> Heartbeat {
    Heartbeat {
        sender: Target::of(id(place), life(place)),
        seq: 1,
        view: 1,
        sync: 1,
        dead: 0,
        vitals: None,
        epoch: 0,
        grade: 0,
        store: 0,
        clock: None,
    }
}

pub(crate) fn shared_state(members: usize) -> SharedState {
    shared_state_of(0, 0..members)
}

/// The shared state of any member, which knows these members.
pub(crate) fn shared_state_of(own: usize, known: impl IntoIterator<Item = usize>) -> SharedState {
    let config = Arc::new(Config::new(ClusterId::of("test")));
    let table = Table::new(attributes(own, 1), config.limits, START);
    let mut shared = SharedState::new(config, Settings::default(), table, 1, START);
    for place in known.into_iter().filter(|place| *place != own) {
        let attributes = Some(Arc::new(attributes(place, 1)));
        let update = Update { attributes, ..Update::claim(claim(place, Status::Alive)) };
        shared.table.merge(START, &update, Trust::Accept);
        shared.peers.insert(id(place), &mut shared.rng);
    }
    shared
}
