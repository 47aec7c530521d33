//! Turns cluster events into the changes that a balancer receives.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use headcount::member::{Contacts, Life, MemberId};
use headcount::{Event, Member, Name, Status};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tower::discover::Change;

use crate::damping::{Damping, Penalties};
use crate::filter::Filter;
use crate::replica::Replica;
use crate::retry::{Failure, Retry};

/// Returns a member's endpoint, if it has one.
pub(crate) type EndpointOf<E> = Box<dyn Fn(&Member) -> Option<E> + Send>;

/// A change for the balancer.
pub(crate) type MemberChange<E> = Change<Name, Replica<E>>;

/// The members that serve and match, and those that the balancer has.
pub(crate) struct Selection<E> {
    filter: Filter,
    endpoint_of: EndpointOf<E>,
    contacts: Contacts,
    failures: mpsc::UnboundedSender<Failure>,
    candidates: BTreeMap<MemberId, Replica<E>>,
    /// The members that the balancer has, each with the exact replica it was given.
    inserted: BTreeMap<MemberId, Inserted>,
    penalties: Penalties,
    /// The candidates whose service has failed.
    retries: BTreeMap<MemberId, Retry>,
}

/// A member as the balancer has it.
#[derive(Debug)]
struct Inserted {
    name: Name,
    /// Identifies the replica: each one has its own flag.
    suspect: Arc<AtomicBool>,
}

impl<E: Clone + PartialEq> Selection<E> {
    pub(crate) fn new(
        filter: Filter,
        damping: Damping,
        endpoint_of: EndpointOf<E>,
        contacts: Contacts,
        failures: mpsc::UnboundedSender<Failure>,
    ) -> Selection<E> {
        Selection {
            filter,
            endpoint_of,
            contacts,
            failures,
            candidates: BTreeMap::new(),
            inserted: BTreeMap::new(),
            penalties: Penalties::new(damping),
            retries: BTreeMap::new(),
        }
    }

    /// Processes an event. [`Selection::update`] then returns the changes.
    pub(crate) fn add_event(&mut self, event: &Event, now: Instant) {
        match event {
            Event::Snapshot(members) | Event::Gap { members, .. } => {
                let mut gone = self.candidates.clone();
                for member in members {
                    gone.remove(&member.id());
                    self.update_candidate(member, now);
                }
                for id in gone.into_keys() {
                    self.remove_candidate(id, now);
                }
            }
            Event::Forgotten(id) => self.remove_candidate(*id, now),
            event => {
                if let Some(member) = event.member() {
                    self.update_candidate(member, now);
                }
            }
        }
    }

    /// Replaces a replica whose service failed, and holds the new one back for a while.
    pub(crate) fn add_failure(&mut self, (id, flag): &Failure, now: Instant) {
        if let Some(known) = self.candidates.get_mut(id)
            && Arc::ptr_eq(&known.suspect, flag)
        {
            known.suspect = Arc::new(AtomicBool::new(known.is_suspect()));
            self.retries.insert(*id, Retry::after(self.retries.get(id), now));
        }
    }

    fn update_candidate(&mut self, member: &Member, now: Instant) {
        let id = member.id();
        if member.is_unreachable() || member.is_proven_dead() {
            // No penalty: the fault may be on this node, or the process cannot return. A crash loop shows as recovering.
            self.candidates.remove(&id);
            self.retries.remove(&id);
            return;
        }
        let usable = self.filter.admits(member);
        let Some(endpoint) = usable.then(|| (self.endpoint_of)(member)).flatten() else {
            return self.remove_candidate(id, now);
        };
        let suspect = member.status() == Status::Suspect;
        if let Some(known) = self.candidates.get(&id) {
            if same_process(known.member.life(), member.life()) && known.endpoint == endpoint {
                known.suspect.store(suspect, Ordering::Relaxed);
                if known.member.zone() == member.zone() {
                    return;
                }
                let moved = Replica { member: member.clone(), ..known.clone() };
                self.candidates.insert(id, moved);
                return;
            }
            self.remove_candidate(id, now);
        }
        let replica = Replica {
            member: member.clone(),
            endpoint,
            suspect: Arc::new(AtomicBool::new(suspect)),
            contacts: self.contacts.clone(),
            failures: self.failures.clone(),
        };
        self.candidates.insert(id, replica);
    }

    fn remove_candidate(&mut self, id: MemberId, now: Instant) {
        self.retries.remove(&id);
        if self.candidates.remove(&id).is_some() {
            self.penalties.add(id, now);
        }
    }

    /// Adds the changes for the balancer to `changes`. Removals of lost members come first, then
    /// insertions, then removals of members no longer needed. Returns when to call this again
    /// without an event, because a member that is held back may then be inserted.
    pub(crate) fn update(
        &mut self,
        now: Instant,
        changes: &mut VecDeque<MemberChange<E>>,
    ) -> Option<Instant> {
        let candidates = &self.candidates;
        self.inserted.retain(|id, inserted| {
            let stays = candidates.get(id).is_some_and(|known| inserted.is(known));
            if !stays {
                changes.push_back(Change::Remove(inserted.name.clone()));
            }
            stays
        });
        let retry_at = |id: &MemberId| self.retries.get(id).map(|it| it.at).filter(|at| *at > now);
        let (mut admitted, mut next) = (Vec::new(), None::<Instant>);
        for (id, candidate) in candidates {
            let wait = match self.inserted.contains_key(id) {
                true => None,
                false => retry_at(id).or_else(|| self.penalties.suppressed_until(*id, now)),
            };
            match wait {
                None => admitted.push((*id, candidate)),
                Some(until) => next = Some(next.map_or(until, |next| next.min(until))),
            }
        }
        if admitted.is_empty() {
            let penalty = |id: &MemberId| self.penalties.value(*id, now);
            // Every candidate is damped: use the one with the smallest penalty.
            let damped = candidates.iter().filter(|(id, _)| retry_at(id).is_none());
            let best = damped.min_by(|a, b| penalty(a.0).total_cmp(&penalty(b.0)));
            admitted.extend(best.map(|(id, candidate)| (*id, candidate)));
        }
        let zones = admitted.iter().map(|(_, candidate)| candidate.member.zone());
        if let Some(zone) = self.filter.zones.preferred(zones) {
            admitted.retain(|(_, candidate)| candidate.member.zone() == zone);
        }
        for (id, candidate) in &admitted {
            self.inserted.entry(*id).or_insert_with(|| {
                let name = candidate.member.name().clone();
                changes.push_back(Change::Insert(name.clone(), Replica::clone(candidate)));
                Inserted { name, suspect: Arc::clone(&candidate.suspect) }
            });
        }
        self.inserted.retain(|id, inserted| {
            let needed = admitted.binary_search_by_key(id, |(id, _)| *id).is_ok();
            if !needed {
                changes.push_back(Change::Remove(inserted.name.clone()));
            }
            needed
        });
        next
    }
}

impl Inserted {
    fn is<E>(&self, candidate: &Replica<E>) -> bool {
        Arc::ptr_eq(&self.suspect, &candidate.suspect)
    }
}

/// After a false failure a member returns with a new generation. It is still the same process, so
/// connections to it remain valid.
fn same_process(known: Life, seen: Life) -> bool {
    known.instance == seen.instance
}

impl<E> fmt::Debug for Selection<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Selection")
            .field("filter", &self.filter)
            .field("candidates", &self.candidates.len())
            .field("inserted", &self.inserted.len())
            .finish_non_exhaustive()
    }
}
