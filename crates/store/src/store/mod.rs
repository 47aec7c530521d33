//! The keys of all members, as one member holds them. Only the files of this folder change a [`Store`].

mod catch_up;
mod compare;
mod exchange;
mod hand_over;
mod lag;
mod maps;
mod own;
mod pull;
mod refresh;
mod sources;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use headcount_reconcile::{Sketch, SketchElement};
use headcount_state::{DelayMap, Instance, MemberId, Name, Time};

use crate::content::{Content, Delta, Key};
use crate::forgotten::Forgotten;
use crate::item::{Held, Owner};
use crate::limits::Limits;
use crate::rules::{Rules, holds};
use crate::shared::Shared;
use crate::snapshot::Keys;
use crate::topic::Sent;
use catch_up::CatchUp;
use exchange::Exchange;
pub use hand_over::HandOver;
use lag::Differences;
pub use lag::Lag;
pub use own::{Batch, KeyRevision};

/// What became of a delta.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    /// It was news.
    Applied,
    /// This member held it already, or something newer.
    Old,
    /// It continues a revision that this member does not hold. A pull gets what is between.
    Behind,
    /// It exceeds the limits of this member. All must have the same.
    Refused,
    /// The member table names no such process. It will be asked for again once it does.
    Stranger,
}

/// The keys of all members, as one member holds them.
#[derive(Clone, Debug)]
pub struct Store {
    limits: Limits,
    rules: Rules,
    /// The keys of this process that expire.
    expiries: DelayMap<Key, ()>,
    exchange: Exchange,
    catch_up: CatchUp,
    differences: Differences,
    members: BTreeMap<MemberId, Member>,
    forgotten: Forgotten,
    /// The members by the number of their last change.
    changes: BTreeMap<u64, MemberId>,
    last_change: u64,
    /// Rises when a member is removed.
    removals: u64,
    own: Owner,
    shared: Shared,
    sent: Sent,
    /// A sketch of all that this member holds, for comparisons.
    sketch: Sketch,
    sum: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) name: Name,
    instance: Instance,
    pub(crate) is_live: bool,
    /// Stores of one process may share it.
    pub(crate) content: Arc<Content>,
    /// The content does not lead to the owner's, so only the whole state helps.
    needs_whole: bool,
    /// Number of the last change, in [`Store::changes`].
    pub(crate) changed: u64,
    /// Number of the last change that replaced all keys. Readers that saw less start anew.
    pub(crate) replaced: u64,
    /// The revision of this process's keys that the member has confirmed.
    confirmed: u64,
}

impl Store {
    /// A store of this process, which starts now, with no keys yet. All its random choices follow from `seed`.
    pub fn new(now: Time, name: &Name, instance: Instance, limits: Limits, seed: u64) -> Store {
        let own = Owner { member: name.id(), instance };
        let mut store = Store {
            limits,
            rules: Rules::default(),
            expiries: DelayMap::default(),
            exchange: Exchange::new(now, own.member, seed),
            catch_up: CatchUp::new(now),
            differences: Differences::default(),
            members: BTreeMap::new(),
            forgotten: Forgotten::default(),
            changes: BTreeMap::new(),
            last_change: 0,
            removals: 0,
            own,
            shared: Shared::default(),
            sent: Sent::default(),
            sketch: Sketch::default(),
            sum: 0,
        };
        store.put_member(name, instance, true);
        store
    }

    /// Switches rules off.
    #[cfg(feature = "planted-bugs")]
    pub fn set_rules(&mut self, rules: Rules) {
        self.rules = rules;
    }

    /// Tells which process a member is now, and whether it is live. Nobody reads the keys of its earlier process.
    /// Those of a member that failed are kept, because it may return.
    pub fn set_member(&mut self, name: &Name, instance: Instance, is_live: bool) {
        if name.id() != self.own.member {
            self.put_member(name, instance, is_live);
        }
    }

    /// Tells whether this process is a member. It is none while another process has its name. Then nobody reads its
    /// keys.
    pub fn set_is_member(&mut self, is_member: bool) {
        if is_member != self.is_member() {
            let id = self.own.member;
            self.change(id, |own| own.is_live = is_member);
        }
    }

    fn put_member(&mut self, name: &Name, instance: Instance, is_live: bool) {
        let id = name.id();
        let known = self.members.get(&id);
        if known.is_some_and(|known| (known.instance, known.is_live) == (instance, is_live)) {
            return;
        }
        let is_other = known.is_some_and(|known| known.instance != instance);
        if is_other {
            self.exchange.news.forget(id.as_u64());
        }
        self.exchange.set_peer(id, is_live);
        let is_new = known.is_none();
        if is_new || is_other && holds!(self.rules, one_process) {
            let content = self.forgotten.take(Owner { member: id, instance }).unwrap_or_default();
            let new = Member { content, ..Member::new(name.clone(), instance) };
            if is_new {
                self.members.insert(id, new);
            } else {
                let earlier = self.change(id, |member| {
                    let changed = member.changed;
                    Some(std::mem::replace(member, Member { changed, ..new }))
                });
                earlier.into_iter().for_each(|member| self.keep(id, member));
            }
        }
        let change = self.last_change + 1;
        self.change(id, |member| {
            (member.instance, member.is_live, member.replaced) = (instance, is_live, change);
        });
    }

    /// Keeps the keys of a process that the member table no longer names, in case it returns.
    fn keep(&mut self, id: MemberId, member: Member) {
        self.forgotten.add(member.owner(id), member.name, member.content);
    }

    /// This process has another instance now: its machine was cloned, or resumed from an old copy. It keeps its keys.
    pub fn set_own_instance(&mut self, instance: Instance) {
        if instance != self.own.instance {
            self.own.instance = instance;
            let id = self.own.member;
            self.change(id, |own| own.instance = instance);
            self.exchange.news.add(id.as_u64(), 0);
        }
    }

    /// Starts with the keys that `other` holds of the processes that both know, as if it had learnt them long ago. Call
    /// it on a new store. The two share memory until a key changes.
    pub fn bootstrap_from(&mut self, other: &Store) {
        let own = self.own.member;
        for (id, theirs) in other.members.iter().filter(|(id, _)| **id != own) {
            self.change(*id, |member| {
                let is_newer = theirs.content.revision() > member.content.revision();
                if member.instance == theirs.instance && is_newer {
                    member.content = Arc::clone(&theirs.content);
                }
            });
        }
    }

    /// Drops all members but these: see [`Store::remove_member`].
    pub fn retain_members(&mut self, known: impl Fn(MemberId) -> bool) {
        let gone: Vec<MemberId> = self.members.keys().copied().filter(|id| !known(*id)).collect();
        gone.into_iter().for_each(|id| self.remove_member(id));
    }

    /// Drops a member that the member table has forgotten. Its keys are back if the same process returns soon enough.
    pub fn remove_member(&mut self, id: MemberId) {
        if id != self.own.member
            && let Some(member) = self.members.remove(&id)
        {
            self.count(member.element(id), None);
            self.exchange.set_peer(id, false);
            self.changes.remove(&member.changed);
            self.removals += 1;
            self.last_change += 1;
            self.keep(id, member);
        }
    }

    /// The value of a live member's key.
    pub fn get(&self, member: &str, key: &str) -> Option<&Bytes> {
        self.members.get(&MemberId::of(member)).filter(|member| member.is_live)?.content.get(key)
    }

    /// The keys of a process, live or not. Empty if its member is unknown, or is another process.
    pub fn keys_of(&self, owner: Owner) -> Keys {
        let member = self.members.get(&owner.member).filter(|it| it.instance == owner.instance);
        member.map(|member| Keys::of(&member.content)).unwrap_or_default()
    }

    /// All keys of live members with this prefix, sorted by member id and key.
    pub fn prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a Name, &'a Key, &'a Bytes)> {
        let live = self.members.values().filter(|member| member.is_live);
        live.flat_map(move |member| {
            member.content.index().prefix(prefix).map(|(key, value)| (&member.name, key, value))
        })
    }

    /// What this member holds of the keys of each live one, in the order of their ids.
    pub fn held(&self) -> impl Iterator<Item = Held> {
        let live = self.members.iter().filter(|(_, member)| member.is_live);
        live.map(|(id, member)| member.held(*id))
    }

    /// What changed after [`Store::last_change`] had this number: keys of live members, and entries of shared maps.
    pub fn held_since(&self, change: u64) -> impl Iterator<Item = Held> {
        let members = self.changes.range(change + 1..).filter_map(|(_, id)| {
            self.members.get_key_value(id).filter(|(_, member)| member.is_live)
        });
        let entries = self.shared.changed_after(change).map(|(_, entry)| entry.held());
        members.map(|(id, member)| member.held(*id)).chain(entries)
    }

    /// Number of members, live or not.
    #[expect(clippy::len_without_is_empty, reason = "this process is always one of them")]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Rises with each change of any key or member.
    pub fn last_change(&self) -> u64 {
        self.last_change
    }

    /// This process.
    pub fn owner(&self) -> Owner {
        self.own
    }

    /// Whether this process is a member: see [`Store::set_is_member`].
    pub fn is_member(&self) -> bool {
        self.members[&self.own.member].is_live
    }

    /// A hash of all that this member holds. Members with equal sums hold the same.
    pub fn sum(&self) -> u32 {
        self.sum
    }

    /// Takes in the changes of a member.
    pub fn receive(&mut self, delta: &Delta) -> Received {
        let Owner { member: id, instance } = delta.owner;
        let Some(member) = self.members.get(&id) else { return Received::Stranger };
        let (before, rules) = (member.content.revision(), self.rules);
        if member.instance != instance && holds!(rules, one_process) {
            return Received::Stranger;
        }
        // After a resumed owner, the same revision may have another content.
        let replaces = member.needs_whole && delta.from == 0 && delta.to == before;
        if delta.to <= before && holds!(rules, revisions_rise) && !replaces {
            return Received::Old;
        }
        if id == self.own.member {
            self.resumed(delta.to);
            return Received::Old;
        }
        if delta.from > before {
            return Received::Behind;
        }
        let max = self.limits.delta_bytes();
        if delta.len() > max || (delta.from > 0 && member.content.bytes() > max) {
            return Received::Refused;
        }
        let change = self.last_change + 1;
        let applied = self.change(id, |member| {
            member.needs_whole = !Arc::make_mut(&mut member.content).apply(delta, rules);
            if delta.from == 0 {
                member.replaced = change;
            }
            !member.needs_whole
        });
        if applied { Received::Applied } else { Received::Behind }
    }

    /// Peers hold a revision that this process has not written, or has written otherwise: it was resumed from an
    /// old copy, such as a snapshot of its machine. It goes on above that revision.
    fn resumed(&mut self, revision: u64) {
        if holds!(self.rules, resumed_owner_climbs) {
            let id = self.own.member;
            self.change(id, |own| Arc::make_mut(&mut own.content).climb_above(revision));
            self.exchange.news.add(id.as_u64(), 0);
        }
    }

    /// Writes keys of this member. Returns the revision that has them.
    fn write_own(&mut self, changes: Vec<(Key, Option<Bytes>)>) -> u64 {
        let (id, before, rules) = (self.own.member, self.own().revision(), self.rules);
        let limits = self.limits;
        self.change(id, |own| Arc::make_mut(&mut own.content).write(changes, &limits, rules));
        let after = self.own().revision();
        if after > before {
            self.exchange.news.add(id.as_u64(), before);
        }
        after
    }

    fn own(&self) -> &Content {
        &self.members[&self.own.member].content
    }

    /// Changes a known member, and with it the sum and the order of changes.
    fn change<R: Default>(&mut self, id: MemberId, change: impl FnOnce(&mut Member) -> R) -> R {
        let Some(member) = self.members.get_mut(&id) else { return R::default() };
        self.last_change += 1;
        let (before, result, after) = (member.element(id), change(member), member.element(id));
        self.changes.remove(&member.changed);
        self.changes.insert(self.last_change, id);
        member.changed = self.last_change;
        self.count(before, after);
        result
    }

    /// Replaces an element of the sketch.
    fn count(&mut self, before: Option<SketchElement>, after: Option<SketchElement>) {
        if before == after {
            return;
        }
        if let Some(element) = before {
            self.sketch.take(element);
            self.sum = self.sum.wrapping_sub(element.mark);
        }
        if let Some(element) = after {
            self.sketch.add(element);
            self.sum = self.sum.wrapping_add(element.mark);
        }
    }
}

/// What watches read.
impl Store {
    pub(crate) fn knows(&self, id: MemberId) -> bool {
        self.members.contains_key(&id)
    }

    /// The member that changed next after the change with this number.
    pub(crate) fn changed_after(&self, change: u64) -> Option<(MemberId, &Member)> {
        let (_, id) = self.changes.range(change + 1..).next()?;
        Some((*id, self.members.get(id)?))
    }

    pub(crate) fn removals(&self) -> u64 {
        self.removals
    }

    pub(crate) fn forgotten(&self) -> &Forgotten {
        &self.forgotten
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }
}

impl Member {
    fn new(name: Name, instance: Instance) -> Member {
        let content = Arc::default();
        Member {
            name,
            instance,
            is_live: false,
            content,
            needs_whole: false,
            changed: 0,
            replaced: 0,
            confirmed: 0,
        }
    }

    /// As [`Member::held`], with revision 0 if only the whole state helps.
    fn wanted(&self, id: MemberId) -> Held {
        let held = self.held(id);
        Held { revision: if self.needs_whole { 0 } else { held.revision }, ..held }
    }

    fn owner(&self, id: MemberId) -> Owner {
        Owner { member: id, instance: self.instance }
    }

    /// `None` for a dead member: nobody reads its keys, and not all members know of it.
    fn element(&self, id: MemberId) -> Option<SketchElement> {
        self.held(id).element().filter(|_| self.is_live)
    }

    fn held(&self, id: MemberId) -> Held {
        self.content.held(self.owner(id))
    }
}
