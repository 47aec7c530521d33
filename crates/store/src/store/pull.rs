//! Requests over streams, for what has no room in datagrams. Members ask at their own pace, so that nobody is sent more
//! than it can take.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use headcount_state::{MemberId, Time};

use crate::item::{Held, Item};
use crate::message::{Message, Output, Update};
use crate::news::Builder;
use crate::store::sources::Sources;
use crate::store::{Received, Store};

/// A reply has about this many bytes at most. The caller asks again for the rest. Each request costs a handshake
/// and a list of items, so smaller replies would slow down distant members.
pub(super) const REPLY_BYTES: usize = 1 << 20;

/// At most this many requests wait for a reply.
const PULLS_MAX: usize = 2;

/// A newcomer asks this many members at once, each for a part of all.
const NEWCOMER_PULLS: usize = 16;

/// Shortest time between two requests that news or a comparison caused.
const PULL_INTERVAL: Duration = Duration::from_millis(100);

/// An item that has been wanted for this long comes before newer announcements.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);

/// After a transfer has taken this long, other peers get a chance to be faster.
const LONG_TRANSFER: Duration = Duration::from_secs(5);

/// Up to this many items, a list of all is shorter than a sketch.
const SHORT_LIST: usize = 400;

/// A request lists at most this many items.
pub(super) const LONGEST_LIST: usize = 16_384;

/// The symbols of a request. They find about 170 differences. If there are more, the next one has four times as many.
const SYMBOLS: usize = 256;
pub(super) const SYMBOLS_MAX: usize = 1_024;

/// The requests without a reply, by peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Pulls {
    waiting: BTreeMap<MemberId, Pull>,
    pub(super) sources: Sources,
    /// The earliest time of the next request for single items.
    next: Time,
    /// The earliest time of the next request for everything. It is separate, so that steady news cannot starve a newcomer.
    next_full: Time,
    /// The items that peers have announced, by id. Each stays until it changes here, or its announcer has been asked.
    wanted: BTreeMap<u64, Wanted>,
    /// Whether an announcement or a reply has arrived since the last attempt to ask for `wanted` failed.
    may_resume: bool,
    /// Whether this member has asked for everything once.
    has_begun: bool,
}

/// An item of which a peer has a newer revision.
#[derive(Clone, Copy, Debug)]
struct Wanted {
    /// What this member held at the announcement.
    held: Held,
    announcer: MemberId,
    since: Time,
    is_news: bool,
}

/// What was asked for. `began` is the time of the request for the first page.
#[derive(Clone, Debug)]
enum Pull {
    /// The items with these ids.
    Items { ids: BTreeSet<u64>, is_news: bool, began: Time },
    /// Which items differ, with this many symbols.
    Differences(usize),
    /// All items with ids in a range, which ends at `asked` for now. `is_proof`: this member has caught up
    /// once it has received them all.
    Range { range: RangeInclusive<u64>, asked: u64, is_proof: bool, began: Time },
}

impl Pulls {
    /// When to call [`Store::resume_pulls`].
    pub(super) fn due(&self) -> Option<Time> {
        (self.may_resume && !self.wanted.is_empty()).then_some(self.next)
    }

    fn has_room_for(&self, now: Time, peer: MemberId) -> bool {
        self.waiting.len() < PULLS_MAX && self.may_ask(now, peer)
    }

    fn may_ask(&self, now: Time, peer: MemberId) -> bool {
        !self.waiting.contains_key(&peer) && self.sources.may_ask(now, peer)
    }

    /// When a range was first requested that has been in transfer for long.
    fn long_range(&self, now: Time) -> Option<Time> {
        self.waiting.values().find_map(|pull| match pull {
            Pull::Range { began, .. } if now.since(*began) >= LONG_TRANSFER => Some(*began),
            _ => None,
        })
    }

    fn includes(&self, id: u64) -> bool {
        self.waiting.values().any(|pull| match pull {
            Pull::Items { ids, .. } => ids.contains(&id),
            Pull::Range { range, .. } => range.contains(&id),
            Pull::Differences(_) => false,
        })
    }

    pub(super) fn has_range(&self) -> bool {
        self.waiting.values().any(|pull| matches!(pull, Pull::Range { .. }))
    }
}

impl Store {
    /// Asks a peer for newer revisions than `held`, now or as soon as the rate limit allows.
    pub(super) fn pull_items(&mut self, now: Time, peer: MemberId, held: Vec<Held>, is_news: bool) {
        let pulls = &mut self.exchange.pulls;
        for held in held {
            let known = pulls.wanted.get(&held.item.id());
            if known.is_some() || pulls.wanted.len() < LONGEST_LIST {
                let same = known.filter(|known| known.held == held);
                let since = same.map_or(now, |same| same.since);
                let is_news = is_news || same.is_some_and(|same| same.is_news);
                pulls
                    .wanted
                    .insert(held.item.id(), Wanted { held, announcer: peer, since, is_news });
            }
        }
        pulls.may_resume = true;
        self.resume_pulls(now);
    }

    /// Asks the announcer of the newest wanted item for all wanted items, because it probably has the older items too.
    /// Two members could then ask only each other for good, so the announcer of an overdue item comes first.
    pub(super) fn resume_pulls(&mut self, now: Time) {
        if self.exchange.pulls.due().is_none_or(|due| now < due) {
            return;
        }
        let mut wanted = std::mem::take(&mut self.exchange.pulls.wanted);
        wanted.retain(|_, it| self.own_side(it.held.item) == Some(it.held));
        let pulls = &mut self.exchange.pulls;
        let unasked: Vec<Wanted> =
            wanted.values().filter(|it| !pulls.includes(it.held.item.id())).copied().collect();
        pulls.wanted = wanted;
        let possible = unasked.iter().filter(|it| pulls.has_room_for(now, it.announcer));
        let urgency = |it: &&Wanted| (now.since(it.since).saturating_sub(OVERDUE_AFTER), it.since);
        let Some(peer) = possible.max_by_key(urgency).map(|it| it.announcer) else {
            pulls.may_resume = false;
            return;
        };
        pulls.next = now + PULL_INTERVAL;
        let ids: BTreeSet<u64> = unasked.iter().map(|it| it.held.item.id()).collect();
        pulls.wanted.retain(|id, it| it.announcer != peer || !ids.contains(id));
        let is_news = unasked.iter().any(|it| it.is_news && it.announcer == peer);
        let held = unasked.iter().map(|it| it.held).collect();
        self.ask(
            peer,
            Pull::Items { ids, is_news, began: now },
            Message { held, ..Message::default() },
        );
    }

    /// Asks for everything that this member lacks. A newcomer asks many members for a part each, because all have
    /// what it lacks.
    pub(super) fn pull_all(&mut self, now: Time, peer: MemberId) {
        if now < self.exchange.pulls.next_full || !self.exchange.pulls.has_room_for(now, peer) {
            return;
        }
        self.exchange.pulls.next_full = now + PULL_INTERVAL;
        if !std::mem::replace(&mut self.exchange.pulls.has_begun, true) {
            let (exchange, mut sources) = (&mut self.exchange, Vec::new());
            exchange.peers.sample(&mut exchange.random, NEWCOMER_PULLS, &[], &mut sources);
            let width = u64::MAX / sources.len().max(1) as u64;
            let mut first = 0;
            while let Some(source) = sources.pop() {
                let last = if sources.is_empty() { u64::MAX } else { first + width };
                self.pull_range(source, first..=last, false, now);
                first = last.wrapping_add(1);
            }
        } else if let Some(began) = self.exchange.pulls.long_range(now) {
            let Pulls { sources, waiting, .. } = &mut self.exchange.pulls;
            if let Some(second) = sources.second(now, began, peer, |it| !waiting.contains_key(it)) {
                self.pull_range(second, 0..=u64::MAX, false, began);
            }
        } else if self.members.len() + self.shared.len() <= SHORT_LIST {
            self.pull_range(peer, 0..=u64::MAX, false, now);
        } else {
            self.pull_differences(peer, SYMBOLS);
        }
    }

    /// Asks one peer for everything that this member lacks, unless a transfer is in progress.
    pub(super) fn pull_as_proof(&mut self, now: Time, peer: MemberId) {
        let pulls = &self.exchange.pulls;
        if !pulls.has_range() && pulls.may_ask(now, peer) {
            self.pull_range(peer, 0..=u64::MAX, true, now);
        }
    }

    fn pull_differences(&mut self, peer: MemberId, count: usize) {
        let symbols = self.symbols(count);
        self.ask(peer, Pull::Differences(count), Message { symbols, ..Message::default() });
    }

    fn pull_range(
        &mut self,
        peer: MemberId,
        range: RangeInclusive<u64>,
        is_proof: bool,
        began: Time,
    ) {
        let mut ids: Vec<u64> = self.ids(&range).take(LONGEST_LIST + 1).collect();
        let all = ids.len() <= LONGEST_LIST;
        ids.truncate(LONGEST_LIST);
        let asked = ids.last().copied().filter(|_| !all).unwrap_or(*range.end());
        let part = *range.start()..=asked;
        let held = ids.into_iter().filter_map(|id| self.held_with_id(id));
        let held = held.chain(self.held_of_dead(&part)).collect();
        let message = Message { held, range: Some(part), ..Message::default() };
        self.ask(peer, Pull::Range { range, asked, is_proof, began }, message);
    }

    fn ask(&mut self, peer: MemberId, pull: Pull, message: Message) {
        self.exchange.pulls.waiting.insert(peer, pull);
        self.exchange.outputs.push_back(Output::Ask(peer, message));
    }

    /// Answers a request, and takes in the entries that a leaving member [hands over](crate::HandOver) with it.
    pub fn answer_at(&mut self, now: Time, request: &Message) -> Message {
        request.updates.iter().for_each(|update| _ = self.take_in(now, update, request.is_news));
        self.answer(request)
    }

    /// Answers a request.
    pub fn answer(&mut self, request: &Message) -> Message {
        let mut reply = Builder::new(REPLY_BYTES);
        if !request.symbols.is_empty() {
            match self.differing(&request.symbols) {
                Some(held) => reply.message.held = held,
                None => reply.message.more = true,
            }
        }
        request.held.iter().for_each(|theirs| self.hear_of_own(None, theirs));
        if request.confirm {
            if !request.symbols.is_empty() {
                reply.message.symbols = self.symbols(request.symbols.len().min(SYMBOLS_MAX));
            }
            reply.push_held(self.own().held(self.own));
            reply.message.held.extend(self.lacked_entries(&request.held));
        }
        let theirs: BTreeMap<Item, &Held> =
            request.held.iter().map(|held| (held.item, held)).collect();
        let ids: Box<dyn Iterator<Item = u64>> = match &request.range {
            Some(range) => Box::new(self.ids(range)),
            None => Box::new(theirs.keys().map(|item| item.id())),
        };
        for id in ids {
            let Some(own) = self.held_with_id(id) else { continue };
            let nothing = Held { revision: 0, sum: 0, ..own };
            let held = theirs.get(&own.item).copied().unwrap_or(&nothing);
            if let Some(update) = self.since(held)
                && !reply.push_any(update)
            {
                reply.message.more = true;
                break;
            }
        }
        reply.message
    }

    /// Takes in the reply of a peer. `None`: there is none.
    pub fn answered(&mut self, now: Time, peer: MemberId, reply: Option<&Message>) {
        let Some(pull) = self.exchange.pulls.waiting.remove(&peer) else { return };
        self.exchange.pulls.may_resume = true;
        let Some(reply) = reply else {
            if self.members.get(&peer).is_some_and(|member| member.is_live) {
                self.exchange.pulls.sources.record_failure(now, peer);
            }
            return;
        };
        self.exchange.pulls.sources.forget_failures(peer);
        let is_news = matches!(pull, Pull::Items { is_news: true, .. });
        let (mut applied, mut has_all) = (false, true);
        for update in &reply.updates {
            // News must be passed on, whichever request has fetched it.
            let wanted = self.exchange.pulls.wanted.get(&update.id());
            let is_news = is_news || wanted.is_some_and(|wanted| wanted.is_news);
            let received = self.take_in(now, update, is_news);
            applied |= received == Received::Applied;
            has_all &= matches!(received, Received::Applied | Received::Old);
        }
        match pull {
            Pull::Items { ids, is_news, began } => {
                // After a long transfer, comparisons find the rest, possibly at a faster peer.
                if reply.more && applied && now.since(began) < LONG_TRANSFER {
                    let held = ids.iter().filter_map(|id| self.held_with_id(*id)).collect();
                    let message = Message { held, ..Message::default() };
                    self.ask(peer, Pull::Items { ids, is_news, began }, message);
                }
            }
            Pull::Differences(count) if reply.more && count < SYMBOLS_MAX => {
                self.pull_differences(peer, count * 4);
            }
            // Another peer may be sending the same.
            Pull::Differences(_) if reply.more && self.exchange.pulls.has_range() => {}
            Pull::Differences(_) if reply.more => self.pull_range(peer, 0..=u64::MAX, false, now),
            Pull::Differences(_) => {
                let lacked = reply.held.iter().filter_map(|theirs| {
                    self.own_side(theirs.item).filter(|own| own.lacks(theirs))
                });
                let lacked = lacked.collect();
                self.exchange.pulls.next = now;
                self.pull_items(now, peer, lacked, false);
            }
            // Another peer has sent this page sooner, and is sending the rest.
            Pull::Range { range, is_proof: false, .. }
                if reply.more
                    && has_all
                    && !applied
                    && self.exchange.pulls.includes(*range.end()) => {}
            Pull::Range { range, asked, is_proof, began } => {
                let is_proof = is_proof && has_all;
                let last = reply.updates.iter().map(Update::id).max();
                let done = if reply.more { last } else { Some(asked) };
                if let Some(done) = done.filter(|done| done < range.end()) {
                    self.pull_range(peer, done + 1..=*range.end(), is_proof, began);
                } else if is_proof && done.is_some() {
                    self.set_complete();
                } else if applied {
                    self.exchange.pulls.sources.record_finished(peer);
                }
            }
        }
    }
}
