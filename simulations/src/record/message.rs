//! Decoded datagrams and frames.

use std::fmt;
use std::time::Duration;

use headcount_state::{MemberId, Update};
use headcount_wire::{
    Body, ClusterId, DatagramMessage, Finding, Frame, FrameMessage, Heartbeat, Purpose, RefuseCode,
    Target,
};
use serde::Serialize;

use crate::checkers::wording::plural;
use crate::record::names::Names;

/// A decoded datagram or frame.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Message {
    /// `ping`, `ack`, `ping_req`, `nack`, `gossip`, `compare`, `sketch`, `more`, `wants`, `query`,
    /// `opinion`, `store`, `hello`, `refuse`, `chunk` or `unreadable`.
    pub kind: &'static str,
    /// The member that is probed, asked about, or that answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// Matches answers to questions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nonce: Option<u32>,
    /// Other details; may be empty.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub note: String,
    /// Claims that it carries.
    pub claims: Vec<CarriedClaim>,
}

/// A claim in a message.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CarriedClaim {
    /// The member.
    pub member: String,
    /// Status: `alive`, `suspect`, `failed`, `closed`, `left` or `evicted`.
    pub status: &'static str,
    /// Generation of the member.
    pub generation: u64,
    /// Process instance, in hexadecimal.
    pub instance: String,
    /// Incarnation within the generation.
    pub incarnation: u32,
    /// Age of the claim in seconds, as the sender knows it.
    pub age_s: f64,
    /// The accuser, for suspicions and failures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accuser: Option<String>,
    /// Whether it includes the attributes of the member.
    pub attributes: bool,
}

/// A message, with its updates still undecoded.
pub(super) struct Decoded {
    message: Message,
    pub(super) updates: Vec<Update>,
    /// The member in [`Message::about`].
    subject: Option<MemberId>,
    /// It names the receiving process, but no member.
    for_recipient: bool,
}

impl Decoded {
    pub(super) fn datagram(bytes: &[u8], cluster: ClusterId, names: &Names) -> Decoded {
        let datagram = match DatagramMessage::decode(cluster, bytes, None) {
            Ok(datagram) => datagram,
            Err(error) => return Decoded::unreadable(&error.to_string()),
        };
        let mut builder = MessageBuilder::from(datagram.heartbeat);
        builder.body(datagram.body);
        builder.decoded(datagram.updates, names)
    }

    /// `frame` does not include its length prefix.
    pub(super) fn frame(frame: &[u8], cluster: ClusterId, names: &Names) -> Decoded {
        let FrameMessage { heartbeat, frame, datagrams, .. } =
            match FrameMessage::decode(cluster, frame, None) {
                Ok(frame) => frame,
                Err(error) => return Decoded::unreadable(&error.to_string()),
            };

        let mut builder = MessageBuilder::from(heartbeat);
        let mut updates = Vec::new();
        match frame {
            Frame::Hello(hello) => {
                builder.kind = "hello";
                builder.note = match hello.purpose {
                    Purpose::Join => "join",
                    Purpose::Exchange => "exchange",
                }
                .to_owned();
                updates.extend(hello.own);
            }
            Frame::Refuse(refuse) => {
                builder.kind = "refuse";
                builder.note = format!("{}: {}", refusal(refuse.code), refuse.detail);
                updates = refuse.others;
            }
            Frame::Chunk { updates: rows, last } => {
                builder.kind = "chunk";
                builder.note = if last { "the last" } else { "" }.to_owned();
                updates = rows;
            }
            Frame::Ping { nonce, .. } => builder.ping(nonce, true),
            Frame::Ack { nonce, not_me } => builder.ack(nonce, None, not_me),
        }

        if !datagrams.is_empty() {
            let mut carried = Vec::new();
            for datagram in datagrams.iter().map(|it| Decoded::datagram(it, cluster, names)) {
                carried.push(datagram.message.to_string());
                updates.extend(datagram.updates);
            }
            builder.note = format!("tunnel: {}", carried.join("; "));
        }
        builder.decoded(updates, names)
    }

    fn unreadable(why: &str) -> Decoded {
        let message = Message {
            kind: "unreadable",
            about: None,
            nonce: None,
            note: why.to_owned(),
            claims: Vec::new(),
        };
        Decoded { message, updates: Vec::new(), subject: None, for_recipient: false }
    }

    pub(super) fn sent_to(mut self, recipient: Option<MemberId>, names: &Names) -> Decoded {
        if self.for_recipient {
            self.subject = recipient;
            self.message.about = recipient.map(|recipient| names.member(recipient));
        }
        self
    }

    pub(super) fn with_all_claims(self, names: &Names) -> Message {
        let claims = self.updates.iter().map(|update| CarriedClaim::of(update, names)).collect();
        Message { claims, ..self.message }
    }

    /// The message without claims about other members; `None` if it does not concern `member`.
    pub(super) fn about(mut self, member: MemberId, names: &Names) -> Option<Message> {
        self.updates.retain(|update| update.claim.id == member);
        let concerns = self.subject == Some(member) || !self.updates.is_empty();
        concerns.then(|| self.with_all_claims(names))
    }
}

fn refusal(code: RefuseCode) -> &'static str {
    match code {
        RefuseCode::Other => "other",
        RefuseCode::Protocol => "protocol",
        RefuseCode::Busy => "busy",
        RefuseCode::Leaving => "leaving",
        RefuseCode::NameInUse => "name in use",
    }
}

struct MessageBuilder {
    sender: MemberId,
    kind: &'static str,
    nonce: Option<u32>,
    subject: Option<MemberId>,
    for_recipient: bool,
    note: String,
}

impl MessageBuilder {
    fn from(heartbeat: Heartbeat) -> MessageBuilder {
        let sender = heartbeat.sender.id;
        let subject = None;
        let for_recipient = false;
        MessageBuilder {
            sender,
            kind: "",
            nonce: None,
            subject,
            for_recipient,
            note: String::new(),
        }
    }

    fn body(&mut self, body: Body) {
        match body {
            Body::Ping { nonce, target } => self.ping(nonce, target.is_some()),
            Body::Ack { nonce, responder, not_me } => self.ack(nonce, responder, not_me),
            Body::PingReq { nonce, target, want_nack } => {
                self.kind = "ping_req";
                self.nonce = Some(nonce);
                self.subject = Some(target.id);
                self.note = if want_nack { "nack wanted" } else { "" }.to_owned();
            }
            Body::Nack { nonce } => {
                self.kind = "nack";
                self.nonce = Some(nonce);
            }
            Body::Gossip { table } => {
                self.kind = "gossip";
                self.note = match table {
                    None => String::new(),
                    Some(part) => {
                        let all =
                            if part.complete { "the whole table" } else { "part of the table" };
                        format!("{all}{}", if part.reply { ", yours wanted" } else { "" })
                    }
                };
            }
            Body::Compare => self.kind = "compare",
            Body::Sketch(part) => {
                self.kind = "sketch";
                let symbols = part.symbols.len();
                let first = part.first;
                self.note = format!("{symbols} symbols from {first} on, {} live", part.live);
            }
            Body::More { count: 0, .. } => {
                self.kind = "more";
                self.note = "too many differences".to_owned();
            }
            Body::More { first, count } => {
                self.kind = "more";
                self.note = format!("{count} symbols from {first} on");
            }
            Body::Wants { keys } => {
                self.kind = "wants";
                self.note = plural(keys.len() as u64, "member");
            }
            Body::Query { nonce, subject, since, refused, link_test } => {
                self.query(nonce, subject, since, refused, link_test);
            }
            Body::Store(news) => {
                self.kind = "store";
                self.note = format!("{} bytes about keys", news.len());
            }
            Body::Opinion { nonce, finding, word: last_ack, refused } => {
                self.opinion(nonce, finding, last_ack, refused);
            }
        }
    }

    fn ping(&mut self, nonce: u32, targeted: bool) {
        self.kind = "ping";
        self.nonce = Some(nonce);
        self.for_recipient = targeted;
    }

    fn ack(&mut self, nonce: u32, responder: Option<Target>, not_me: bool) {
        self.kind = "ack";
        self.nonce = Some(nonce);
        self.subject = Some(responder.map_or(self.sender, |responder| responder.id));
        self.note = if not_me { "not me" } else { "" }.to_owned();
    }

    fn query(
        &mut self,
        nonce: u32,
        subject: Target,
        since: Duration,
        refused: bool,
        link_test: bool,
    ) {
        self.kind = "query";
        self.nonce = Some(nonce);
        self.subject = Some(subject.id);
        let since = format!("acks of the last {:.3} s wanted", since.as_secs_f64());
        let refused = if refused { ", its port refuses" } else { "" };
        self.note = format!("{since}{refused}{}", if link_test { ", link_test" } else { "" });
    }

    fn opinion(&mut self, nonce: u32, finding: Finding, last_ack: Duration, refused: bool) {
        self.kind = "opinion";
        self.nonce = Some(nonce);
        let last_ack = last_ack.as_secs_f64();
        self.note = match finding {
            Finding::Abstain => "abstains".to_owned(),
            Finding::Vouch => format!("vouches, last ack {last_ack:.3} s ago"),
            Finding::Confirm => format!("confirms, last ack {last_ack:.3} s ago"),
        };
        self.note += if refused { ", its port refuses" } else { "" };
    }

    fn decoded(self, updates: Vec<Update>, names: &Names) -> Decoded {
        let message = Message {
            kind: self.kind,
            about: self.subject.map(|subject| names.member(subject)),
            nonce: self.nonce,
            note: self.note,
            claims: Vec::new(),
        };
        let for_recipient = self.for_recipient;
        Decoded { message, updates, subject: self.subject, for_recipient }
    }
}

impl CarriedClaim {
    fn of(update: &Update, names: &Names) -> CarriedClaim {
        let life = update.claim.life();
        CarriedClaim {
            member: names.member(update.claim.id),
            status: update.claim.status().as_str(),
            generation: life.generation,
            instance: format!("{:016x}", life.instance.as_u64()),
            incarnation: update.claim.version.incarnation(),
            age_s: update.age.as_secs_f64(),
            accuser: update.accuser.map(|accuser| names.member(accuser)),
            attributes: update.attributes.is_some(),
        }
    }
}

impl fmt::Display for Message {
    /// One line, without claims.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind)?;
        self.about.iter().try_for_each(|about| write!(f, " {about}"))?;
        self.nonce.iter().try_for_each(|nonce| write!(f, " #{nonce:08x}"))?;
        if !self.note.is_empty() {
            write!(f, " ({})", self.note)?;
        }
        Ok(())
    }
}

impl fmt::Display for CarriedClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CarriedClaim { member, status, generation, incarnation, age_s, .. } = self;
        write!(f, "{member} {status} {generation}/{incarnation}, {age_s:.3} s old")?;
        self.accuser.iter().try_for_each(|accuser| write!(f, ", accused by {accuser}"))?;
        write!(f, "{}", if self.attributes { ", with attributes" } else { "" })
    }
}
