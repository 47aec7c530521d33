//! The shared state for the tests of parts: that of member 0 in a cluster whose members are all
//! alive.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{
    Attributes, AttributesVersion, ChangeKind, Claim, Instance, KeyIds, Life, MemberId, Name,
    Serving, Status, Table, Tags, Time, Trust, Update, Version,
};
use headcount_wire::{Body, ClusterId, Heartbeat, PROTOCOL, Target};

use crate::config::Config;
use crate::lifecycle::MemberChange;
use crate::member::{Member, Observed};
use crate::shared::SharedState;
use crate::shared::outbox::Outgoing;
use crate::timers::Timer;

/// When the tests begin: every member has been alive for a while.
pub(crate) const START: Time = Time::from_millis(100_000);

pub(crate) fn after(ms: u64) -> Time {
    START + Duration::from_millis(ms)
}

pub(crate) fn address(place: usize) -> SocketAddr {
    attributes(place, 1).address
}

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

/// A change of a member that this node has not heard lately, in a cluster with the default
/// detection time.
pub(crate) fn change(now: Time, place: usize, kind: ChangeKind, status: Status) -> MemberChange {
    MemberChange {
        now,
        id: id(place),
        kind,
        claim: claim(place, status),
        since: now,
        accuser: None,
        evidence: None,
        heard: None,
        live: 10,
        detection_time: Duration::from_secs(5),
        period_growth: Duration::ZERO,
    }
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
    let mut shared = SharedState::new(config, table, 1, START);
    for place in known.into_iter().filter(|place| *place != own) {
        let attributes = Some(Arc::new(attributes(place, 1)));
        let update = Update { attributes, ..Update::claim(claim(place, Status::Alive)) };
        shared.table.merge(START, &update, Trust::Accept);
        shared.peers.insert(id(place), &mut shared.rng);
    }
    shared
}

pub(crate) fn member(shared: &SharedState, place: usize) -> Member {
    Member::new(shared.table.get(id(place)).expect("a member"), Observed::default())
}

/// Changes the status of a peer at [`START`].
pub(crate) fn set_status(shared: &mut SharedState, place: usize, status: Status) {
    shared.table.merge(START, &Update::claim(claim(place, status)), Trust::Accept);
    if !shared.table.is_peer(id(place)) {
        shared.peers.remove(id(place));
    }
    if status == Status::Failed {
        shared.lost.inherit(member(shared, place));
    }
}

/// Puts member 0 into rejoin back-off.
pub(crate) fn back_off(shared: &mut SharedState) {
    assert!(shared.table.back_off(START, &Update::claim(claim(0, Status::Failed))));
}

/// Reports a ping to congestion control. Its time is also its nonce.
pub(crate) fn send_ping(shared: &mut SharedState, place: usize, ms: u64) {
    let ping = Body::Ping { nonce: ms as u32, target: None };
    shared.at(after(ms)).datagram_sent(&Outgoing::new(address(place), Some(id(place)), ping), 0);
}

pub(crate) fn ack_ping(shared: &mut SharedState, place: usize, sent_ms: u64, took_ms: u64) {
    shared.at(after(sent_ms + took_ms)).measure_path(id(place), sent_ms as u32);
}

/// Puts member 1 behind a full queue, from 5 s to 45 s after [`START`].
pub(crate) fn congest(shared: &mut SharedState) {
    (0..5).for_each(|ms| send_ping(shared, 1, ms));
    ack_ping(shared, 1, 0, 0);
    ack_ping(shared, 1, 4, 400);
    send_ping(shared, 1, 5_000);
}

/// Empties the outbox.
pub(crate) fn bodies(shared: &mut SharedState) -> Vec<Body> {
    shared.outbox.take().into_iter().map(|outgoing| outgoing.body).collect()
}

/// Closes all streams, and returns the addresses that this node wanted to connect to.
pub(crate) fn opened(shared: &mut SharedState) -> Vec<SocketAddr> {
    let opened = std::iter::from_fn(|| Some(shared.streams.next_to_open()?.to)).collect();
    shared.streams.take_all().for_each(drop);
    opened
}

/// Clears a timer, and returns how long after [`START`] it was due.
pub(crate) fn due_ms(shared: &mut SharedState, timer: Timer) -> Option<u128> {
    let due = shared.timers.get(timer)?;
    shared.timers.set(timer, None);
    Some(due.since(START).as_millis())
}
