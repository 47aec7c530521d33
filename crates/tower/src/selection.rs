//! Turns cluster events into the changes that a balancer receives.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use headcount::member::{Contacts, Life, MemberId};
use headcount::{Event, Member, Name, Status};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tower::discover::Change;

use crate::damping::{Damping, Penalties};
use crate::filter::{Filter, Zones};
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
    /// The members whose candidates have changed since the last update.
    changed: BTreeSet<MemberId>,
    /// Whether the balancer has only members of the preferred zone.
    is_in_preferred_zone: bool,
    /// No member that is held back may be inserted before this time.
    recheck_at: Option<Instant>,
    /// When the node published the latest event that was processed.
    last_event_at: Option<Instant>,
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
            changed: BTreeSet::new(),
            is_in_preferred_zone: false,
            recheck_at: None,
            last_event_at: None,
        }
    }

    /// Processes an event. [`Selection::update`] then returns the changes.
    ///
    /// Penalties count from `published_at`. An idle balancer reads the events of hours at once, and
    /// must not take them for flaps in a row.
    pub(crate) fn add_event(&mut self, event: &Event, published_at: Instant) {
        let previous_at = self.last_event_at.replace(published_at);
        match event {
            Event::Snapshot(members) | Event::Gap { members, .. } => {
                // The times of the missed events are lost. The earliest possible time never makes
                // an old change look recent.
                let changed_at = previous_at.unwrap_or(published_at);
                let mut gone = self.candidates.clone();
                for member in members {
                    gone.remove(&member.id());
                    self.update_candidate(member, changed_at);
                }
                for id in gone.into_keys() {
                    self.remove_candidate(id, changed_at);
                }
            }
            Event::Forgotten(id) => self.remove_candidate(*id, published_at),
            event => {
                if let Some(member) = event.member() {
                    self.update_candidate(member, published_at);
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
            self.changed.insert(*id);
        }
    }

    fn update_candidate(&mut self, member: &Member, changed_at: Instant) {
        let id = member.id();
        if member.is_unreachable() || member.is_proven_dead() {
            // No penalty: the fault may be on this node, or the process cannot return. A crash loop
            // shows as recovering.
            self.changed.extend(self.candidates.remove(&id).map(|_| id));
            self.retries.remove(&id);
            return;
        }

        let usable = self.filter.admits(member);
        let Some(endpoint) = usable.then(|| (self.endpoint_of)(member)).flatten() else {
            return self.remove_candidate(id, changed_at);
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
                self.changed.insert(id);
                return;
            }
            self.remove_candidate(id, changed_at);
        }

        let replica = Replica {
            member: member.clone(),
            endpoint,
            suspect: Arc::new(AtomicBool::new(suspect)),
            contacts: self.contacts.clone(),
            failures: self.failures.clone(),
        };
        self.candidates.insert(id, replica);
        self.changed.insert(id);
    }

    fn remove_candidate(&mut self, id: MemberId, changed_at: Instant) {
        self.retries.remove(&id);
        if self.candidates.remove(&id).is_some() {
            self.penalties.add(id, changed_at);
            self.changed.insert(id);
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
        let changed = std::mem::take(&mut self.changed);
        for id in &changed {
            let stays = |it: &Inserted| self.candidates.get(id).is_some_and(|known| it.is(known));
            if !self.inserted.get(id).is_some_and(stays) {
                changes.extend(self.inserted.remove(id).map(|it| Change::Remove(it.name)));
            }
        }
        if self.affects_others(&changed, now) {
            self.select_all(now, changes);
        } else {
            changed.into_iter().for_each(|id| self.select_one(id, now, changes));
        }
        self.recheck_at
    }

    /// Whether members that have not changed may have to be inserted or removed.
    fn affects_others(&self, changed: &BTreeSet<MemberId>, now: Instant) -> bool {
        let mut zones =
            changed.iter().filter_map(|id| Some((id, self.candidates.get(id)?.member.zone())));
        let may_switch_zones = match &self.filter.zones {
            Zones::Prefer { zone, at_least } if self.is_in_preferred_zone => {
                self.inserted.len() < *at_least
                    || zones.any(|(id, it)| it != zone && self.inserted.contains_key(id))
            }
            Zones::Prefer { zone, .. } => zones.any(|(_, it)| it == zone),
            Zones::Any | Zones::Only(_) => false,
        };
        may_switch_zones || self.inserted.is_empty() || self.recheck_at.is_some_and(|at| at <= now)
    }

    fn select_one(&mut self, id: MemberId, now: Instant, changes: &mut VecDeque<MemberChange<E>>) {
        let Some(candidate) = self.candidates.get(&id) else { return };
        let is_in_other_zone = self.is_in_preferred_zone
            && matches!(&self.filter.zones, Zones::Prefer { zone, .. } if zone != candidate.member.zone());
        if is_in_other_zone || self.inserted.contains_key(&id) {
            return;
        }
        match retry_at(&self.retries, id, now).or_else(|| self.penalties.suppressed_until(id, now))
        {
            Some(until) => self.recheck_at = self.recheck_at.into_iter().chain([until]).min(),
            None => _ = self.inserted.insert(id, Inserted::new(candidate, changes)),
        }
    }

    fn select_all(&mut self, now: Instant, changes: &mut VecDeque<MemberChange<E>>) {
        let candidates = &self.candidates;
        let retry_at = |id: &MemberId| retry_at(&self.retries, *id, now);
        let mut admitted = Vec::new();
        let mut next = None::<Instant>;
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
        let preferred = self.filter.zones.preferred(zones);
        self.is_in_preferred_zone = preferred.is_some();
        self.recheck_at = next;
        if let Some(zone) = preferred {
            admitted.retain(|(_, candidate)| candidate.member.zone() == zone);
        }

        for (id, candidate) in &admitted {
            self.inserted.entry(*id).or_insert_with(|| Inserted::new(candidate, changes));
        }
        self.inserted.retain(|id, inserted| {
            let needed = admitted.binary_search_by_key(id, |(id, _)| *id).is_ok();
            if !needed {
                changes.push_back(Change::Remove(inserted.name.clone()));
            }
            needed
        });
    }
}

impl Inserted {
    /// Gives a candidate to the balancer.
    fn new<E: Clone>(candidate: &Replica<E>, changes: &mut VecDeque<MemberChange<E>>) -> Inserted {
        let name = candidate.member.name().clone();
        changes.push_back(Change::Insert(name.clone(), candidate.clone()));
        Inserted { name, suspect: Arc::clone(&candidate.suspect) }
    }

    fn is<E>(&self, candidate: &Replica<E>) -> bool {
        Arc::ptr_eq(&self.suspect, &candidate.suspect)
    }
}

/// Until when a member is held back because its service has failed.
fn retry_at(retries: &BTreeMap<MemberId, Retry>, id: MemberId, now: Instant) -> Option<Instant> {
    retries.get(&id).map(|it| it.at).filter(|at| *at > now)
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
