//! What waits in the event queue: timers, faults, and messages on their way.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use headcount_lead::{Answer, ArbiterError, Claim, GrantedSeat, Token};
use headcount_state::MemberId;
use headcount_swim::{Will, WillId};

use crate::network::SegmentKind;
use crate::simulation::addresses::Source;

/// Something that happens at a moment of virtual time.
#[derive(Debug)]
pub(crate) enum Action {
    Start(usize),
    /// All nodes start, and know each other.
    StartKnown,
    Wake(usize),
    Datagram(Arriving),
    Stream(usize, Box<StreamAction>),
    Call(Box<Call>),
    Will(usize, Box<WillInput>),
    HangUp(usize),
    /// The process of a node notices that its host has another address.
    NoticeAddress(usize),
    /// A leader election message arrives at a candidate or a voter.
    SeatMessage(Box<SeatMessage>),
    StepCampaigns,
    Fault(usize),
    FaultEnd(usize),
    ContinueFault(usize),
    /// A process that was frozen reads the next message of its backlog.
    ReadBacklog(usize),
    /// A timer of a slow process fires, later than it was due.
    LateTimer(usize),
    /// A slow process has finished the first message of its queue.
    WorkDone(usize),
    /// A leaving process stops waiting for acknowledgements.
    LeaveDeadline {
        node: usize,
        process: usize,
    },
    SampleViews,
    /// The table of one node is inspected.
    InspectTable,
    CheckStatuses(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct Arriving {
    /// Sender and receiver, as numbers of their addresses.
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) source: Source,
    pub(crate) bytes: Bytes,
    pub(crate) corrupt: bool,
}

/// An end of a stream: opener or acceptor.
pub(crate) type Side = usize;

#[derive(Clone, Debug)]
pub(crate) enum Segment {
    Open,
    Opened,
    Refused,
    Frame(Bytes),
    Close,
    Reset,
}

impl Segment {
    /// How the network classifies it.
    pub(crate) fn kind(&self) -> SegmentKind {
        match self {
            Segment::Open => SegmentKind::Opening,
            Segment::Opened | Segment::Refused => SegmentKind::Answer,
            Segment::Frame(_) | Segment::Close | Segment::Reset => SegmentKind::Body,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum StreamAction {
    Arrive {
        stream: u64,
        side: Side,
        segment: Segment,
    },
    Retry {
        stream: u64,
        side: Side,
    },
    /// The stream has exceeded its deadline at this side.
    Deadline {
        stream: u64,
        side: Side,
    },
}

/// One end of a crash-notification connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WillEnd {
    pub(crate) node: usize,
    pub(crate) process: usize,
    pub(crate) id: WillId,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum WillInput {
    Will { from: WillEnd, to: SocketAddr, will: Will },
    Ended { end: WillEnd, in_order: bool },
    PortProbeRefused(WillEnd),
}

/// The most bytes in a TCP segment.
const SEGMENT_BYTES: usize = 1_460;

/// A request, or its reply, on its way to a node.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// The node that it arrives at.
    pub(crate) at: usize,
    /// The node at the other end.
    pub(crate) other: usize,
    /// The process that sent the request.
    pub(crate) caller: usize,
    /// Distinguishes the caller's requests.
    pub(crate) number: u64,
    /// The member that the request is for.
    pub(crate) peer: MemberId,
    pub(crate) content: CallContent,
}

#[derive(Clone, Debug)]
pub(crate) enum CallContent {
    Request(Bytes),
    /// `None`: the caller gives up.
    Reply(Option<Bytes>),
}

impl CallContent {
    pub(crate) fn len(&self) -> usize {
        match self {
            CallContent::Request(bytes) | CallContent::Reply(Some(bytes)) => bytes.len(),
            CallContent::Reply(None) => 0,
        }
    }
}

impl Call {
    /// The segments that carry it.
    pub(crate) fn segments(&self) -> u64 {
        self.content.len().div_ceil(SEGMENT_BYTES).max(1) as u64
    }
}

/// A leader election message.
#[derive(Clone, Debug)]
pub(crate) struct SeatMessage {
    pub(crate) to: usize,
    pub(crate) from: usize,
    pub(crate) content: SeatContent,
}

#[derive(Clone, Debug)]
pub(crate) enum SeatContent {
    Claim(ClaimRequest),
    Answer {
        number: u64,
        answer: Result<Answer, ArbiterError>,
    },
    /// Sent by the Raft leader of this term.
    Append {
        term: u64,
        number: u64,
        reason: AppendReason,
    },
    /// The reply to `Append`, with the latest grant in the log.
    Appended {
        term: u64,
        number: u64,
        reason: AppendReason,
        seat: Option<GrantedSeat>,
    },
    Vote {
        term: u64,
    },
    /// A granted vote. `silence` is the time since the voter last heard from a Raft leader.
    Voted {
        term: u64,
        silence: Duration,
    },
}

#[derive(Clone, Debug)]
pub(crate) enum AppendReason {
    Heartbeat,
    /// The Raft leader confirms its leadership before it answers a claim.
    Confirm(ClaimRequest),
    Grant(ClaimRequest, Option<Token>),
}

#[derive(Clone, Debug)]
pub(crate) struct ClaimRequest {
    pub(crate) node: usize,
    pub(crate) number: u64,
    pub(crate) claim: Claim,
}
