//! Encodes the messages of the `.proto` files directly from the domain types.
//!
//! The bytes are the same as prost's: fields in the order of their numbers, without default values,
//! lengths as short as possible. But no prost messages have to be built first.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use headcount_state::{
    Attributes, Evidence, Instance, KeyIds, Life, MemberId, Reason, Serving, Status, Update,
};

use crate::ban::Ban;
use crate::datagram::{Body, Finding, TablePart};
use crate::facts::{Facts, FactsMessage};
use crate::heartbeat::{CLOCK_MASK, Heartbeat, MAX_PERCENT, Vitals};
use crate::parameters::Parameters;
use crate::proto;
use crate::sketch::{KEY_BYTES, SYMBOL_BYTES, SketchPart, bytes_of};
use crate::stream::{Frame, Hello, Purpose, Refuse, RefuseCode, truncate_detail};
use crate::target::{Process, Target};
use crate::update::WITNESS_BYTES;

/// The wire types of protobuf.
const VARINT: u32 = 0;
const FIXED64: u32 = 1;
const BYTES: u32 = 2;
const FIXED32: u32 = 5;

/// The number of the field `updates`, in datagrams and in stream frames.
const UPDATES: u32 = 15;

/// Appends a message to a buffer.
pub(crate) struct Message<'a>(pub(crate) &'a mut Vec<u8>);

impl Message<'_> {
    /// The body of a datagram. Of coded symbols or requested keys only the first `items`.
    pub(crate) fn body(&mut self, body: &Body, items: usize) {
        match *body {
            Body::Ping { nonce, target } => self.nested(2, |m| m.ping(nonce, target)),
            Body::Ack { nonce, responder, not_me } => {
                self.nested(3, |m| m.ack(nonce, responder, not_me));
            }
            Body::PingReq { nonce, target, want_nack } => self.nested(4, |m| {
                m.fixed32(1, nonce);
                m.nested(2, |m| m.target(target));
                m.varint(3, want_nack.into());
            }),
            Body::Nack { nonce } => self.nested(5, |m| m.fixed32(1, nonce)),
            Body::Compare => self.nested(10, |_| {}),
            Body::Gossip { table } => self.nested(6, |m| {
                if let Some(TablePart { complete, reply }) = table {
                    m.nested(1, |m| {
                        m.varint(1, complete.into());
                        m.varint(2, reply.into());
                    });
                }
            }),
            Body::Sketch(ref part) => self.nested(7, |m| m.sketch(part, items)),
            Body::More { first, count } => self.nested(8, |m| {
                m.varint(1, first.into());
                m.varint(2, count.into());
            }),
            Body::Wants { ref keys } => self.nested(9, |m| {
                let keys = &keys[..items.min(keys.len())];
                m.packed(1, KEY_BYTES, keys, |key, bytes| bytes.extend(key.to_le_bytes()));
            }),
            Body::Query { nonce, subject, since, refused, link_test } => self.nested(11, |m| {
                m.fixed32(1, nonce);
                m.nested(2, |m| m.target(subject));
                m.varint(3, whole_millis(since).into());
                m.varint(4, refused.into());
                m.varint(5, link_test.into());
            }),
            Body::Opinion { nonce, finding, word, refused } => self.nested(12, |m| {
                m.fixed32(1, nonce);
                m.varint(2, finding_to_proto(finding) as u64);
                m.varint(3, whole_millis(word).into());
                m.varint(4, refused.into());
            }),
            Body::Store(ref message) => self.bytes(13, message),
        }
    }

    /// A stream frame without its heartbeat and updates.
    pub(crate) fn frame(&mut self, frame: &Frame) {
        match frame {
            Frame::Hello(hello) => self.nested(2, |m| m.hello(hello)),
            Frame::Refuse(Refuse { code, detail, .. }) => self.nested(3, |m| {
                m.varint(1, refuse_code_to_proto(*code) as u64);
                m.bytes(2, truncate_detail(detail).as_bytes());
            }),
            Frame::Chunk { last, .. } => self.nested(4, |m| m.varint(1, (*last).into())),
            Frame::Ping { nonce, target } => self.nested(5, |m| m.ping(*nonce, Some(*target))),
            Frame::Ack { nonce, not_me } => self.nested(6, |m| m.ack(*nonce, None, *not_me)),
        }
    }

    /// The heartbeat of a datagram or a stream frame.
    pub(crate) fn heartbeat_field(&mut self, heartbeat: &Heartbeat) {
        self.nested(1, |m| m.heartbeat(heartbeat));
    }

    /// One of the updates of a datagram or a stream frame.
    pub(crate) fn update_element(&mut self, update: &Update) {
        self.proven_update_element(update, &[]);
    }

    /// The same with the secret that proves it, unless that is empty.
    pub(crate) fn proven_update_element(&mut self, update: &Update, secret: &[u8]) {
        self.nested(UPDATES, |m| {
            m.update(update);
            m.bytes(13, secret);
        });
    }

    /// One element of the field `datagrams` of a stream frame.
    pub(crate) fn datagram_element(&mut self, datagram: &[u8]) {
        self.bytes(14, datagram);
    }

    fn heartbeat(&mut self, heartbeat: &Heartbeat) {
        let Heartbeat { sender, seq, view, sync, dead, vitals, clock, epoch, grade, store } =
            *heartbeat;
        self.sender(sender, seq);
        self.fixed32(4, view);
        self.fixed64(5, sync);
        self.fixed32(6, dead);
        if let Some(Vitals { load, uptime, .. }) = vitals {
            self.optional_varint(7, u32::try_from(uptime.as_secs()).unwrap_or(u32::MAX));
            if let Some(percent) = load {
                self.optional_varint(8, percent.min(MAX_PERCENT).into());
            }
        }
        if let Some(reading) = clock {
            self.optional_varint(9, (reading & CLOCK_MASK).into());
        }
        self.varint(10, epoch.into());
        self.varint(11, grade.min(MAX_PERCENT).into());
        let warning = vitals.map_or(0, |vitals| vitals.warning);
        self.varint(12, warning.min(MAX_PERCENT).into());
        self.fixed32(13, store);
    }

    /// The first fields of a heartbeat.
    pub(crate) fn sender(&mut self, sender: Target, seq: u32) {
        self.target(sender);
        self.varint(3, seq.into());
    }

    fn parameters(&mut self, parameters: &Parameters) {
        self.varint(1, parameters.epoch.into());
        self.varint(2, parameters.detector.into());
        self.varint(3, whole_millis(parameters.detection_time).into());
        self.varint(4, whole_millis(parameters.period).into());
        self.fixed64(5, parameters.changed_by.map_or(0, MemberId::as_u64));
    }

    fn ping(&mut self, nonce: u32, target: Option<Process>) {
        self.fixed32(1, nonce);
        if let Some(process) = target {
            self.optional_fixed32(2, process.as_u32());
        }
    }

    fn ack(&mut self, nonce: u32, responder: Option<Target>, not_me: bool) {
        self.fixed32(1, nonce);
        if let Some(responder) = responder {
            self.nested(2, |m| m.target(responder));
        }
        self.varint(3, not_me.into());
    }

    fn hello(&mut self, hello: &Hello) {
        let purpose = match hello.purpose {
            Purpose::Join => proto::Purpose::Join,
            Purpose::Exchange => proto::Purpose::Exchange,
        };
        self.varint(1, purpose as u64);
        self.varint(2, hello.protocol.min.into());
        self.varint(3, hello.protocol.max.into());
        if let Some(own) = &hello.own {
            self.nested(4, |m| m.update(own));
        }
        if let Some(parameters) = &hello.parameters {
            self.nested(5, |m| m.parameters(parameters));
        }
        self.fixed64(6, hello.after.map_or(0, MemberId::as_u64));
        for ban in &hello.bans {
            self.nested(7, |m| m.ban(ban));
        }
        self.varint(8, hello.unix_ms);
    }

    fn ban(&mut self, ban: &Ban) {
        self.bytes(1, ban.name.as_str().as_bytes());
        self.varint(2, ban.until_ms);
        self.bytes(3, ban.reason.as_bytes());
    }

    /// The field `facts_hash` of a datagram.
    pub(crate) fn facts_hash_field(&mut self, hash: u32) {
        if hash != 0 {
            // The only field whose key takes two bytes.
            self.raw_varint((16 << 3 | FIXED32).into());
            self.0.extend_from_slice(&hash.to_le_bytes());
        }
    }

    /// The field `facts` of a stream frame.
    pub(crate) fn facts_field(&mut self, message: &FactsMessage) {
        self.nested(13, |m| {
            m.varint(1, message.is_established.into());
            m.fixed32(2, message.settings_hash);
            m.fixed32(3, message.members_hash);
            if !message.buckets.is_empty() {
                m.nested(4, |m| message.buckets.iter().for_each(|it| m.raw_varint((*it).into())));
            }
            m.fixed64(5, message.cursor);
            if let Some(parameters) = &message.parameters {
                m.nested(6, |m| m.parameters(parameters));
            }
            m.facts(&message.facts);
        });
    }

    pub(crate) fn facts(&mut self, facts: &Facts) {
        for fact in &facts.bans {
            self.nested(7, |m| {
                m.nested(1, |m| m.ban(&fact.ban));
                m.varint(2, fact.stamp_ms);
                m.varint(3, fact.epoch.into());
                m.varint(4, fact.keep_until_ms);
            });
        }
        if let Some((stamp_ms, parameters)) = &facts.set {
            self.nested(8, |m| m.parameters(parameters));
            self.varint(9, *stamp_ms);
        }
        if let Some(parameters) = &facts.older_parameters {
            self.nested(10, |m| m.parameters(parameters));
        }
        for ban in &facts.older_bans {
            self.nested(11, |m| m.ban(ban));
        }
        self.varint(12, facts.older_epoch.into());
        facts.members.iter().for_each(|update| self.update_element(update));
    }

    /// The fields of a target. A heartbeat begins with the same fields.
    fn target(&mut self, Target { id, process }: Target) {
        self.fixed64(1, id.as_u64());
        self.fixed32(2, process.as_u32());
    }

    fn sketch(&mut self, part: &SketchPart, items: usize) {
        let SketchPart { first, live, symbols } = part;
        self.varint(1, (*first).into());
        self.varint(2, (*live).into());
        let symbols = &symbols[..items.min(symbols.len())];
        self.packed(3, SYMBOL_BYTES, symbols, |symbol, bytes| bytes.extend(bytes_of(symbol)));
    }

    /// A life, as two consecutive fields.
    fn life(&mut self, number: u32, life: Life) {
        self.varint(number, life.generation);
        self.fixed64(number + 1, life.instance.as_u64());
    }

    fn address(&mut self, address: SocketAddr) {
        match address.ip() {
            IpAddr::V4(ip) => self.optional_fixed32(1, ip.to_bits()),
            IpAddr::V6(ip) => self.bytes(2, &ip.octets()),
        }
        self.varint(3, address.port().into());
    }

    fn update(&mut self, update: &Update) {
        let Update { claim, attributes, age, accuser, evidence } = update;
        let life = claim.life();
        self.fixed64(1, if attributes.is_some() { 0 } else { claim.id.as_u64() });
        self.life(2, life);
        self.varint(4, claim.version.incarnation().into());
        self.varint(5, status_to_proto(claim.status()) as u64);
        self.fixed64(6, claim.over.map_or(0, Instance::as_u64));
        self.varint(7, whole_millis(*age).into());
        self.fixed64(8, accuser.map_or(0, MemberId::as_u64));
        if let Some(attributes) = attributes {
            self.nested(9, |m| m.attributes(attributes, life));
        }
        if let Some(evidence) = evidence {
            self.evidence(evidence);
        }
    }

    /// The evidence, as three fields of an update.
    fn evidence(&mut self, evidence: &Evidence) {
        self.varint(10, reason_to_proto(evidence.reason) as u64);
        self.varint(11, whole_millis(evidence.last_ack_age).into());
        self.packed(12, WITNESS_BYTES, evidence.witnesses.prefixes(), |witness, bytes| {
            bytes.extend(witness.to_le_bytes());
        });
    }

    /// `life` is that of the claim in the same update. The attributes omit their own life if it is
    /// the same.
    fn attributes(&mut self, attributes: &Attributes, life: Life) {
        self.bytes(1, attributes.name.as_str().as_bytes());
        self.nested(2, |m| m.address(attributes.address));
        self.varint(3, attributes.version.counter.into());
        self.varint(4, serving_to_proto(attributes.serving) as u64);
        self.bytes(5, attributes.zone.as_bytes());
        for (key, value) in &attributes.tags {
            self.nested(6, |m| {
                m.bytes(1, key.as_bytes());
                m.bytes(2, value.as_bytes());
            });
        }
        self.varint(7, attributes.protocol.min.into());
        self.varint(8, attributes.protocol.max.into());
        if attributes.version.life != life {
            self.life(9, attributes.version.life);
        }
        self.packed(11, 8, &attributes.unreachable, |id, bytes| {
            bytes.extend(id.as_u64().to_le_bytes());
        });
        self.fixed32(12, attributes.version.digest);
        if attributes.keys != KeyIds::PLAIN {
            let ids = attributes.keys.as_slice();
            self.packed(13, 1, ids, |id, bytes| bytes.push(id.as_u8()));
        }
    }

    fn varint(&mut self, number: u32, value: u64) {
        if value != 0 {
            self.key(number, VARINT);
            self.raw_varint(value);
        }
    }

    fn fixed32(&mut self, number: u32, value: u32) {
        if value != 0 {
            self.optional_fixed32(number, value);
        }
    }

    /// A field with explicit presence: writes zeros too.
    fn optional_varint(&mut self, number: u32, value: u32) {
        self.key(number, VARINT);
        self.raw_varint(value.into());
    }

    /// A field with explicit presence: writes zeros too.
    fn optional_fixed32(&mut self, number: u32, value: u32) {
        self.key(number, FIXED32);
        self.0.extend_from_slice(&value.to_le_bytes());
    }

    fn fixed64(&mut self, number: u32, value: u64) {
        if value != 0 {
            self.key(number, FIXED64);
            self.0.extend_from_slice(&value.to_le_bytes());
        }
    }

    fn bytes(&mut self, number: u32, value: &[u8]) {
        if !value.is_empty() {
            self.key(number, BYTES);
            self.raw_varint(value.len() as u64);
            self.0.extend_from_slice(value);
        }
    }

    /// Several items of the same size in one field. `write` appends one item.
    fn packed<T>(
        &mut self,
        number: u32,
        item_bytes: usize,
        items: &[T],
        mut write: impl FnMut(&T, &mut Vec<u8>),
    ) {
        if !items.is_empty() {
            self.key(number, BYTES);
            self.raw_varint((items.len() * item_bytes) as u64);
            items.iter().for_each(|item| write(item, self.0));
        }
    }

    /// A nested message. Its length comes first, but is known only at the end. So this reserves one
    /// byte, which usually suffices, and moves the content if the length needs more.
    pub(crate) fn nested(&mut self, number: u32, content: impl FnOnce(&mut Message<'_>)) {
        self.key(number, BYTES);
        let at = self.0.len();
        self.0.push(0);
        content(self);
        let length = self.0.len() - at - 1;
        if length < 0x80 {
            self.0[at] = length as u8;
        } else {
            let end = self.0.len();
            self.raw_varint(length as u64);
            let longer = self.0.len() - end;
            self.0[at..].rotate_right(longer);
            // The reserved byte is now behind the length, and unused.
            self.0.remove(at + longer);
        }
    }

    /// The key of a field whose number is at most 15. It takes one byte.
    fn key(&mut self, number: u32, wire_type: u32) {
        self.0.push((number << 3 | wire_type) as u8);
    }

    fn raw_varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }
}

/// The size of a number as a varint.
pub(crate) fn varint_bytes(value: u64) -> usize {
    (u64::BITS - (value | 1).leading_zeros()).div_ceil(7) as usize
}

/// Whole milliseconds. Saturates.
fn whole_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

fn status_to_proto(status: Status) -> proto::Status {
    match status {
        Status::Alive => proto::Status::Alive,
        Status::Suspect => proto::Status::Suspect,
        Status::Failed => proto::Status::Failed,
        Status::Closed => proto::Status::Closed,
        Status::Left => proto::Status::Left,
        Status::Evicted => proto::Status::Evicted,
    }
}

fn reason_to_proto(reason: Reason) -> proto::Reason {
    match reason {
        Reason::Silent => proto::Reason::Silent,
        Reason::Refused => proto::Reason::Refused,
        Reason::Link => proto::Reason::Link,
    }
}

fn finding_to_proto(finding: Finding) -> proto::Finding {
    match finding {
        Finding::Abstain => proto::Finding::Abstain,
        Finding::Vouch => proto::Finding::Vouch,
        Finding::Confirm => proto::Finding::Confirm,
    }
}

fn serving_to_proto(serving: Serving) -> proto::ServingState {
    match serving {
        Serving::Starting => proto::ServingState::Starting,
        Serving::Serving => proto::ServingState::Serving,
        Serving::Draining => proto::ServingState::Draining,
        Serving::NotServing => proto::ServingState::NotServing,
    }
}

fn refuse_code_to_proto(code: RefuseCode) -> proto::RefuseCode {
    match code {
        RefuseCode::Other => proto::RefuseCode::Other,
        RefuseCode::Protocol => proto::RefuseCode::Protocol,
        RefuseCode::Busy => proto::RefuseCode::Busy,
        RefuseCode::Leaving => proto::RefuseCode::Leaving,
        RefuseCode::NameInUse => proto::RefuseCode::NameInUse,
    }
}
