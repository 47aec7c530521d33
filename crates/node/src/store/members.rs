//! Members together with their keys.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use headcount_state::Name;
use headcount_store::{Item, Key, Keys};
use headcount_swim::{Member, Members};

use crate::store::replica::process;
use crate::store::{Changes, Store};

/// A member, together with the keys that it has written to the key-value store since it last
/// started.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberState {
    /// The member.
    pub member: Member,
    /// The member's keys that this node has received. For a member that has failed or left, these
    /// are its last known keys.
    pub keys: Keys,
}

/// A change to the members that are serving (ready for work). See [`Store::watch_serving`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ServingChange {
    /// A member is now serving (ready for work), and has all the keys that you passed to
    /// `Store::watch_serving`.
    Added(MemberState),
    /// A member that is serving (ready for work) changed its key-value entries, tags or address.
    Updated {
        /// The member's previously reported state.
        previous: MemberState,
        /// The member's current state.
        current: MemberState,
    },
    /// A member failed, left, restarted, or stopped serving. Serving means ready for work. Contains
    /// the state that the stream last reported for the member.
    Removed(MemberState),
}

impl Store {
    /// Looks up a member by name, whatever its status, and returns the member with all its keys.
    pub fn member(&self, name: &str) -> Option<MemberState> {
        let store = self.replica.lock();
        Some(MemberState::of(&self.replica.shared.member(name)?, &store))
    }

    /// A consistent snapshot of all members, in any status, with this node's copy of each member's
    /// key-value pairs.
    pub fn snapshot(&self) -> Vec<MemberState> {
        let store = self.replica.lock();
        self.replica.shared.members().iter().map(|member| MemberState::of(member, &store)).collect()
    }

    /// Returns a stream that tracks which members are [serving](Member::is_serving) (able to
    /// receive work) and have every key listed in `required`. The stream starts with the members
    /// that currently meet both conditions. A slow reader skips intermediate states.
    ///
    /// A member's keys reach this node shortly after the member joins. All keys set with
    /// [`Builder::initial_key`](crate::Builder::initial_key) arrive together. To wait for all of a
    /// member's initial keys, list any one initial key in `required`.
    ///
    /// A restart is reported as [`ServingChange::Removed`], and then [`ServingChange::Added`].
    ///
    /// ```
    /// # use headcount::{Node, store::ServingChange};
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let builder = Node::builder("doc").name("a").bind("127.0.0.1:0");
    /// let node = builder.initial_key("grpc", "10.0.0.7:7281").process_number_key("process").start().await?;
    /// let mut changes = node.store().watch_serving(&["grpc"]);
    /// if let Some(ServingChange::Added(state)) = changes.next().await {
    ///     println!("{} is process {:?}", state.member.name(), state.keys.get("process"));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn watch_serving(&self, required: &[&str]) -> Changes<ServingChange> {
        let required = required.iter().copied().map(Key::from).collect();
        let mut watch = ServingWatch { required, ..ServingWatch::default() };
        let shared = Arc::clone(&self.replica.shared);
        self.follow(move |store| watch.next(&shared.read().members, store))
    }
}

impl MemberState {
    fn of(member: &Member, store: &headcount_store::Store) -> MemberState {
        MemberState { member: member.clone(), keys: store.keys_of(process(member)) }
    }

    fn is_same_process(&self, other: &MemberState) -> bool {
        self.member.life().instance == other.member.life().instance
    }

    fn differs_from(&self, other: &MemberState) -> bool {
        self.keys.revision() != other.keys.revision()
            || self.member.tags() != other.member.tags()
            || self.member.address() != other.member.address()
    }
}

/// What a reader has seen of the serving members.
#[derive(Default)]
struct ServingWatch {
    required: Vec<Key>,
    /// The members and the last change of the store at the last comparison.
    compared: Option<(Members, u64)>,
    reported: BTreeMap<Name, MemberState>,
    ready: VecDeque<ServingChange>,
}

impl ServingWatch {
    fn next(&mut self, members: &Members, store: &headcount_store::Store) -> Option<ServingChange> {
        let is_current = self.compared.as_ref().is_some_and(|(known, change)| {
            known.shares_list_with(members) && *change == store.last_change()
        });
        if self.ready.is_empty() && !is_current {
            let earlier = self.compared.replace((members.clone(), store.last_change()));
            let names = match &earlier {
                Some((known, change)) => {
                    let with_new_keys =
                        store.held_since(*change).filter_map(|held| match held.item {
                            Item::Keys(owner) => Some(members.shared(owner.member)?.name()),
                            Item::Entry(_) => None,
                        });
                    let mut names = members.changed_since(known);
                    names.extend(with_new_keys);
                    names
                }
                None => members.iter_shared().map(|member| member.name()).collect(),
            };
            self.compare(&names, members, store);
        }
        self.ready.pop_front()
    }

    /// Compares the members with these names. Removals come first.
    fn compare(
        &mut self,
        names: &BTreeSet<&Name>,
        members: &Members,
        store: &headcount_store::Store,
    ) {
        let mut serving = Vec::new();
        for &name in names {
            let current = members
                .get(name.as_str())
                .filter(|member| member.is_serving())
                .map(|member| MemberState::of(member, store))
                .filter(|state| self.required.iter().all(|key| state.keys.get(key).is_some()));
            let stays = |known| current.as_ref().is_some_and(|it| it.is_same_process(known));
            if !self.reported.get(name).is_some_and(stays) {
                self.ready.extend(self.reported.remove(name).map(ServingChange::Removed));
            }
            serving.extend(current.map(|current| (name, current)));
        }
        for (name, current) in serving {
            if self.reported.get(name).is_none_or(|known| known.differs_from(&current)) {
                self.ready.push_back(match self.reported.insert(name.clone(), current.clone()) {
                    Some(previous) => ServingChange::Updated { previous, current },
                    None => ServingChange::Added(current),
                });
            }
        }
    }
}
