//! Gives entries of the shared maps to one peer: for a writer that waits, before a leave, and before
//! that peer takes sharded keys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::MemberId;
use headcount_store::{HandOver, Item, Message, Span, Update};
use tokio::time::{Instant, sleep};

use crate::store::ASK_INTERVAL;
use crate::store::compare::FIRST_SYMBOLS;
use crate::store::replica::Replica;
use crate::transport::meter::Meter;

/// Pages grow by this factor after each page that takes less than [`QUICK_PAGE_TIME`].
const PAGE_GROWTH: usize = 4;
const QUICK_PAGE_TIME: Duration = Duration::from_secs(3);

/// A request takes three round trips, and so at most 0.1 s to a peer that is this near.
const NEAR_ROUND_TRIP: Duration = Duration::from_millis(30);

/// A leaving node repeats failed requests until a live peer has not replied for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Why entries are transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A writer waits. The transfer keeps its connection, and ends at the first failure.
    Write,
    /// The first step of a leave, which is too brief for small pages.
    Flush,
    /// The last step of a leave, on a slow link.
    LongHandOver,
    /// The peer is about to take sharded keys. It usually has all entries but the last few.
    NextOwner,
}

impl Purpose {
    /// The symbols of each sketch, with the number of entries up to which a list of their digests is
    /// cheaper. The full sketch has the size of about 700 digests, but costs a round trip, and a writer's
    /// entries are usually new to the peer. A flush is too brief for one more request to a distant peer.
    fn sketches(self, is_near: bool) -> &'static [(usize, usize)] {
        match self {
            Purpose::Write => &[(usize::MAX, 2_048)],
            Purpose::Flush if is_near => &[(FIRST_SYMBOLS, 700), (usize::MAX, 700)],
            Purpose::Flush | Purpose::LongHandOver => &[(usize::MAX, 700)],
            Purpose::NextOwner => &[(FIRST_SYMBOLS, FIRST_SYMBOLS), (usize::MAX, 700)],
        }
    }

    /// A page that is under way at the deadline is lost.
    fn first_page_bytes(self) -> usize {
        match self {
            Purpose::Write | Purpose::Flush => usize::MAX,
            Purpose::LongHandOver | Purpose::NextOwner => 64 << 10,
        }
    }
}

/// The result of a transfer in which the peer has replied to every request.
#[derive(Debug)]
pub(super) struct Receipt {
    pub(super) peer: MemberId,
    /// Only a flush goes on with such a peer.
    pub(super) is_leaving: bool,
    /// The ids of the entries that are too far ahead of the peer's clock. The peer has all others.
    pub(super) refused: BTreeSet<u64>,
    /// The peer's span. Release 0.3.0 tells none.
    pub(super) span: Option<Span>,
}

pub(super) struct Transfer {
    replica: Arc<Replica>,
    purpose: Purpose,
    receipt: Receipt,
}

impl Transfer {
    pub(super) fn new(replica: &Arc<Replica>, peer: MemberId, purpose: Purpose) -> Transfer {
        let receipt = Receipt { peer, is_leaving: false, refused: BTreeSet::new(), span: None };
        Transfer { replica: Arc::clone(replica), purpose, receipt }
    }

    /// `None` if the peer does not reply, or has died or left first.
    pub(super) async fn run(mut self, mut entries: HandOver) -> Option<Receipt> {
        let contact = self.replica.shared.read().samples.contact(self.receipt.peer);
        let is_near = contact.and_then(|it| it.round_trip).is_some_and(|it| it <= NEAR_ROUND_TRIP);
        for &(symbols, listed_max) in self.purpose.sketches(is_near) {
            if entries.unlisted_len() > listed_max {
                let mut comparison = self.replica.lock().comparison();
                comparison.symbols.truncate(symbols);
                let reply = self.send(comparison).await?;
                entries.skip_equal(&mut self.replica.lock(), &reply);
            }
        }

        let (mut page_bytes, mut reply_to_list) = (self.purpose.first_page_bytes(), None);
        loop {
            let request =
                entries.next_page(&self.replica.lock(), reply_to_list.as_ref(), page_bytes);
            let Some(mut request) = request else { return Some(self.receipt) };
            let carried = BTreeSet::from_iter(request.updates.iter().map(Update::id));
            let is_page = !carried.is_empty();
            HandOver::ask_for_refusals(&mut request);
            let sent = Instant::now();
            let reply = self.send(request).await?;

            let named = reply.held.iter().map(|held| held.item);
            let named = named.filter(|item| matches!(item, Item::Entry(_))).map(Item::id);
            self.receipt.refused.extend(named.filter(|id| carried.contains(id)));
            if is_page && sent.elapsed() < QUICK_PAGE_TIME {
                page_bytes = page_bytes.saturating_mul(PAGE_GROWTH);
            }
            reply_to_list = (!is_page).then_some(reply);
        }
    }

    async fn send(&mut self, request: Message) -> Option<Message> {
        let Transfer { replica, purpose, receipt } = self;
        let (shared, link, began) = (&replica.shared, &replica.link, Instant::now());
        let name = || {
            let peer = shared.directory.get(&receipt.peer)?;
            (peer.is_live() && shared.is_running()).then(|| peer.name().clone())
        };
        let reply = match purpose {
            Purpose::Write => link.ask_often(&name()?, request).await?,
            _ => loop {
                match link.ask(&name()?, request.clone(), Meter::default()).await {
                    Some(reply) => break reply,
                    None if began.elapsed() >= SILENCE_MAX => return None,
                    None => sleep(ASK_INTERVAL).await,
                }
            },
        };
        receipt.is_leaving |= reply.is_leaving;
        receipt.span = reply.span;
        (!receipt.is_leaving || *purpose == Purpose::Flush).then_some(reply)
    }
}
