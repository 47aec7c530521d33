use std::time::Duration;

use bytes::Bytes;
use headcount_state::Update;
use prost::Message;

use crate::cluster::ClusterId;
use crate::error::DecodeError;
use crate::header::{self, FrameWriter};
use crate::heartbeat::Heartbeat;
use crate::pool::AttributesPool;
use crate::proto::datagram::Body as ProtoBody;
use crate::sketch::{self, SketchPart};
use crate::target::{Process, Target};
use crate::will::Will;
use crate::{proto, update, whole_millis};

/// The default datagram budget. Fits an Ethernet frame, with room for tunnel headers.
pub const DEFAULT_BUDGET: usize = 1_400;

/// The smallest datagram budget. Leaves room for several claims next to header, heartbeat and body,
/// except for a long [`Body::Sketch`] or [`Body::Wants`].
pub const MIN_BUDGET: usize = 512;

/// The largest datagram budget: the UDP limit over IPv4.
pub const MAX_BUDGET: usize = 65_507;

/// The most updates in a datagram. So no datagram keeps a node busy for long.
pub const MAX_UPDATES: usize = 64;

/// The message in a datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// A direct probe.
    Ping {
        /// A random number. The ack repeats it.
        nonce: u32,
        /// The process to be probed. `None`: any process at this address, for seeds.
        target: Option<Process>,
    },
    /// The answer to a ping.
    Ack {
        /// The nonce of the ping.
        nonce: u32,
        /// The process that answered, if a relay forwards its ack. `None`: the sender.
        responder: Option<Target>,
        /// Whether another process than the target of the ping answered.
        not_me: bool,
    },
    /// A request for an indirect probe: the relay pings the target and forwards its ack.
    PingReq {
        /// A random number. The forwarded ack, or the nack, repeats it.
        nonce: u32,
        /// The process to be probed.
        target: Target,
        /// Whether the relay sends a nack if the target does not answer.
        want_nack: bool,
    },
    /// A relay's answer if the target of a ping-req stays silent.
    Nack {
        /// The nonce of the ping-req.
        nonce: u32,
    },
    /// Lets the receiver compare hashes. If they differ, the receiver answers with the updates that
    /// the sender misses, as far as the hash reveals them, and with its own hashes otherwise.
    Compare,
    /// A round of gossip.
    Gossip {
        /// Set if the updates are the sender's table or a part of it. `None`: they are recent
        /// claims.
        table: Option<TablePart>,
    },
    /// Coded symbols of the sender's live records, to find the differences of the two tables.
    Sketch(SketchPart),
    /// The answer to a sketch that does not suffice to recover all differences.
    More {
        /// The index of the first symbol to send next.
        first: u32,
        /// The number of symbols to send. 0: give up.
        count: u32,
    },
    /// The answer to a sketch that suffices. The updates in this datagram are those that the sender
    /// of the sketch missed.
    Wants {
        /// The keys of the members whose records the sender of this message misses.
        keys: Vec<u32>,
    },
    /// A question about a member. The receiver answers with an opinion, from what it knows or after
    /// a probe of its own.
    Query {
        /// A random number. The opinion repeats it.
        nonce: u32,
        /// The process in question.
        subject: Target,
        /// The greatest age of an ack that counts as a sign of life. The ack must answer a request
        /// of the receiver itself. Whole milliseconds on the wire, at most 2^32 - 1.
        since: Duration,
        /// Whether the subject's port refused a stream from the sender.
        refused: bool,
        /// Whether to measure the packet loss to the subject, and answer with the result.
        link_test: bool,
    },
    /// The answer to a query.
    Opinion {
        /// The nonce of the query.
        nonce: u32,
        /// The sender's finding about the subject.
        finding: Finding,
        /// Time since the sender's last ack from the subject. Zero if the sender abstains. Whole
        /// milliseconds on the wire, at most 2^32 - 1.
        word: Duration,
        /// Whether the subject's port refused a stream from the sender.
        refused: bool,
    },
    /// News about the members' keys: an encoded message of `headcount-store`, never empty.
    Store(Bytes),
}

/// A member's finding about the subject of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Finding {
    /// The member cannot tell. Also a finding that this build does not know.
    Abstain,
    /// The member has a recent ack of the subject.
    Vouch,
    /// The member has no recent ack either.
    Confirm,
}

/// Marks the updates of a datagram as the sender's table, or a part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TablePart {
    /// Whether the datagram has the whole table.
    pub complete: bool,
    /// Whether the receiver should send its own table back.
    pub reply: bool,
}

/// A decoded, valid datagram. [`DatagramBuilder`] encodes datagrams.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DatagramMessage {
    /// The sender's state.
    pub heartbeat: Heartbeat,
    /// The message.
    pub body: Body,
    /// Claims about members, in the order in which the sender added them.
    pub updates: Vec<Update>,
    /// The wills that came with the updates. They may be forged.
    pub proofs: Vec<Will>,
    /// The hash of the sender's facts, or 0.
    pub facts_hash: u32,
    /// The hash of the sender's parameters, or 0.
    pub parameters_hash: u32,
}

/// Builds a datagram within a budget of bytes. Encodes each update once.
#[derive(Clone, Debug)]
pub struct DatagramBuilder {
    writer: FrameWriter,
    budget: usize,
    updates: usize,
}

impl DatagramBuilder {
    /// Starts a datagram of at most `budget` bytes.
    ///
    /// Clamps the budget to [`MIN_BUDGET`] and [`MAX_BUDGET`]. Drops coded symbols and requested
    /// keys that do not fit. [`sketch_room`](crate::sketch_room) and
    /// [`wants_room`](crate::wants_room) tell how many always fit.
    pub fn new(
        cluster: ClusterId,
        budget: usize,
        heartbeat: &Heartbeat,
        body: &Body,
    ) -> DatagramBuilder {
        let budget = budget.clamp(MIN_BUDGET, MAX_BUDGET);
        let mut writer = FrameWriter::datagram(cluster);
        let heartbeat = Some(heartbeat.to_proto());
        writer.append(&proto::Datagram { heartbeat, ..Default::default() });
        let items = sketch::items_within(body, budget.saturating_sub(writer.len()));
        writer.append(&proto::Datagram { body: Some(body.to_proto(items)), ..Default::default() });
        DatagramBuilder { writer, budget, updates: 0 }
    }

    /// Adds the hash of the sender's facts to an ack. Call it before any update is added.
    pub fn add_facts_hash(&mut self, hash: u32) {
        self.writer.append(&proto::Datagram { facts_hash: hash, ..Default::default() });
    }

    /// Adds the hash of the sender's parameters to an ack. Call it before any update is added.
    pub fn add_parameters_hash(&mut self, hash: u32) {
        self.writer.append(&proto::Datagram { parameters_hash: hash, ..Default::default() });
    }

    /// Adds as much padding as fits within `bytes` and the budget.
    pub fn pad_to(&mut self, bytes: usize) {
        let room = bytes.min(self.budget).saturating_sub(self.len());
        let mut part = proto::Datagram { padding: vec![0; room], ..Default::default() };
        // The field's key and length take a few bytes.
        while part.encoded_len() > room {
            part.padding.pop();
        }
        self.writer.append(&part);
    }

    /// Adds `update` if it fits, and returns whether it did. No more than [`MAX_UPDATES`] fit.
    pub fn push(&mut self, update: &Update) -> bool {
        self.push_with_proof(update, None)
    }

    /// Like [`DatagramBuilder::push`], with the will that proves a failure.
    pub fn push_with_proof(&mut self, update: &Update, proof: Option<&Will>) -> bool {
        let secret = proof.map_or_else(Vec::new, |will| will.secret.into());
        let updates = vec![proto::Update { secret, ..update::to_proto(update) }];
        let part = proto::Datagram { updates, ..Default::default() };
        let fits = self.updates < MAX_UPDATES && self.writer.append_within(&part, self.budget);
        self.updates += usize::from(fits);
        fits
    }

    /// The size so far, including the header. Never above the budget.
    #[expect(clippy::len_without_is_empty, reason = "a datagram is never empty")]
    pub fn len(&self) -> usize {
        self.writer.len()
    }

    /// The bytes to send.
    pub fn finish(self) -> Bytes {
        self.writer.finish()
    }
}

impl DatagramMessage {
    /// Checks and decodes a datagram of `cluster`. A `pool` saves time and memory, and never
    /// changes the result.
    ///
    /// # Errors
    /// [`DecodeError`] if any part of the datagram is invalid.
    pub fn decode(
        cluster: ClusterId,
        bytes: &[u8],
        pool: Option<&AttributesPool>,
    ) -> Result<DatagramMessage, DecodeError> {
        if bytes.len() > MAX_BUDGET {
            return Err(DecodeError::TooLong);
        }
        let payload = header::open(cluster, bytes)?;
        let datagram = read(payload, pool)?;
        match datagram.updates.len() > MAX_UPDATES {
            true => Err(DecodeError::invalid("updates")),
            false => Ok(datagram),
        }
    }
}

fn read(payload: &[u8], pool: Option<&AttributesPool>) -> Result<DatagramMessage, DecodeError> {
    let datagram = proto::Datagram::decode(payload)?;
    let heartbeat = Heartbeat::from_proto(datagram.heartbeat)?;
    let body = Body::from_proto(datagram.body.ok_or(DecodeError::invalid("body"))?)?;
    let mut updates = Vec::with_capacity(datagram.updates.len());
    let mut proofs = Vec::new();
    for update in datagram.updates {
        let secret = update.secret.as_slice().try_into().ok();
        let update = update::from_proto(update, pool)?;
        proofs.extend(secret.map(|secret| Will::new(update.claim.id, secret)));
        updates.push(update);
    }
    let (facts_hash, parameters_hash) = (datagram.facts_hash, datagram.parameters_hash);
    Ok(DatagramMessage { heartbeat, body, updates, proofs, facts_hash, parameters_hash })
}

impl Body {
    /// Keeps only the first `items` coded symbols or requested keys.
    fn to_proto(&self, items: usize) -> ProtoBody {
        match *self {
            Body::Ping { nonce, target } => {
                ProtoBody::Ping(proto::Ping { nonce, target: target.map(Process::as_u32) })
            }
            Body::Ack { nonce, responder, not_me } => {
                let responder = responder.map(Target::to_proto);
                ProtoBody::Ack(proto::Ack { nonce, responder, not_me })
            }
            Body::PingReq { nonce, target, want_nack } => {
                let target = Some(target.to_proto());
                ProtoBody::PingReq(proto::PingReq { nonce, target, want_nack })
            }
            Body::Nack { nonce } => ProtoBody::Nack(proto::Nack { nonce }),
            Body::Compare => ProtoBody::Compare(proto::Compare {}),
            Body::Gossip { table } => ProtoBody::Gossip(proto::Gossip {
                table: table
                    .map(|TablePart { complete, reply }| proto::TablePart { complete, reply }),
            }),
            Body::Sketch(SketchPart { first, live, ref symbols }) => {
                let symbols = sketch::to_bytes(&symbols[..items.min(symbols.len())]);
                ProtoBody::Sketch(proto::Sketch { first, live, symbols })
            }
            Body::More { first, count } => ProtoBody::More(proto::More { first, count }),
            Body::Wants { ref keys } => {
                ProtoBody::Wants(proto::Wants { keys: keys.iter().copied().take(items).collect() })
            }
            Body::Query { nonce, subject, since, refused, link_test } => {
                let subject = Some(subject.to_proto());
                let since_ms = whole_millis(since);
                ProtoBody::Query(proto::Query { nonce, subject, since_ms, refused, link_test })
            }
            Body::Opinion { nonce, finding, word, refused } => {
                let finding = finding.to_proto().into();
                let last_ack_age_ms = whole_millis(word);
                ProtoBody::Opinion(proto::Opinion { nonce, finding, last_ack_age_ms, refused })
            }
            Body::Store(ref message) => ProtoBody::Store(message.to_vec()),
        }
    }

    fn from_proto(body: ProtoBody) -> Result<Body, DecodeError> {
        Ok(match body {
            ProtoBody::Ping(ping) => {
                Body::Ping { nonce: ping.nonce, target: ping.target.map(Process::from_u32) }
            }
            ProtoBody::Ack(ack) => Body::Ack {
                nonce: ack.nonce,
                responder: ack.responder.map(Target::from_proto).transpose()?,
                not_me: ack.not_me,
            },
            ProtoBody::PingReq(ping_req) => Body::PingReq {
                nonce: ping_req.nonce,
                target: Target::from_proto(
                    ping_req.target.ok_or(DecodeError::invalid("ping_req.target"))?,
                )?,
                want_nack: ping_req.want_nack,
            },
            ProtoBody::Nack(nack) => Body::Nack { nonce: nack.nonce },
            ProtoBody::Compare(proto::Compare {}) => Body::Compare,
            ProtoBody::Gossip(gossip) => Body::Gossip {
                table: gossip
                    .table
                    .map(|proto::TablePart { complete, reply }| TablePart { complete, reply }),
            },
            ProtoBody::Sketch(part) => Body::Sketch(sketch::from_proto(&part)?),
            ProtoBody::More(proto::More { first, count }) => Body::More { first, count },
            ProtoBody::Wants(proto::Wants { keys }) => Body::Wants { keys },
            ProtoBody::Query(query) => Body::Query {
                nonce: query.nonce,
                subject: Target::from_proto(
                    query.subject.ok_or(DecodeError::invalid("query.subject"))?,
                )?,
                since: Duration::from_millis(query.since_ms.into()),
                refused: query.refused,
                link_test: query.link_test,
            },
            ProtoBody::Store(message) if message.is_empty() => {
                return Err(DecodeError::invalid("store"));
            }
            ProtoBody::Store(message) => Body::Store(message.into()),
            ProtoBody::Opinion(opinion) => Body::Opinion {
                nonce: opinion.nonce,
                finding: Finding::from_proto(opinion.finding()),
                word: Duration::from_millis(opinion.last_ack_age_ms.into()),
                refused: opinion.refused,
            },
        })
    }
}

impl Finding {
    fn to_proto(self) -> proto::Finding {
        match self {
            Finding::Abstain => proto::Finding::Abstain,
            Finding::Vouch => proto::Finding::Vouch,
            Finding::Confirm => proto::Finding::Confirm,
        }
    }

    fn from_proto(finding: proto::Finding) -> Finding {
        match finding {
            proto::Finding::Abstain => Finding::Abstain,
            proto::Finding::Vouch => Finding::Vouch,
            proto::Finding::Confirm => Finding::Confirm,
        }
    }
}
