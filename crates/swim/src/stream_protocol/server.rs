//! The server side of a stream: it accepts the caller, or refuses it with a reason.

use headcount_state::{Attributes, MemberId};
use headcount_wire::{Frame, Hello, Purpose, Refuse, RefuseCode};

use crate::shared::context::{Context, own_record};
use crate::stream_protocol::StreamHandlers;
use crate::stream_protocol::state::Sent;
use crate::transport::StreamId;

/// A redirect names this many random members, besides this node itself.
const REDIRECT_TARGETS: usize = 6;

/// A newcomer gets at most this many entries of the graveyard, about 8 KiB.
const GRAVES_SENT: usize = 256;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

impl StreamHandlers {
    /// Prepares the table for a caller, or redirects the caller if the transfer budget is spent.
    pub(crate) fn admit(&mut self, cx: &mut Context<'_>, id: StreamId, hello: &Hello) {
        let Some(handler) = self.open.get_mut(&id) else { return };
        handler.sent = Sent::UpTo(hello.after);
        if hello.purpose == Purpose::Join {
            // A joining node also gets the newest graves. Without them, a rolling restart would
            // erase the cluster's memory of recent deaths. A peer that was cut off meanwhile could
            // then send an old claim about a dead member, and the cluster would add it as new.
            handler.outdated_at_peer.extend(cx.table.newest_graves().take(GRAVES_SENT));
        }
        if cx.table_budget.take_table(cx.now, cx.table.len()) {
            handler.admitted_len = Some(cx.table.len());
        } else {
            handler.finish_with(redirect(cx, hello.own.as_ref().map(|own| own.claim.id)));
        }
    }
}

/// The refusal of a caller that must not come in.
pub(super) fn refusal_of(cx: &Context<'_>, hello: &Hello) -> Option<Frame> {
    let (theirs, ours) = (hello.protocol, cx.table.own_attributes().protocol);
    if theirs.common(ours).is_none() {
        let detail =
            format!("no common protocol version: the caller has {theirs}, this node {ours}");
        return Some(refusal(RefuseCode::Protocol, detail));
    }
    if cx.leaving {
        let detail = "this node is leaving; join through another".to_owned();
        return Some(refusal(RefuseCode::Leaving, detail));
    }
    if let Some(days) = clock_lead(cx, hello) {
        let detail = format!(
            "the caller's clock is {days} days ahead of this node's; correct the clock that is \
             wrong"
        );
        return Some(refusal(RefuseCode::Other, detail));
    }
    let own = hello.own.as_ref()?;
    let owner = cx.owner_of_name(own).or_else(|| cx.owner_despite_leave(own))?;
    let Attributes { name, address, .. } = &**owner.attributes;
    Some(Frame::Refuse(Refuse {
        code: RefuseCode::NameInUse,
        detail: format!("the live member at {address} has the name {name}"),
        others: vec![owner.update(cx.now)],
    }))
}

/// By how many days the caller's clock is ahead, if its record must be refused for that.
fn clock_lead(cx: &Context<'_>, hello: &Hello) -> Option<u64> {
    let generation = hello.own.as_ref()?.claim.life().generation;
    let lead_ms = generation.saturating_sub(cx.table.unix_millis(cx.now));
    (generation > cx.table.max_generation(cx.now)).then_some(lead_ms / DAY_MS)
}

/// A refusal because the transfer budget is spent. It names this node and some random members.
pub(super) fn redirect(cx: &mut Context<'_>, caller: Option<MemberId>) -> Frame {
    cx.stats.streams_redirected += 1;
    let mut targets = Vec::with_capacity(REDIRECT_TARGETS);
    let callers: Vec<MemberId> = caller.into_iter().collect();
    cx.peers.sample(cx.rng, REDIRECT_TARGETS, &callers, &mut targets);
    let own = own_record(cx.table).map(|record| record.id());
    let records = own.into_iter().chain(targets).filter_map(|id| cx.table.get(id));
    Frame::Refuse(Refuse {
        code: RefuseCode::Busy,
        detail: "too many table transfers at once; try the members listed here".to_owned(),
        others: records.map(|record| record.update(cx.now)).collect(),
    })
}

pub(super) fn refusal(code: RefuseCode, detail: String) -> Frame {
    Frame::Refuse(Refuse { code, detail, others: Vec::new() })
}
