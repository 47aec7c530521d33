//! How a new process learns which members were missing before it started.
//!
//! ```text
//!   state file ──> recalled ── a detection time passes, or a newcomer asks ──> missing
//!   join       ──> the peer's failed members, with their ages ──> replace all that this process has not seen itself
//!   an ack of a process that is older than the source of the list ──> this node asks that process for its list
//! ```
//! A list flows only from an older process to a younger one, by the uptimes in their heartbeats. So a process that
//! returns with an outdated file never changes the list of a cluster that kept running.

use std::time::Duration;

use headcount_state::{MemberId, Status, Time, Update};
use headcount_wire::Heartbeat;

use crate::ground::context::Context;
use crate::ground::lost::LOST_MAX;
use crate::member::Member;
use crate::transport::StreamId;

/// Heartbeats round uptimes down to this.
const UPTIME_STEP: Duration = Duration::from_secs(1);

/// A request for a list is repeated after this many periods. The pause doubles, at most this many times.
const RETRY_PERIODS: u32 = 2;
const RETRY_DOUBLINGS_MAX: u32 = 7;

/// The generation of a member from a state file. Every real claim about the member supersedes it.
pub(crate) const RECALLED_GENERATION: u64 = 0;

/// Where this node's list of missing members comes from.
#[derive(Debug, Default)]
pub(crate) struct Inheritance {
    started: Time,
    /// By how much the process whose list this node has taken is older. `None`: it has taken none.
    source_lead: Option<Duration>,
    /// The members of the state file, until they count or a peer's list replaces them.
    recalled: Option<Vec<Member>>,
    /// Whether any peer has told its uptime.
    has_compared: bool,
    /// The peer whose list this node needs, and the stream that asks for it.
    wanted: Option<(MemberId, Option<StreamId>)>,
    requests: u32,
    next_request: Time,
    incoming: Option<Incoming>,
    /// Counts the lists that were taken.
    changes: u64,
}

/// A list that is being received.
#[derive(Debug)]
struct Incoming {
    stream: StreamId,
    lead: Duration,
    members: Vec<Member>,
}

impl Inheritance {
    pub(crate) fn new(now: Time) -> Inheritance {
        Inheritance { started: now, ..Inheritance::default() }
    }

    /// This node has been given its members, so it asks nobody.
    pub(crate) fn set_complete(&mut self) {
        (self.source_lead, self.has_compared) = (Some(Duration::MAX), true);
    }

    /// Whether this node has its list, as far as it can tell from the peers that it has heard.
    pub(crate) fn is_complete(&self, is_alone: bool) -> bool {
        self.recalled.is_none() && (is_alone || self.has_compared && self.wanted.is_none())
    }

    pub(crate) fn is_recalling(&self) -> bool {
        self.recalled.is_some()
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    pub(crate) fn recall(&mut self, members: Vec<Member>) {
        self.recalled = Some(members).filter(|members| !members.is_empty());
    }

    /// The members of the state file, once they have had `patience` to appear.
    pub(crate) fn take_recalled(&mut self, now: Time, patience: Duration) -> Option<Vec<Member>> {
        let members = self.recalled.take_if(|_| now.since(self.started) >= patience)?;
        self.changes += 1;
        Some(members)
    }

    /// A member has answered a ping. Asks for its list if it is older than the source of this node's, which may
    /// not have had that list yet.
    pub(crate) fn follow_uptime(&mut self, cx: &mut Context<'_>, heartbeat: &Heartbeat) {
        let peer = heartbeat.sender.id;
        let (Some(vitals), Some(address)) = (heartbeat.vitals, cx.table.peer_address(peer)) else {
            return;
        };
        self.has_compared = true;
        self.wanted.take_if(|(wanted, _)| !cx.peers.contains(*wanted));
        if !self.is_older_than_source(cx.now, vitals.uptime) {
            self.wanted.take_if(|(wanted, _)| *wanted == peer);
            return;
        }
        if cx.now >= self.next_request && !cx.leaving {
            let periods = RETRY_PERIODS << self.requests.min(RETRY_DOUBLINGS_MAX);
            self.next_request = cx.now + cx.config.period * periods;
            (self.wanted, self.requests) = (Some((peer, None)), self.requests.saturating_add(1));
            cx.open_exchange(peer, address);
        }
    }

    fn is_older_than_source(&self, now: Time, uptime: Duration) -> bool {
        let lead = self.source_lead.map_or(Duration::ZERO, |it| it.saturating_add(UPTIME_STEP));
        uptime > now.since(self.started).saturating_add(lead)
    }

    /// An exchange with a peer begins. Returns whether it must ask for the peer's list.
    pub(crate) fn asks(&mut self, peer: MemberId, stream: StreamId) -> bool {
        let asks = self.wanted == Some((peer, None));
        if asks {
            self.wanted = Some((peer, Some(stream)));
        }
        asks
    }

    pub(crate) fn has_asked(&self, stream: StreamId) -> bool {
        self.wanted.is_some_and(|(_, asked)| asked == Some(stream))
    }

    /// A peer has agreed to send its list on a stream. Of several peers, the oldest counts.
    pub(crate) fn offered(&mut self, now: Time, stream: StreamId, heartbeat: &Heartbeat) {
        let Some(uptime) = heartbeat.vitals.map(|vitals| vitals.uptime) else { return };
        let own = now.since(self.started);
        let lead = uptime.saturating_sub(own);
        // Of two processes that start within a second, the caller gives way.
        let is_first = self.source_lead.is_none() && uptime + UPTIME_STEP > own;
        let is_better = self.incoming.as_ref().is_none_or(|other| lead > other.lead);
        self.has_compared = true;
        if is_better && (is_first || self.is_older_than_source(now, uptime)) {
            self.incoming = Some(Incoming { stream, lead, members: Vec::new() });
        }
    }

    /// Updates have arrived on a stream that carries a list.
    pub(crate) fn receive(&mut self, now: Time, stream: StreamId, updates: &[Update]) {
        if let Some(Incoming { members, .. }) =
            self.incoming.as_mut().filter(|it| it.stream == stream)
        {
            let failed = updates.iter().filter_map(|update| Member::reported(update, now));
            let failed = failed.filter(|member| member.status() == Status::Failed);
            // A member that still has a record arrives twice.
            members.extend(failed.take((2 * LOST_MAX).saturating_sub(members.len())));
        }
    }

    /// A stream has ended. Returns the list that replaces this node's.
    pub(crate) fn stream_ended(&mut self, stream: StreamId, is_whole: bool) -> Option<Vec<Member>> {
        let Incoming { lead, members, .. } = self.incoming.take_if(|it| it.stream == stream)?;
        is_whole.then(|| {
            *self = Inheritance {
                source_lead: Some(lead),
                has_compared: true,
                changes: self.changes + 1,
                ..Inheritance::new(self.started)
            };
            members
        })
    }

    /// All streams have ended early.
    pub(crate) fn abandon(&mut self) {
        self.incoming = None;
    }
}
