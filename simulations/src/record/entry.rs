//! Entries of a trace, for people and for programs.

use std::fmt;

use serde::Serialize;

use crate::record::message::Message;

/// One entry of a trace. Serialized, its fields are those of `headcount sim replay --json`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Entry {
    /// Virtual time in seconds since the start of the scenario.
    pub at_s: f64,
    /// The node; `None` for faults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// What happened.
    #[serde(flatten)]
    pub what: EntryKind,
}

/// What happened. Serialized, the field `what` names the variant.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum EntryKind {
    /// The node sent a datagram.
    Sent {
        /// The receiver; `None` if no node ever had the address.
        to: Option<String>,
        /// Size in bytes.
        bytes: usize,
        /// `arrives`, or why it was dropped (the reasons of the `datagrams_dropped_` metrics).
        fate: &'static str,
        /// Latency in seconds; 0 if it was dropped.
        after_s: f64,
        /// Its content.
        message: Message,
    },
    /// The node received a datagram.
    Received {
        /// The sender.
        from: String,
        /// Size in bytes.
        bytes: usize,
        /// Whether the network flipped one bit.
        corrupt: bool,
        /// Its content.
        message: Message,
    },
    /// The node opens a stream.
    StreamWanted {
        /// The receiver; `None` if no node ever had the address.
        to: Option<String>,
        /// Number of the stream.
        stream: u64,
    },
    /// The node sent a frame on a stream.
    FrameSent {
        /// The receiver.
        to: String,
        /// Number of the stream.
        stream: u64,
        /// Size in bytes.
        bytes: usize,
        /// Its content.
        message: Message,
    },
    /// The node received a frame on a stream.
    FrameReceived {
        /// The sender.
        from: String,
        /// Number of the stream.
        stream: u64,
        /// Size in bytes.
        bytes: usize,
        /// Its content.
        message: Message,
    },
    /// The node's end of a stream broke: it was refused, was reset or timed out.
    StreamBroke {
        /// Number of the stream.
        stream: u64,
        /// The reason.
        how: String,
    },
    /// The node's engine reported an event.
    Event {
        /// The engine's name of the event.
        event: &'static str,
        /// The member that it is about.
        #[serde(skip_serializing_if = "Option::is_none")]
        about: Option<String>,
        /// Generation of the member.
        #[serde(skip_serializing_if = "Option::is_none")]
        generation: Option<u64>,
        /// Incarnation of the member.
        #[serde(skip_serializing_if = "Option::is_none")]
        incarnation: Option<u32>,
        /// The accuser, for suspicions and failures.
        #[serde(skip_serializing_if = "Option::is_none")]
        accuser: Option<String>,
        /// The reason of the accusation.
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<&'static str>,
    },
    /// A process started on the node.
    Started,
    /// The node's process stopped: `crashed` or `left`.
    Stopped {
        /// The reason.
        how: &'static str,
    },
    /// A fault of the scenario begins.
    FaultBegins {
        /// Number of the fault in the scenario.
        fault: usize,
        /// Kind of the fault.
        kind: &'static str,
        /// Nodes that it affects while it lasts.
        nodes: Vec<String>,
    },
    /// A fault of the scenario ends.
    FaultEnds {
        /// Number of the fault in the scenario.
        fault: usize,
        /// Kind of the fault.
        kind: &'static str,
    },
}

impl fmt::Display for Entry {
    /// One line, and one more for each claim in the message.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node.as_deref().unwrap_or("*");
        write!(f, "{:>12.6}  {node:<6} {}", self.at_s, self.what)?;
        self.what
            .message()
            .map_or(&[][..], |message| &message.claims)
            .iter()
            .try_for_each(|claim| write!(f, "\n{:>12}  {:<6}   tells {claim}", "", ""))
    }
}

impl EntryKind {
    /// The message that was sent or received, if any.
    pub fn message(&self) -> Option<&Message> {
        match self {
            EntryKind::Sent { message, .. }
            | EntryKind::Received { message, .. }
            | EntryKind::FrameSent { message, .. }
            | EntryKind::FrameReceived { message, .. } => Some(message),
            _ => None,
        }
    }
}

impl fmt::Display for EntryKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whom = |node: &Option<String>| node.clone().unwrap_or("an unused address".to_owned());

        match self {
            EntryKind::Sent { to, bytes, fate, after_s, message } => {
                write!(f, "-> {:<6} {message}, {bytes} B", whom(to))?;
                match *after_s {
                    _ if *fate != ARRIVES => write!(f, ", dropped: {fate}"),
                    after_s => write!(f, ", takes {:.3} ms", after_s * 1e3),
                }
            }
            EntryKind::Received { from, bytes, corrupt, message } => {
                let corrupt = if *corrupt { ", with a bit flipped" } else { "" };
                write!(f, "<- {from:<6} {message}, {bytes} B{corrupt}")
            }
            EntryKind::StreamWanted { to, stream } => {
                write!(f, "opens stream {stream} to {}", whom(to))
            }
            EntryKind::FrameSent { to, stream, bytes, message } => {
                write!(f, "=> {to:<6} {message}, {bytes} B on stream {stream}")
            }
            EntryKind::FrameReceived { from, stream, bytes, message } => {
                write!(f, "<= {from:<6} {message}, {bytes} B on stream {stream}")
            }
            EntryKind::StreamBroke { stream, how } => write!(f, "stream {stream} broke: {how}"),
            EntryKind::Event { event, about, generation, incarnation, accuser, reason } => {
                write!(f, "!! {event}")?;
                about.iter().try_for_each(|about| write!(f, " {about}"))?;
                if let (Some(generation), Some(incarnation)) = (generation, incarnation) {
                    write!(f, " {generation}/{incarnation}")?;
                }
                accuser.iter().try_for_each(|accuser| write!(f, ", accused by {accuser}"))?;
                reason.iter().try_for_each(|reason| write!(f, ": {reason}"))
            }
            EntryKind::Started => write!(f, "** starts"),
            EntryKind::Stopped { how } => write!(f, "** {how}"),
            EntryKind::FaultBegins { fault, kind, nodes } => {
                write!(f, "## faults[{fault}], {kind}, begins")?;
                if !nodes.is_empty() {
                    write!(f, ": {}", nodes.join(" "))?;
                }
                Ok(())
            }
            EntryKind::FaultEnds { fault, kind } => {
                write!(f, "## faults[{fault}], {kind}, ends")
            }
        }
    }
}

/// Fate of a datagram that is not dropped.
pub(super) const ARRIVES: &str = "arrives";
