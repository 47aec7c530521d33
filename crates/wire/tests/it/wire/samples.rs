//! Sample messages for the tests of fixed bytes, sizes and hostile input.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headcount_reconcile::Symbol;
use headcount_state::{
    Attributes, AttributesVersion, Claim, Evidence, Instance, KeyIds, Life, MAX_TAG_BYTES,
    MAX_TAGS, MAX_ZONE_BYTES, MemberId, Name, ProtocolRange, Reason, Serving, Status, Tags, Update,
    Version, Witnesses,
};
use headcount_wire::{
    Body, ClusterId, DatagramBuilder, Finding, Frame, FrameMessage, Heartbeat, Hello, Purpose,
    Refuse, RefuseCode, SketchPart, TablePart, Target, Vitals,
};

pub(crate) const CLUSTER: ClusterId = ClusterId::from_u64(0x0123_4567_89ab_cdef);

/// No table accepts a larger generation in the next million years.
const LARGEST_GENERATION: u64 = 1 << 62;

/// The generation of a process started in 2026.
const GENERATION: u64 = 1_793_000_000_000;

pub(crate) fn life(number: u64) -> Life {
    let instance = Instance::from_u64(0x1111_2222_3333_0000 + number).unwrap();
    Life { generation: GENERATION + number, instance }
}

pub(crate) fn target(name: &str) -> Target {
    Target::of(MemberId::of(name), life(7))
}

/// A heartbeat with all fields but the clock.
pub(crate) fn heartbeat() -> Heartbeat {
    let vitals = Vitals { load: Some(42), uptime: Duration::from_secs(86_400), warning: 0 };
    Heartbeat { dead: 0xdead_dead, vitals: Some(vitals), ..idle_heartbeat() }
}

/// The most frequent heartbeat: without recent dead claims, and without vitals.
pub(crate) fn idle_heartbeat() -> Heartbeat {
    Heartbeat {
        sender: target("orders-7"),
        seq: 99_999,
        view: 0xaaaa_bbbb,
        sync: 0x0102_0304_0506_0708,
        dead: 0,
        vitals: None,
        clock: None,
        epoch: 0,
        grade: 0,
        store: 0,
    }
}

/// The same heartbeat with a clock.
pub(crate) fn clocked(heartbeat: Heartbeat) -> Heartbeat {
    Heartbeat { clock: Some(12_345), ..heartbeat }
}

/// The heartbeat of an ack in an idle cluster.
pub(crate) fn idle_ack_heartbeat() -> Heartbeat {
    let vitals = Vitals { load: None, uptime: Duration::from_secs(86_400), warning: 0 };
    Heartbeat { vitals: Some(vitals), ..idle_heartbeat() }
}

/// A typical record: alive, with an IPv4 address and one tag.
pub(crate) fn record(number: u64) -> Update {
    let name = Name::new(&format!("orders-{number}")).unwrap();
    let version = Version::new(life(number), 2, Status::Alive);
    let attributes = Attributes {
        version: AttributesVersion::new(life(number), 1),
        name: name.clone(),
        address: SocketAddr::from(([10, 0, 0, (number % 250) as u8], 7946)),
        serving: Serving::Serving,
        zone: String::new(),
        tags: Tags::from([("role".to_owned(), "api".to_owned())]),
        protocol: ProtocolRange { min: 1, max: 1 },
        unreachable: Vec::new(),
        keys: KeyIds::PLAIN,
    };
    Update {
        claim: Claim { id: name.id(), version, over: None },
        attributes: Some(Arc::new(attributes.with_digest())),
        age: Duration::from_millis(1_500),
        accuser: None,
        evidence: None,
    }
}

pub(crate) fn suspicion() -> Update {
    let version = Version::new(life(9), 3, Status::Suspect);
    Update {
        claim: Claim { id: MemberId::of("orders-9"), version, over: None },
        attributes: None,
        age: Duration::from_millis(250),
        accuser: Some(MemberId::of("orders-1")),
        evidence: None,
    }
}

/// A failed claim with three witnesses.
pub(crate) fn failure() -> Update {
    let witnesses = ["orders-1", "orders-2", "orders-3"].map(MemberId::of);
    let suspicion = suspicion();
    let evidence = Evidence {
        reason: Reason::Refused,
        last_ack_age: Duration::from_millis(1_800),
        witnesses: Witnesses::of(witnesses),
    };
    let claim = suspicion.claim.with_status(Status::Failed);
    Update { claim, evidence: Some(evidence), ..suspicion }
}

/// A record with all fields but evidence. The attributes were published in an earlier life.
pub(crate) fn full_record() -> Update {
    let plain = record(8);
    let attributes = Attributes {
        version: AttributesVersion::new(life(5), 300),
        address: "[2001:db8::8]:7946".parse().unwrap(),
        serving: Serving::Draining,
        zone: "eu-west-1a".to_owned(),
        tags: Tags::from([
            ("empty".to_owned(), String::new()),
            ("role".to_owned(), "api".to_owned()),
        ]),
        protocol: ProtocolRange { min: 1, max: 3 },
        unreachable: vec![MemberId::of("db-1"), MemberId::of("db-2")],
        keys: KeyIds::PLAIN,
        ..(**plain.attributes.as_ref().unwrap()).clone()
    };
    let version = Version::new(life(8), 4, Status::Failed);
    Update {
        claim: Claim { version, over: Some(life(6).instance), ..plain.claim },
        attributes: Some(Arc::new(attributes.with_digest())),
        accuser: Some(MemberId::of("orders-1")),
        ..plain
    }
}

/// The largest update without attributes.
pub(crate) fn largest_bare() -> Update {
    let life =
        Life { generation: LARGEST_GENERATION, instance: Instance::from_u64(u64::MAX).unwrap() };
    Update {
        claim: Claim {
            id: MemberId::of("anyone"),
            version: Version::new(life, u32::MAX, Status::Failed),
            over: Some(life.instance),
        },
        attributes: None,
        age: Duration::MAX,
        accuser: Some(MemberId::of("someone")),
        evidence: Some(Evidence {
            reason: Reason::Link,
            last_ack_age: Duration::MAX,
            witnesses: Witnesses::from_prefixes(
                (0..Witnesses::MAX as u32).map(|number| u32::MAX - number),
            ),
        }),
    }
}

/// The largest update with these tags.
pub(crate) fn largest_record(tags: Tags) -> Update {
    let bare = largest_bare();
    let name = Name::new(&"n".repeat(Name::MAX_BYTES)).unwrap();
    let attributes = Attributes {
        version: AttributesVersion::new(
            Life { generation: LARGEST_GENERATION, ..life(1) },
            u32::MAX,
        ),
        name: name.clone(),
        address: "[2001:db8::8]:65535".parse().unwrap(),
        serving: Serving::NotServing,
        zone: "z".repeat(MAX_ZONE_BYTES),
        tags,
        protocol: ProtocolRange { min: u32::MAX, max: u32::MAX },
        unreachable: Vec::new(),
        keys: KeyIds::PLAIN,
    };
    attributes.check().unwrap();
    let claim = Claim { id: name.id(), ..bare.claim };
    Update { claim, attributes: Some(Arc::new(attributes.with_digest())), ..bare }
}

/// A single tag of the largest size.
pub(crate) fn one_large_tag() -> Tags {
    Tags::from([("k".to_owned(), "v".repeat(MAX_TAG_BYTES - 1))])
}

/// The most tags, with the most bytes in total. Each tag takes six more bytes for its encoding.
pub(crate) fn most_tags() -> Tags {
    let value = "v".repeat(MAX_TAG_BYTES / MAX_TAGS - 1);
    (0..MAX_TAGS).map(|key| (char::from(b' ' + key as u8).to_string(), value.clone())).collect()
}

pub(crate) fn symbols(count: u32) -> Vec<Symbol> {
    let symbol = |number| Symbol::new([0x0807_0605, number, 0x0c0b_0a00 + number]);
    (0..count).map(symbol).collect()
}

pub(crate) fn bodies() -> [(&'static str, Body); 11] {
    [
        ("ping", Body::Ping { nonce: 0x0a0b_0c0d, target: Some(target("orders-2").process) }),
        (
            "ack",
            Body::Ack { nonce: 0x0a0b_0c0d, responder: Some(target("orders-2")), not_me: true },
        ),
        (
            "ping-req",
            Body::PingReq { nonce: 0x0a0b_0c0d, target: target("orders-2"), want_nack: true },
        ),
        ("nack", Body::Nack { nonce: 0x0a0b_0c0d }),
        ("gossip", Body::Gossip { table: Some(TablePart { complete: true, reply: true }) }),
        ("sketch", Body::Sketch(SketchPart { first: 3, live: 300, symbols: symbols(2) })),
        ("more", Body::More { first: 5, count: 300 }),
        ("wants", Body::Wants { keys: vec![0x1112_1314, 1] }),
        ("compare", Body::Compare),
        (
            "query",
            Body::Query {
                nonce: 0x0a0b_0c0d,
                subject: target("orders-2"),
                since: Duration::from_millis(1_500),
                refused: true,
                link_test: true,
            },
        ),
        (
            "opinion",
            Body::Opinion {
                nonce: 0x0a0b_0c0d,
                finding: Finding::Confirm,
                word: Duration::from_millis(1_800),
                refused: true,
            },
        ),
    ]
}

pub(crate) fn frames() -> [(&'static str, FrameMessage); 5] {
    [
        (
            "hello",
            Frame::Hello(Hello {
                purpose: Purpose::Join,
                protocol: ProtocolRange { min: 1, max: 1 },
                own: Some(record(7)),
                parameters: None,
                after: None,
                unix_ms: 0,
            }),
        ),
        (
            "refuse",
            Frame::Refuse(Refuse {
                code: RefuseCode::Busy,
                detail: "8 joins at once".to_owned(),
                others: vec![record(2)],
            }),
        ),
        ("chunk", Frame::Chunk { updates: vec![full_record(), suspicion()], last: true }),
        ("stream ping", Frame::Ping { nonce: 0x0a0b_0c0d, target: target("orders-2").process }),
        ("stream ack", Frame::Ack { nonce: 0x0a0b_0c0d, not_me: true }),
    ]
    .map(|(name, frame)| (name, FrameMessage::new(heartbeat(), frame)))
}

/// A datagram with several kinds of updates.
pub(crate) fn rich_datagram() -> Vec<u8> {
    let [_, _, _, _, (_, body), ..] = bodies();
    let mut builder = DatagramBuilder::new(CLUSTER, 1_400, &heartbeat(), &body);
    assert!([record(7), suspicion(), full_record()].iter().all(|update| builder.push(update)));
    builder.finish().to_vec()
}

/// A datagram with a clock reading and evidence.
pub(crate) fn accusing_datagram() -> Vec<u8> {
    let heartbeat = clocked(idle_heartbeat());
    let mut builder = DatagramBuilder::new(CLUSTER, 512, &heartbeat, &Body::Compare);
    assert!(builder.push(&failure()));
    builder.finish().to_vec()
}
