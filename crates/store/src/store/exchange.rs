//! How changes spread: each member tells news to a few random peers, which tell them on. Members whose sums differ
//! compare sketches of all that they hold, and exchange what differs. [`pull`](super::pull) has the large transfers.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use headcount_fanout::Peers;
use headcount_state::{MemberId, Name, Time};
use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IteratorRandom;

use crate::item::{Held, Item, Owner};
use crate::message::{Message, Output, Update};
use crate::news::{Builder, News};
use crate::store::pull::Pulls;
use crate::store::{Received, Store};

/// Shortest time between two rounds of news. Writes in between travel together.
const NEWS_INTERVAL: Duration = Duration::from_millis(50);

/// News go to this many random members.
const NEWS_PEERS: usize = 4;

/// Members name the new revisions to a few more peers this long after the news. Peers that missed the news ask for it.
const REMINDER_AFTER: Duration = Duration::from_millis(150);

/// Shortest time between two comparisons that a member begins.
const COMPARE_INTERVAL: Duration = Duration::from_millis(250);

/// The symbols of a comparison. They find about ten differences.
pub(super) const SYMBOLS: usize = 16;

/// At most this many members are asked at once to confirm a revision.
const CONFIRMATIONS: usize = 50;

/// What a member has to tell, and whom it may ask.
#[derive(Clone, Debug)]
pub(super) struct Exchange {
    pub(super) news: News,
    next_news: Time,
    /// The items whose news were told, and when to remind others of these.
    told: BTreeSet<u64>,
    next_reminder: Time,
    next_comparison: Time,
    pub(super) peers: Peers,
    pub(super) random: Xoshiro256PlusPlus,
    pub(super) pulls: Pulls,
    pub(super) outputs: VecDeque<Output>,
}

impl Exchange {
    pub(super) fn new(now: Time, own: MemberId, seed: u64) -> Exchange {
        Exchange {
            news: News::default(),
            next_news: now,
            told: BTreeSet::new(),
            next_reminder: now,
            next_comparison: now,
            peers: Peers::new(own),
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            pulls: Pulls::default(),
            outputs: VecDeque::new(),
        }
    }

    pub(super) fn set_peer(&mut self, id: MemberId, is_live: bool) {
        self.pulls.sources.forget_failures(id);
        if is_live {
            self.peers.insert(id, &mut self.random);
        } else {
            self.peers.remove(id);
        }
    }

    /// Tells a few random peers.
    fn tell_some(&mut self, message: &Message) {
        let mut targets = Vec::new();
        self.peers.gossip_targets(&mut self.random, NEWS_PEERS, &mut targets);
        targets.into_iter().for_each(|peer| self.tell(peer, message.clone()));
    }

    pub(super) fn tell(&mut self, peer: MemberId, message: Message) {
        if message != Message::default() {
            self.outputs.push_back(Output::Tell(peer, message));
        }
    }
}

impl Store {
    /// What to send, until there is nothing more.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.exchange.outputs.pop_front()
    }

    /// When to call [`Store::tick`].
    pub fn poll_timeout(&self) -> Option<Time> {
        let exchange = &self.exchange;
        let news = exchange.news.first().map(|_| exchange.next_news);
        let reminder = (!exchange.told.is_empty()).then_some(exchange.next_reminder);
        let question = self.catch_up.next_question().filter(|_| !exchange.peers.is_empty());
        let expiries = [self.expiries.next_due(), self.shared.next_expiry()];
        expiries.into_iter().chain([news, reminder, question, exchange.pulls.due()]).flatten().min()
    }

    /// Deletes the keys that have expired, and tells news. Call it after each write and at [`Store::poll_timeout`].
    pub fn tick(&mut self, now: Time) {
        self.expire(now);
        self.expire_entries(now);
        self.forgotten.tick(now);
        self.differences.expire(now);
        if now >= self.exchange.next_news
            && let Some(news) = self.news(now)
        {
            self.exchange.next_news = now + NEWS_INTERVAL;
            self.exchange.tell_some(&news);
        }
        if now >= self.exchange.next_reminder && !self.exchange.told.is_empty() {
            let mut reminder = Builder::new(self.limits.datagram_bytes);
            let told = std::mem::take(&mut self.exchange.told).into_iter();
            // Those without room are found by comparisons.
            told.filter_map(|id| self.held_with_id(id)).all(|held| reminder.push_held(held));
            self.exchange.tell_some(&reminder.message);
        }
        self.ask_if_complete(now);
        self.resume_pulls(now);
    }

    /// The changes since the last call, or as many of them as fit into a datagram.
    fn news(&mut self, now: Time) -> Option<Message> {
        let mut builder = Builder::new(self.limits.datagram_bytes);
        while let Some((id, before)) = self.exchange.news.first() {
            let held = self.held_with_id(id);
            let change = held.and_then(|held| {
                Some((self.since(&Held { revision: before, sum: 0, ..held })?, held))
            });
            if change.is_some_and(|(update, held)| !builder.push(update, held)) {
                break;
            }
            self.exchange.news.remove_first();
            if self.exchange.told.is_empty() {
                self.exchange.next_reminder = now + REMINDER_AFTER;
            }
            self.exchange.told.insert(id);
        }
        let mut message = builder.message;
        message.is_news = !message.updates.is_empty() || !message.held.is_empty();
        message.is_news.then_some(message)
    }

    /// A heartbeat of this peer had another sum than [`Store::sum`].
    pub fn differs_from(&mut self, now: Time, peer: MemberId) {
        if now >= self.exchange.next_comparison && self.is_member() {
            self.exchange.next_comparison = now + COMPARE_INTERVAL;
            let symbols = self.symbols(SYMBOLS);
            self.exchange.tell(peer, Message { symbols, ..Message::default() });
        }
    }

    /// Takes in a datagram of a peer.
    pub fn hear(&mut self, now: Time, peer: MemberId, message: &Message) {
        let mut reply = Builder::new(self.limits.datagram_bytes);
        let mut wanted = Vec::new();
        for update in &message.updates {
            if self.take_in(now, update, message.is_news) == Received::Behind {
                wanted.extend(self.held_with_id(update.id()));
            }
        }
        if !message.symbols.is_empty() {
            match self.differing(&message.symbols) {
                // Those without room are found by the next comparison.
                Some(held) => held.into_iter().all(|held| reply.push_held(held)),
                None => std::mem::replace(&mut reply.message.more, true),
            };
        }
        for theirs in &message.held {
            self.hear_of_own(Some(peer), theirs);
            let Some(own) = self.own_side(theirs.item) else { continue };
            self.differences.compare(now, (self.own.member, own), (peer, *theirs));
            if message.more {
                // It stands for a change. An answer with what is newer here would bring another one, without end while
                // somebody writes.
                wanted.extend(own.lacks(theirs).then_some(own));
                continue;
            }
            let update = self.since(theirs);
            if own.lacks(theirs) {
                reply.push_held(own);
            } else if update.is_none()
                && (message.confirm || is_owner(peer, theirs) && own != *theirs)
            {
                // An owner must hear that it was resumed from an old copy.
                reply.push_held(own);
            }
            if let Some(update) = update {
                reply.push(update, own);
            }
        }
        self.catch_up.answer_question(message, &mut reply.message);
        self.exchange.tell(peer, reply.message);
        self.hear_answer(now, peer, message);
        if message.more && message.held.is_empty() {
            self.pull_all(now, peer);
        } else if !wanted.is_empty() {
            self.pull_items(now, peer, wanted, message.is_news);
        }
    }

    /// Applies an update. News are told on.
    pub(super) fn take_in(&mut self, now: Time, update: &Update, is_news: bool) -> Received {
        let before = self.held_with_id(update.id()).map_or(0, |held| held.revision);
        let received = match update {
            Update::Keys(delta) => self.receive(delta),
            Update::Entry(entry) => self.merge(now, entry),
        };
        if received == Received::Applied && is_news {
            self.exchange.news.add(update.id(), before);
        }
        received
    }

    /// Takes in which revision of this process's keys a peer holds.
    pub(super) fn hear_of_own(&mut self, peer: Option<MemberId>, theirs: &Held) {
        if theirs.item != Item::Keys(self.own) || theirs.revision == 0 {
            return;
        }
        let own = self.members[&self.own.member].held(self.own.member);
        if theirs.revision > own.revision
            || (theirs.revision == own.revision && theirs.sum != own.sum)
        {
            self.resumed(theirs.revision);
        } else if let Some(peer) = peer.and_then(|peer| self.members.get_mut(&peer)) {
            peer.confirmed = peer.confirmed.max(theirs.revision);
        }
    }

    /// Whether a process has confirmed this revision of this process's keys.
    pub fn has_confirmed(&self, process: Owner, revision: u64) -> bool {
        let member = self.members.get(&process.member).filter(|it| it.instance == process.instance);
        member.map_or(0, |member| member.confirmed) >= revision
    }

    /// The live members that have not confirmed this revision of this process's keys.
    pub fn unconfirmed(&self, revision: u64) -> impl Iterator<Item = &Name> {
        self.behind(revision).map(|(_, name)| name)
    }

    /// Asks some of these members to confirm it.
    pub fn ask_to_confirm(&mut self, revision: u64) {
        let behind: Vec<MemberId> = self.behind(revision).map(|(id, _)| id).collect();
        let held = vec![self.members[&self.own.member].held(self.own.member)];
        let message = Message { held, confirm: true, ..Message::default() };
        let exchange = &mut self.exchange;
        for peer in behind.into_iter().sample(&mut exchange.random, CONFIRMATIONS) {
            exchange.tell(peer, message.clone());
        }
    }

    fn behind(&self, revision: u64) -> impl Iterator<Item = (MemberId, &Name)> {
        let own = self.own.member;
        let behind = self.members.iter().filter(move |(id, member)| {
            **id != own && member.is_live && member.confirmed < revision
        });
        behind.map(|(id, member)| (*id, &member.name))
    }
}

/// Whether these are the peer's own keys.
fn is_owner(peer: MemberId, held: &Held) -> bool {
    matches!(held.item, Item::Keys(owner) if owner.member == peer)
}
