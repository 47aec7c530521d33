//! A fast decoder for the frequent messages, which builds no prost messages with heap memory.
//!
//! It decodes only what this crate encodes. Protobuf allows much more: fields in any order or
//! repeated, longer varints, fields of later versions. For such payloads this decoder returns
//! `None`, and prost takes over. Otherwise it returns the same result as prost.
//!
//! So prost alone decides what is refused. This file must follow `proto/`; tests
//! compare it with prost.

use std::sync::Arc;

use headcount_state::{Attributes, Life, Update};

use crate::pool::{self, AttributesPool};
use crate::proto;
use crate::proto::datagram::Body;
use crate::update;

/// The longest varint that this decoder accepts. Suffices for 2^63 - 1.
const VARINT_BYTES_MAX: usize = 9;

/// The rest of a message. Its fields are read in the order of their numbers.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

/// A decoded datagram or chunk.
pub(crate) struct Payload<B> {
    pub(crate) heartbeat: proto::Heartbeat,
    pub(crate) body: B,
    pub(crate) updates: Vec<Update>,
}

pub(crate) fn datagram(payload: &[u8], pool: Option<&AttributesPool>) -> Option<Payload<Body>> {
    let mut fields = Fields(payload);
    let heartbeat = heartbeat(fields.nested(1)?)?;
    let body = match fields.0.first()? >> 3 {
        2 => {
            let mut ping = fields.nested(2)?;
            let nonce = ping.fixed32(1)?;
            let target = ping.optional_fixed32(2)?;
            ping.end(Body::Ping(proto::Ping { nonce, target }))
        }
        3 => {
            let mut ack = fields.nested(3)?;
            let nonce = ack.fixed32(1)?;
            let responder = transpose(ack.optional(2)?.map(target))?;
            let not_me = ack.flag(3)?;
            ack.end(Body::Ack(proto::Ack { nonce, responder, not_me }))
        }
        6 => {
            let mut gossip = fields.nested(6)?;
            let table = transpose(gossip.optional(1)?.map(table_part))?;
            gossip.end(Body::Gossip(proto::Gossip { table }))
        }
        10 => fields.nested(10)?.end(Body::Compare(proto::Compare {})),
        _ => None,
    }?;
    let updates = fields.updates(pool)?;
    fields.end(Payload { heartbeat, body, updates })
}

/// Decodes a chunk. Its body comes after the updates.
pub(crate) fn chunk(
    payload: &[u8],
    pool: Option<&AttributesPool>,
) -> Option<Payload<proto::Chunk>> {
    let mut fields = Fields(payload);
    let heartbeat = heartbeat(fields.nested(1)?)?;
    let updates = fields.updates(pool)?;
    let mut chunk = fields.nested(4)?;
    let last = chunk.flag(1)?;
    let body = chunk.end(proto::Chunk { last })?;
    fields.end(Payload { heartbeat, body, updates })
}

fn heartbeat(mut fields: Fields<'_>) -> Option<proto::Heartbeat> {
    let heartbeat = proto::Heartbeat {
        id: fields.fixed64(1)?,
        process: fields.fixed32(2)?,
        seq: fields.varint32(3)?,
        view: fields.fixed32(4)?,
        sync: fields.fixed64(5)?,
        dead: fields.fixed32(6)?,
        uptime_s: fields.optional_varint32(7)?,
        load: fields.optional_varint32(8)?,
        clock: fields.optional_varint32(9)?,
        epoch: fields.varint32(10)?,
        grade: fields.varint32(11)?,
        warning: fields.varint32(12)?,
        store: fields.fixed32(13)?,
    };
    fields.end(heartbeat)
}

fn target(mut fields: Fields<'_>) -> Option<proto::Target> {
    let target = proto::Target { id: fields.fixed64(1)?, process: fields.fixed32(2)? };
    fields.end(target)
}

fn table_part(mut fields: Fields<'_>) -> Option<proto::TablePart> {
    let part = proto::TablePart { complete: fields.flag(1)?, reply: fields.flag(2)? };
    fields.end(part)
}

fn update(mut fields: Fields<'_>, pool: Option<&AttributesPool>) -> Option<Update> {
    let mut message = proto::Update {
        id: fields.fixed64(1)?,
        generation: fields.varint(2)?,
        instance: fields.fixed64(3)?,
        incarnation: fields.varint32(4)?,
        status: i32::try_from(fields.varint32(5)?).ok()?,
        over: fields.fixed64(6)?,
        age_ms: fields.varint32(7)?,
        accuser: fields.fixed64(8)?,
        ..proto::Update::default()
    };
    let attributes = fields.optional(9)?;
    message.reason = i32::try_from(fields.varint32(10)?).ok()?;
    message.last_ack_age_ms = fields.varint32(11)?;
    let witnesses = fields.optional(12)?.map_or(&[][..], |witnesses| witnesses.0);
    fields.end(())?;
    let decode = |life: Life| -> Option<Result<Arc<Attributes>, _>> {
        attributes.map(|attributes| match pool {
            Some(pool) => pool.decode(life, attributes.0),
            None => pool::decode(life, attributes.0),
        })
    };
    update::from_parts(&message, witnesses, decode).ok()
}

fn key(number: u8, wire_type: u8) -> u8 {
    number << 3 | wire_type
}

/// Turns a present field that could not be decoded into `None`, and an absent one into
/// `Some(None)`.
fn transpose<T>(field: Option<Option<T>>) -> Option<Option<T>> {
    field.map_or(Some(None), |decoded| decoded.map(Some))
}

impl<'a> Fields<'a> {
    /// Returns `value` if no unread bytes are left.
    fn end<T>(self, value: T) -> Option<T> {
        self.0.is_empty().then_some(value)
    }

    fn updates(&mut self, pool: Option<&AttributesPool>) -> Option<Vec<Update>> {
        let mut updates = Vec::new();
        while let Some(fields) = self.optional(15)? {
            updates.push(update(fields, pool)?);
        }
        Some(updates)
    }

    /// Skips the field key if it is the next one. Returns whether it was.
    fn skip_key(&mut self, key: u8) -> bool {
        let found = self.0.first() == Some(&key);
        if found {
            self.0 = &self.0[1..];
        }
        found
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    fn raw_varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for (at, byte) in self.0.iter().take(VARINT_BYTES_MAX).enumerate() {
            value |= u64::from(byte & 0x7f) << (7 * at);
            if *byte < 0x80 {
                self.0 = &self.0[at + 1..];
                return Some(value);
            }
        }
        None
    }

    /// A varint field. Zero if it is absent.
    fn varint(&mut self, number: u8) -> Option<u64> {
        if self.skip_key(key(number, 0)) { self.raw_varint() } else { Some(0) }
    }

    pub(crate) fn varint32(&mut self, number: u8) -> Option<u32> {
        u32::try_from(self.varint(number)?).ok()
    }

    /// A varint field with explicit presence.
    fn optional_varint32(&mut self, number: u8) -> Option<Option<u32>> {
        let present = self.0.first() == Some(&key(number, 0));
        let value = self.varint32(number)?;
        Some(present.then_some(value))
    }

    fn flag(&mut self, number: u8) -> Option<bool> {
        Some(self.varint(number)? != 0)
    }

    pub(crate) fn fixed64(&mut self, number: u8) -> Option<u64> {
        if self.skip_key(key(number, 1)) { self.take().map(u64::from_le_bytes) } else { Some(0) }
    }

    pub(crate) fn fixed32(&mut self, number: u8) -> Option<u32> {
        if self.skip_key(key(number, 5)) { self.take().map(u32::from_le_bytes) } else { Some(0) }
    }

    /// A fixed32 field with explicit presence.
    fn optional_fixed32(&mut self, number: u8) -> Option<Option<u32>> {
        let present = self.0.first() == Some(&key(number, 5));
        let value = self.fixed32(number)?;
        Some(present.then_some(value))
    }

    /// A required nested message.
    pub(crate) fn nested(&mut self, number: u8) -> Option<Fields<'a>> {
        self.optional(number)?
    }

    /// An optional nested message.
    fn optional(&mut self, number: u8) -> Option<Option<Fields<'a>>> {
        if !self.skip_key(key(number, 2)) {
            return Some(None);
        }
        let length = usize::try_from(self.raw_varint()?).ok()?;
        let (message, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(Some(Fields(message)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;
    use crate::datagram::{self, Body as DomainBody, DatagramMessage};

    /// Any number, but often zero, because protobuf omits zeros.
    fn number() -> impl Strategy<Value = u32> {
        prop_oneof![Just(0), 0..9_u32, any::<u32>()]
    }

    fn target() -> impl Strategy<Value = proto::Target> {
        (0..3_u64, number()).prop_map(|(id, process)| proto::Target { id, process })
    }

    fn optional() -> impl Strategy<Value = Option<u32>> {
        prop::option::of(number())
    }

    fn any_heartbeat() -> impl Strategy<Value = proto::Heartbeat> {
        let load = prop::option::of(0..300_u32);
        let hashes = (number(), any::<u64>(), number());
        (target(), number(), hashes, optional(), load, optional()).prop_map(
            |(proto::Target { id, process }, seq, (view, sync, dead), uptime_s, load, clock)| {
                let sync = if sync & 1 == 0 { sync } else { 0 };
                let epoch = seq / 2;
                proto::Heartbeat {
                    id,
                    process,
                    seq,
                    view,
                    sync,
                    dead,
                    uptime_s,
                    load,
                    clock,
                    epoch,
                    grade: view % 128,
                    warning: dead % 128,
                    store: view.rotate_left(7),
                }
            },
        )
    }

    fn any_body() -> impl Strategy<Value = Body> {
        let table = (any::<bool>(), any::<bool>())
            .prop_map(|(complete, reply)| proto::TablePart { complete, reply });
        prop_oneof![
            (number(), optional())
                .prop_map(|(nonce, target)| Body::Ping(proto::Ping { nonce, target })),
            (any::<u32>(), prop::option::of(target()), any::<bool>()).prop_map(
                |(nonce, responder, not_me)| Body::Ack(proto::Ack { nonce, responder, not_me })
            ),
            prop::option::of(table).prop_map(|table| Body::Gossip(proto::Gossip { table })),
            any::<u32>().prop_map(|nonce| Body::Nack(proto::Nack { nonce })),
            Just(Body::Compare(proto::Compare {})),
            (any::<u32>(), target(), any::<bool>()).prop_map(|(nonce, target, want_nack)| {
                Body::PingReq(proto::PingReq { nonce, target: Some(target), want_nack })
            }),
            (number(), number(), prop::collection::vec(any::<u8>(), 0..40))
                .prop_map(|(first, live, symbols)| proto::Sketch { first, live, symbols })
                .prop_map(Body::Sketch),
            (number(), number())
                .prop_map(|(first, count)| Body::More(proto::More { first, count })),
            prop::collection::vec(any::<u32>(), 0..40)
                .prop_map(|keys| Body::Wants(proto::Wants { keys })),
            (number(), target(), number(), any::<[bool; 2]>())
                .prop_map(|(nonce, subject, since_ms, [refused, link_test])| {
                    let subject = Some(subject);
                    proto::Query { nonce, subject, since_ms, refused, link_test }
                })
                .prop_map(Body::Query),
            (number(), 0..4_i32, number(), any::<bool>())
                .prop_map(|(nonce, finding, last_ack_age_ms, refused)| {
                    proto::Opinion { nonce, finding, last_ack_age_ms, refused }
                })
                .prop_map(Body::Opinion),
        ]
    }

    fn any_update() -> impl Strategy<Value = proto::Update> {
        let tags = prop::collection::btree_map("[a-z]{0,3}", "[a-z]{0,90}", 0..3);
        let unreachable = prop::collection::vec(0..9_u64, 0..12);
        let attributes = (
            "[a-z]{0,3}",
            prop::option::of(0..9_u32),
            any::<u32>(),
            "[a-z]{0,40}",
            tags,
            unreachable,
        )
            .prop_map(|(name, port, counter, zone, tags, unreachable)| proto::Attributes {
                name,
                address: port.map(|port| proto::Address {
                    ip: Some(proto::address::Ip::Ipv4(0x0a00_0001)),
                    port,
                }),
                counter,
                zone,
                tags,
                unreachable,
                ..proto::Attributes::default()
            });
        let witnesses = prop_oneof![
            4 => prop::collection::vec(number(), 0..5)
                .prop_map(|witnesses| witnesses.into_iter().flat_map(u32::to_le_bytes).collect()),
            1 => prop::collection::vec(any::<u8>(), 0..24),
        ];
        let evidence = (0..6_i32, number(), witnesses);
        (0..3_u64, any::<[u32; 3]>(), 0..8_i32, prop::option::of(attributes), evidence).prop_map(
            |(id, [generation, incarnation, age_ms], status, attributes, evidence)| {
                let (reason, last_ack_age_ms, witnesses) = evidence;
                proto::Update {
                    id,
                    generation: generation.into(),
                    instance: 7,
                    incarnation,
                    status,
                    age_ms,
                    attributes,
                    reason,
                    last_ack_age_ms,
                    witnesses,
                    ..proto::Update::default()
                }
            },
        )
    }

    /// Payloads that the fast decoder accepts, and others that it leaves to prost.
    fn payload() -> impl Strategy<Value = Vec<u8>> {
        (any_heartbeat(), any_body(), prop::collection::vec(any_update(), 0..4)).prop_map(
            |(heartbeat, body, updates)| {
                let heartbeat = Some(heartbeat);
                proto::Datagram { heartbeat, body: Some(body), updates, facts_hash: 0 }
                    .encode_to_vec()
            },
        )
    }

    fn is_frequent(datagram: &DatagramMessage) -> bool {
        matches!(
            datagram.body,
            DomainBody::Ping { .. }
                | DomainBody::Ack { .. }
                | DomainBody::Gossip { .. }
                | DomainBody::Compare
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn the_fast_decoder_agrees_with_prost(
            mut bytes in payload(),
            damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
        ) {
            for (at, byte) in damage {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            let pool = AttributesPool::new(8);
            for _ in 0..2 {
                if let Some(datagram) = datagram::read_fast(&bytes, Some(&pool)) {
                    prop_assert_eq!(datagram::read(&bytes), Ok(datagram));
                }
            }
        }

        #[test]
        fn the_fast_decoder_accepts_all_frequent_messages(bytes in payload()) {
            let pool = AttributesPool::new(8);
            if let Some(datagram) = datagram::read(&bytes).ok().filter(is_frequent) {
                prop_assert_eq!(datagram::read_fast(&bytes, Some(&pool)), Some(datagram));
            }
        }
    }
}
