//! Spreads more changes to shared maps than gossip can carry, at a cost that does not depend on the
//! size of the maps.
//!
//! Each member numbers its changes. When its gossip queue overflows, it gossips *samples* of them.
//! A peer that lacks a sample asks for the changes from there on. The samples lie further apart
//! the older they are, so one datagram covers all changes, and the peer gets at most about half
//! more than it lacks. A member whose sketch differs by too much to decode sends samples too.
//!
//! Samples can miss a difference. The comparison of all entries remains as the repair.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use headcount_state::{MemberId, Time};

use crate::message::{Message, Sample, Update};
use crate::news::{Builder, HELD_BYTES};
use crate::rules::holds;
use crate::shared::SharedEntry;
use crate::store::{SavedCopy, Store};

/// The newest sample stands for this many changes, and each further one for half as many more.
const FIRST_STRETCH: u64 = 32;

/// The most samples in a message, or that wait for one peer.
const SAMPLES_MAX: usize = 32;

/// A reply has about this many bytes. Merging it takes a few milliseconds.
const PAGE_BYTES: usize = 256 << 10;

/// A reply has only the digest of a larger entry, because the caller may have that entry.
const INLINE_BYTES_MAX: usize = 128;

/// The minimum time between two requests, unless the second continues the first.
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);

/// A comparison of all entries waits until no changes have been pulled for this time.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// Constant writes postpone a comparison of all entries for this time at most.
const POSTPONED_MAX: Duration = Duration::from_secs(30);

/// A comparison of fewer entries costs too little to be postponed.
const POSTPONED_ENTRIES_MIN: usize = 2_048;

#[derive(Clone, Debug, Default)]
pub(super) struct Bursts {
    /// The change number after which gossip has dropped entries since its last round.
    unannounced: Option<u64>,
    /// The same, since the last reminder.
    unreminded: Option<u64>,
    offers: BTreeMap<MemberId, Offer>,
    /// The latest unbroken stretch of each peer's changes that this member has pulled.
    pulled: BTreeMap<MemberId, RangeInclusive<u64>>,
    /// When to look at the offers again.
    resume_at: Option<Time>,
    next_request: Time,
    /// When this member last announced or gained changes in this way.
    last_progress: Time,
    postponed: Option<Postponed>,
}

/// The samples of a peer that this member lacks, oldest first.
#[derive(Clone, Debug, Default)]
struct Offer {
    samples: Vec<Sample>,
    is_news: bool,
}

/// A peer whose sketch could not be decoded.
#[derive(Clone, Copy, Debug)]
struct Postponed {
    peer: MemberId,
    since: Time,
    /// When to compare the sketches again.
    next_check: Time,
}

impl Bursts {
    /// The numbers of a peer's changes begin anew when it restarts.
    pub(super) fn forget(&mut self, peer: MemberId) {
        self.offers.remove(&peer);
        self.pulled.remove(&peer);
        self.end_postponement(peer);
    }

    pub(super) fn end_postponement(&mut self, peer: MemberId) {
        self.postponed.take_if(|it| it.peer == peer);
    }

    /// When to call [`Store::resume_bursts`].
    pub(super) fn due(&self) -> Option<Time> {
        self.resume_at.into_iter().chain(self.postponed.map(|it| it.next_check)).min()
    }

    /// A request has ended, or an offer has arrived.
    pub(super) fn resume_soon(&mut self) {
        self.resume_at = (!self.offers.is_empty()).then_some(self.next_request);
    }
}

impl Store {
    /// Queues the change of an item for gossip. `before` is its earlier revision.
    pub(super) fn queue_news(&mut self, id: u64, before: u64) {
        let dropped = self.exchange.news.add(id, before);
        if let Some(change) = dropped.and_then(|id| self.shared.change_of(id)) {
            let bursts = &mut self.exchange.bursts;
            for after in [&mut bursts.unannounced, &mut bursts.unreminded] {
                *after = Some(after.map_or(change - 1, |after| after.min(change - 1)));
            }
        }
    }

    /// Gossips samples of the entries that the queue has dropped since the last round.
    pub(super) fn announce_burst(&mut self, now: Time) {
        if let Some(after) = self.exchange.bursts.unannounced.take() {
            self.exchange.bursts.last_progress = now;
            self.gossip_samples(after);
        }
    }

    /// Announces a burst once more, for the peers that have missed it.
    pub(super) fn remind_of_burst(&mut self) {
        if let Some(after) = self.exchange.bursts.unreminded.take() {
            self.gossip_samples(after);
        }
    }

    fn gossip_samples(&mut self, after: u64) {
        let samples = self.samples(after, SAMPLES_MAX.min(self.limits.datagram_bytes / HELD_BYTES));
        self.gossip(&Message { samples, ..Message::default() });
    }

    /// Adds samples of all changes to the reply to a sketch that could not be decoded.
    pub(super) fn offer_changes(&self, reply: &mut Message) {
        reply.samples = self.samples(0, SAMPLES_MAX);
        reply.changes_after = Some(self.last_change);
    }

    /// At most `count` samples that stand for all changes after `first`.
    fn samples(&self, first: u64, count: usize) -> Vec<Sample> {
        let mut samples = Vec::new();
        let (mut last, mut stretch) = (self.last_change, FIRST_STRETCH);
        while last > first
            && let Some((change, entry)) = self.shared.last_changed(first + 1..=last)
        {
            let is_oldest = samples.len() + 1 >= count;
            let after = if is_oldest { first } else { change.saturating_sub(stretch).max(first) };
            samples.push(Sample { after, change, held: entry.held() });
            (last, stretch) = (after, stretch + stretch / 2);
        }
        samples
    }

    /// Remembers the samples of a peer that this member lacks.
    pub(super) fn note_samples(&mut self, peer: MemberId, samples: &[Sample], is_news: bool) {
        if samples.is_empty()
            || self.saved_copy == SavedCopy::Loading
            || !self.exchange.peers.contains(peer)
            || !holds!(self.rules, pulls_changes)
        {
            return;
        }
        let mut offer = self.exchange.bursts.offers.remove(&peer).unwrap_or_default();
        offer.is_news |= is_news;
        offer.samples.extend(samples);
        offer.samples.retain(|sample| self.wants(peer, sample));
        offer.samples.sort_by_key(|sample| sample.change);
        offer.samples.dedup();
        if offer.samples.len() > SAMPLES_MAX {
            // The requests go on from the oldest sample until they have passed the newest.
            offer.samples.drain(SAMPLES_MAX - 1..offer.samples.len() - 1);
        }
        let bursts = &mut self.exchange.bursts;
        bursts.offers.insert(peer, offer);
        bursts.resume_soon();
    }

    /// A sample that has been pulled before is on its way, or this member refuses it.
    fn wants(&self, peer: MemberId, sample: &Sample) -> bool {
        self.exchange.bursts.pulled.get(&peer).is_none_or(|it| !it.contains(&sample.change))
            && self.local_digest(sample.held.item).is_some_and(|own| own.lacks(&sample.held))
    }

    /// Sends the requests that are due. One peer is asked for changes at a time, because the others
    /// probably offer the same entries.
    pub(super) fn resume_bursts(&mut self, now: Time) {
        let bursts = &mut self.exchange.bursts;
        if let Some(postponed) = bursts.postponed.as_mut().filter(|it| it.next_check <= now) {
            postponed.next_check = now + QUIET_TIME;
            let peer = postponed.peer;
            self.compare_again(now, peer);
        }
        if self.exchange.bursts.resume_at.take_if(|at| *at <= now).is_none()
            || self.exchange.pulls.has_bulk_transfer()
        {
            return;
        }

        let mut offers = std::mem::take(&mut self.exchange.bursts.offers);
        offers.retain(|peer, offer| {
            offer.samples.retain(|sample| self.wants(*peer, sample));
            !offer.samples.is_empty() && self.exchange.pulls.sources.may_ask(now, *peer)
        });
        let idle = offers.iter().filter(|(peer, _)| self.exchange.pulls.has_room_for(now, **peer));
        if let Some((peer, offer)) = idle.max_by_key(|(_, offer)| offer.samples.len())
            && let Some(oldest) = offer.samples.first()
        {
            let bursts = &mut self.exchange.bursts;
            bursts.next_request = now + REQUEST_INTERVAL;
            let pulled = bursts.pulled.get(peer).filter(|it| it.contains(&(oldest.after + 1)));
            let after = pulled.map_or(oldest.after, |pulled| *pulled.end());
            self.pull_changes(*peer, after, offer.is_news);
        }
        self.exchange.bursts.offers = offers;
    }

    /// The reply to a request for the entries that have changed after a number.
    pub(super) fn changes_after(&self, after: u64) -> Message {
        let mut page = Builder::new(PAGE_BYTES);
        let mut reached = self.last_change;
        let is_sent =
            |entry: &SharedEntry| !(self.is_withholding() && self.is_withheld(entry.id()));
        for (change, entry) in self.shared.changed_after(after).filter(|(_, it)| is_sent(it)) {
            let fits = if entry.len() <= INLINE_BYTES_MAX {
                page.push_unless_full(Update::Entry(entry.clone()))
            } else {
                page.push_held(entry.held())
            };
            if !fits {
                (reached, page.message.more) = (change - 1, true);
                break;
            }
        }
        Message { changes_after: Some(reached), ..page.message }
    }

    /// Records the reply to a request for changes, whose updates have been applied. `has_gained`:
    /// whether it had anything new.
    pub(super) fn note_pulled(
        &mut self,
        now: Time,
        (peer, after): (MemberId, u64),
        reply: &Message,
        has_gained: bool,
    ) {
        let bursts = &mut self.exchange.bursts;
        // Otherwise the reply is from another process than the samples.
        let Some(reached) = reply.changes_after.filter(|reached| *reached > after) else {
            return bursts.forget(peer);
        };
        let continued = bursts.pulled.get(&peer).filter(|pulled| *pulled.end() == after);
        let first = continued.map_or(after + 1, |pulled| *pulled.start());
        if self.exchange.peers.contains(peer) {
            bursts.pulled.insert(peer, first..=reached);
        }
        if has_gained {
            bursts.last_progress = now;
        }
        if reply.more {
            bursts.next_request = now;
            bursts.resume_soon();
        }
    }

    /// Handles a reply which says that the sketches differ by too much. Returns whether the
    /// comparison of all entries can wait, because either member may be pulling the difference.
    pub(super) fn postpones_comparison(
        &mut self,
        now: Time,
        peer: MemberId,
        reply: &Message,
    ) -> bool {
        if reply.changes_after.is_none() || !self.can_rely_on_changes() {
            return false;
        }
        self.note_samples(peer, &reply.samples, false);

        let bursts = &mut self.exchange.bursts;
        let first = Postponed { peer, since: now, next_check: now + QUIET_TIME };
        let postponed = *bursts.postponed.get_or_insert(first);
        if postponed.peer != peer {
            return true;
        }
        let is_quiet = now.since(bursts.last_progress.max(postponed.since)) >= QUIET_TIME;
        let is_over = is_quiet || now.since(postponed.since) >= POSTPONED_MAX;
        bursts.postponed.take_if(|_| is_over).is_none()
    }

    /// A member that has just started lacks too much for that.
    pub(super) fn can_rely_on_changes(&self) -> bool {
        self.has_caught_up()
            && self.shared.len() >= POSTPONED_ENTRIES_MIN
            && holds!(self.rules, pulls_changes)
    }
}
