//! Follows the entries whose keys have moved, and passes the values of a named map in pages.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};

use headcount_state::{MemberId, Name, Time};
use headcount_wire::keys::{KeyQuestion, KeyReply, MovedValue};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::Level;

use super::entries::{Entries, Entry};
use crate::ownership::exchange::{GRACE, Holdings};
use crate::ownership::history::{Fate, History};
use crate::ownership::holder::{Holder, wait};
use crate::ownership::lock;
use crate::ownership::rounds::{Outcome, Permit};
use crate::published::drops::DropReason;

/// A larger value does not move.
const VALUE_BYTES_MAX: usize = 4 << 20;

/// What a value adds to a page, besides its key and its bytes.
const VALUE_OVERHEAD_BYTES: usize = 8;

pub(super) struct Codec<T> {
    encode: fn(&T) -> Result<Vec<u8>, rmp_serde::encode::Error>,
    decode: fn(&[u8]) -> Result<T, rmp_serde::decode::Error>,
}

impl<T: Serialize + DeserializeOwned> Codec<T> {
    pub(super) fn new() -> Codec<T> {
        Codec {
            encode: |value| rmp_serde::to_vec_named(value),
            decode: |bytes| rmp_serde::from_slice(bytes),
        }
    }
}

/// The entries of a map, and those that peers wait for.
pub(super) struct Moves<T> {
    pub(super) entries: Arc<Entries<T>>,
    /// Set for a named map.
    codec: Option<Codec<T>>,
    /// Lock this before a shard or the holder.
    lost: Mutex<Lost<T>>,
}

struct Lost<T> {
    /// The list has all steps before this one.
    passed: usize,
    /// Retired entries are removed lazily.
    by_owner: BTreeMap<Option<MemberId>, Vec<Arc<Entry<T>>>>,
    /// The entries that are in use, each with the end of its grace.
    in_use: BTreeMap<Arc<str>, (Time, Arc<Entry<T>>)>,
    pages: BTreeMap<MemberId, Page<T>>,
}

struct Page<T> {
    asker_instance: u64,
    number: u64,
    /// From then on, the asker may go on without this node.
    expires_at: Time,
    entries: Vec<Arc<Entry<T>>>,
}

impl<T: Send + 'static> Moves<T> {
    pub(super) fn new(holder: Holder, named: Option<(String, Codec<T>)>) -> Moves<T> {
        let (name, codec) = named.unzip();
        let (by_owner, in_use, pages) = Default::default();
        let lost = Mutex::new(Lost { passed: 0, by_owner, in_use, pages });
        Moves { entries: Arc::new(Entries::new(holder, name)), codec, lost }
    }

    /// Starts the task that follows the steps. It keeps a named map until the node stops, because a leave
    /// must find the values even if the application has dropped its handles.
    pub(super) fn start(self: &Arc<Self>) {
        let (moves, kept) = (Arc::downgrade(self), self.codec.is_some().then(|| Arc::clone(self)));
        self.entries.holder.spawn(async move {
            Moves::follow(moves).await;
            drop(kept);
        });
    }

    async fn follow(weak: Weak<Self>) {
        while let Some(moves) = weak.upgrade() {
            let (entries, holder) = (&moves.entries, &moves.entries.holder);
            let (notify, requester) = (Arc::clone(&holder.changed), Arc::clone(&holder.requester));
            let changed = notify.notified();
            let history = holder.read();
            // The lock also waits for a page that was accepted before the last step.
            if lock(&moves.lost).passed < history.end() {
                moves.list_lost(&history).await;
                holder.forget_before(history.end());
                notify.notify_waiters();
            }
            let due = moves.expire().map(|at| at.since(holder.shared.now()));
            entries.log_drops();
            if history.has_ended {
                // The functions may hold a clone of the map.
                let (on_move, on_outdated) =
                    (lock(&entries.on_move).take(), lock(&entries.on_outdated).take());
                return drop((on_move, on_outdated));
            }
            drop(moves);
            wait(&requester, changed, due).await;
        }
    }

    async fn list_lost(&self, history: &History) {
        let (permit, mut by_owner) = (&history.permit, BTreeMap::<_, Vec<_>>::new());
        let (grace_end, mut in_use) = (self.entries.holder.shared.now() + GRACE, Vec::new());
        let list = |entry: &Arc<Entry<T>>| {
            let owner = permit.assignee(entry.hash);
            if owner != Some(permit.own()) {
                let standing = &mut *lock(&entry.standing);
                standing.is_lost = true;
                in_use.extend(
                    (standing.visits > 0 && !standing.is_overdue).then(|| Arc::clone(entry)),
                );
                by_owner.entry(owner).or_default().push(Arc::clone(entry));
            }
        };
        let needs_all = self.entries.has_hidden_move.swap(false, Ordering::AcqRel);
        let skips = |history: &History, key| !needs_all && self.entries.stays(history, key);
        self.entries.pass(skips, |_, _| true, list).await;
        if permit.serves() {
            self.entries.has_dropped.store(false, Ordering::Release);
        }

        let lost = &mut *lock(&self.lost);
        let earlier = std::mem::take(&mut lost.in_use);
        for entry in in_use {
            let end = earlier.get(&entry.key).map_or(grace_end, |(end, _)| *end);
            lost.in_use.insert(Arc::clone(&entry.key), (end, entry));
        }
        (lost.passed, lost.by_owner) = (history.end(), by_owner);
    }

    /// Ends the graces and the pages whose time is over. Returns when the next one ends.
    fn expire(&self) -> Option<Time> {
        let holder = &self.entries.holder;
        let (mut guard, now) = (lock(&self.lost), holder.shared.now());
        let lost = &mut *guard;
        let mut ended = Vec::new();
        lost.in_use.retain(|_, (_, entry)| entry.standing().visits > 0);
        // A later step may have given the key back.
        if !lost.in_use.is_empty() && lost.passed == holder.read().end() {
            for (_, (_, entry)) in lost.in_use.extract_if(.., |_, (end, _)| *end <= now) {
                if self.codec.is_some() && entry.standing().fate == Fate::Current {
                    entry.end(Fate::Outdated(DropReason::InUse));
                }
                lock(&entry.standing).is_overdue = true;
                ended.push(entry);
            }
        }
        let is_over = |peer: &MemberId, page: &mut Page<T>| {
            page.expires_at <= now
                || holder.look(|it| it.may_confirm(*peer, page.asker_instance)) != Some(true)
        };
        for (_, page) in lost.pages.extract_if(.., is_over) {
            page.entries.iter().for_each(|entry| entry.end(Fate::Outdated(DropReason::NotFetched)));
            ended.extend(page.entries);
        }
        let graces = lost.in_use.values().map(|(end, _)| *end);
        let due = graces.chain(lost.pages.values().map(|page| page.expires_at)).min();
        drop(guard);
        self.settle_all(&ended);
        due
    }

    /// Call it without a lock, because it calls the application.
    fn settle_all(&self, entries: &[Arc<Entry<T>>]) {
        entries.iter().for_each(|entry| self.entries.settle(entry));
        if !entries.is_empty() {
            self.entries.holder.changed.notify_waiters();
        }
    }

    /// `None` if the value is in use, or its load has not ended.
    fn encode(entry: &Entry<T>, codec: &Codec<T>) -> Option<Result<Vec<u8>, DropReason>> {
        let value = entry.value.try_lock().ok()?;
        let value = value.as_ref()?;
        Some(match catch_unwind(AssertUnwindSafe(|| (codec.encode)(value))) {
            Ok(Ok(bytes)) if bytes.len() <= VALUE_BYTES_MAX => Ok(bytes),
            Ok(Ok(_)) => Err(DropReason::TooLarge),
            _ => Err(DropReason::Unreadable),
        })
    }

    /// Also returns the positions of the values that cannot be decoded.
    fn decode<'a>(
        &self,
        peer: &Name,
        page: &'a [MovedValue],
        codec: &Codec<T>,
    ) -> (Vec<(&'a str, T)>, Vec<u32>) {
        let (mut values, mut undecodable) = (Vec::with_capacity(page.len()), Vec::new());
        for (position, MovedValue { key, value }) in (0..).zip(page) {
            let error = match catch_unwind(|| (codec.decode)(value)) {
                Ok(Ok(value)) => {
                    values.push((key.as_str(), value));
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => "its `Deserialize` has panicked".to_owned(),
            };
            if undecodable.is_empty() {
                // Not a `Problem`: the peer drops and counts these values.
                tracing::event!(
                    parent: &self.entries.holder.span,
                    Level::WARN,
                    map = self.entries.name.as_deref(),
                    "cannot decode the value of {key:?} from {peer}: {error}; give a new field a default"
                );
            }
            undecodable.push(position);
        }
        (values, undecodable)
    }
}

impl<T: Send + 'static> Holdings for Moves<T> {
    fn holder(&self) -> &Holder {
        &self.entries.holder
    }

    fn has_none(&self, is_owed: &dyn Fn(&Permit, &str) -> bool) -> bool {
        let lost = lock(&self.lost);
        let history = self.holder().read();
        let counts = |entry: &Arc<Entry<T>>| {
            let standing = entry.standing();
            standing.fate != Fate::Retired
                && !standing.is_overdue
                && is_owed(&history.permit, &entry.key)
        };
        lost.passed == history.end() && !lost.by_owner.values().flatten().any(counts)
    }

    fn has_moved_all(&self) -> bool {
        self.entries.len() == 0 && !self.entries.has_dropped.load(Ordering::Acquire)
    }

    fn settle_page(&self, asker: MemberId, question: &KeyQuestion) {
        let is_asker = |page: &Page<T>| page.asker_instance == question.asker_instance;
        let is_kept = |page: &Page<T>| is_asker(page) && page.number == question.kept;
        let mut lost = lock(&self.lost);
        let now = self.holder().shared.now();
        // An expired page may be outdated, so it is not offered again.
        let is_settled = |_: &MemberId, page: &mut Page<T>| {
            is_kept(page)
                || is_asker(page) && page.number < question.number && now < page.expires_at
        };
        let Some((_, page)) = lost.pages.extract_if(asker..=asker, is_settled).next() else {
            return;
        };
        if is_kept(&page) {
            let undecodable =
                question.undecodable.iter().filter_map(|at| page.entries.get(*at as usize));
            undecodable.for_each(|entry| entry.end(Fate::Outdated(DropReason::Unreadable)));
            page.entries.iter().for_each(|entry| entry.end(Fate::Given));
        }
        page.entries.iter().for_each(|entry| lock(&entry.standing).is_sent = false);
        drop(lost);
        self.settle_all(&page.entries);
    }

    fn give_page(&self, asker: MemberId, question: &KeyQuestion) -> Vec<MovedValue> {
        let Some(codec) = self.codec.as_ref().filter(|_| question.page_bytes > 0) else {
            return Vec::new();
        };
        let (holder, mut guard) = (self.holder(), lock(&self.lost));
        let Lost { by_owner, pages, .. } = &mut *guard;
        let may_give = !pages.contains_key(&asker)
            && holder.look(|it| it.may_give(asker, question)) == Some(true);
        let Some(listed) = by_owner.get_mut(&Some(asker)).filter(|_| may_give) else {
            return Vec::new();
        };

        let history = holder.read();
        let (mut values, mut entries, mut others, mut dropped) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let mut free_bytes = VALUE_BYTES_MAX.min(question.page_bytes as usize);
        while free_bytes > 0
            && let Some(entry) = listed.pop()
        {
            let standing = self.entries.follow(&entry, &history);
            let is_ready = standing.fate == Fate::Current
                && standing.visits == 0
                && !standing.is_sent
                && history.permit.assignee(entry.hash) == Some(asker);
            match is_ready.then(|| Moves::encode(&entry, codec)).flatten() {
                Some(Ok(bytes)) => {
                    free_bytes = free_bytes
                        .saturating_sub(entry.key.len() + bytes.len() + VALUE_OVERHEAD_BYTES);
                    lock(&entry.standing).is_sent = true;
                    values.push(MovedValue { key: String::from(&*entry.key), value: bytes.into() });
                    entries.push(entry);
                }
                Some(Err(reason)) => {
                    entry.end(Fate::Outdated(reason));
                    dropped.push(entry);
                }
                None if standing.fate == Fate::Retired => {}
                None => others.push(entry),
            }
        }
        // They count until they are retired.
        listed.extend(others.into_iter().chain(entries.iter().chain(&dropped).cloned()));
        if !entries.is_empty() {
            let reading = holder.shared.read();
            let expires_at = reading.now() + reading.report.parameters.detection_time * 2;
            let (asker_instance, number) = (question.asker_instance, question.number);
            pages.insert(asker, Page { asker_instance, number, expires_at, entries });
            holder.changed.notify_waiters();
        }
        drop(guard);
        self.settle_all(&dropped);
        values
    }

    fn take_reply(&self, peer: &Name, number: u64, reply: &KeyReply) {
        let (values, undecodable) =
            self.codec.as_ref().map(|it| self.decode(peer, &reply.page, it)).unwrap_or_default();
        let lost = lock(&self.lost);
        let outcome = Outcome::Reply(reply, undecodable);
        let Some((true, history)) =
            self.holder().change(|rounds| rounds.hear(peer.id(), number, outcome))
        else {
            return;
        };
        let mut ended = Vec::new();
        for (key, value) in values {
            let entry = Entry::new(key, Some(value), &history);
            let Some(earlier) = self.entries.insert(Arc::clone(&entry)) else { continue };
            let standing = self.entries.follow(&earlier, &history);
            if standing.is_sent {
                // The value has come back before the confirmation of its page.
                earlier.end(Fate::Given);
            } else if standing.fate == Fate::Current {
                // Two members have held the key, so each value may lack writes.
                earlier.end(Fate::Outdated(DropReason::Overridden));
                entry.end(Fate::Outdated(DropReason::Overridden));
                ended.push(entry);
            }
            ended.push(earlier);
        }
        drop(lost);
        self.settle_all(&ended);
    }
}
