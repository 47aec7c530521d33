//! The protocol with which a member asks before it takes keys. It has no I/O and no clock.
//!
//! Rendezvous hashing orders each pair of members on each key, so two members can settle their keys
//! between them. An *entry* is a value or a running job. D is the detection time.
//!
//! 1. A node starts a *round* when it begins to serve, starts a map or runner, returns from a doubt or a
//!    lost quorum, or is overridden. It asks every selected peer, and every member that a reply names.
//!    Asking only the previous owner would miss a value that two newcomers pass between them. Outside a
//!    round, it asks only the peers that have stopped serving.
//! 2. A peer replies once it lists the asker as live, at the asker's version. The reply names the members
//!    that may have entries, and counts once the asker lists them all.
//! 3. Until all replies have counted, the node takes no key. After a doubt, it also hides its values. A
//!    reply is not a release, or two members that swap keys would wait for each other.
//! 4. A peer *releases* the asker once it has no entry on which the asker outranks it, whoever owns that
//!    key now, and the asker has its writes to shared maps. A peer that does not serve must have no entry.
//!    The transfer of those writes gets at most D.
//! 5. The owner pulls values in pages. It keeps a page only if it still owns all its keys, and says so in
//!    its next question. The giver hides the page meanwhile.
//! 6. A value that has arrived is usable at once. A key without one waits for the releases of the round,
//!    and for each draining peer that outranks the node on it.
//! 7. Hidden values resume when all replies have counted, unless a selected peer has ended, failed or
//!    stayed silent before it replied.
//! 8. Each message says when its sender last held keys without the receiver: after a verdict, alone, or
//!    before it knew that process. If that is not before the receiver first held keys, the receiver is
//!    *overridden*, and all its values are outdated.
//! 9. Entries are outdated once their live owner has not asked, or has had no reply, for 2 D. An asker goes
//!    on without a live peer only after 3 D, so the giver has given up first.
//! 10. A leave, a proven crash or an unknown service replaces a release. So does a verdict, but not within
//!     D of the node's own return, because its verdicts are then those of a minority. With a required
//!     quorum, a verdict counts only after D, when the leases of both sides have ended.
//!
//! A peer of release 0.3.0 counts as released at once, so beside one, [`losses`](super::losses) decides.

mod answers;
mod peer;
mod permit;
mod questions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Instance, MemberId, Name, Serving, Time};
use headcount_swim::{Member, Members};

use self::peer::{Peer, Version};
use self::permit::Terms;
pub(super) use self::permit::{Permit, Step};
pub(super) use self::questions::Outcome;
use super::Assignment;
use crate::base::clock::START;
use crate::published::drops::DropReason;

/// What the node sees at one moment.
pub(super) struct Sight<'a> {
    pub(super) now: Time,
    pub(super) members: &'a Members,
    pub(super) select: &'a dyn Fn(&Member) -> bool,
    /// Changes with each [term](super::term). `None` without one.
    pub(super) term: Option<u64>,
    pub(super) goes_on_alone: bool,
    pub(super) detection_time: Duration,
    /// What the rules for release 0.3.0 leave of this node's keys, if they take any.
    pub(super) kept: Option<Assignment>,
}

/// The rounds of one map or job runner.
pub(super) struct Rounds {
    requires_quorum: bool,
    now: Time,
    detection_time: Duration,
    members: Option<Members>,
    /// This node's last record as a live member.
    own: Option<Arc<Member>>,
    is_selected: bool,
    peers: BTreeMap<MemberId, Peer>,
    /// Whether a record in the assignment may have changed.
    needs_assignment: bool,

    term: Option<u64>,
    goes_on_alone: bool,
    /// From when verdicts count in this term.
    trusts_verdicts_at: Time,
    has_had_term: bool,
    has_lacked_term: bool,
    hides_values: bool,

    round: u64,
    round_began: Time,
    has_heard_all: bool,
    first_held_at: Option<Time>,
    /// Unset while there has been no entry, because no peer's value can then have missed a write.
    held_at: Option<Time>,
    has_had_entry: bool,
    last_number: u64,
    has_sought_successor: bool,
    has_grace_ended: bool,

    permit: Arc<Permit>,
    due: Option<Time>,
    pub(super) steps: Vec<Step>,
    /// The live peers that this node has stopped waiting for.
    pub(super) skipped: Vec<Name>,
}

impl Rounds {
    pub(super) fn new(own: MemberId, requires_quorum: bool) -> Rounds {
        Rounds {
            requires_quorum,
            now: Time::ZERO,
            detection_time: Duration::ZERO,
            members: None,
            own: None,
            is_selected: false,
            peers: BTreeMap::new(),
            needs_assignment: false,
            term: None,
            goes_on_alone: false,
            trusts_verdicts_at: Time::ZERO,
            has_had_term: false,
            has_lacked_term: false,
            hides_values: false,
            round: 0,
            round_began: Time::ZERO,
            has_heard_all: false,
            first_held_at: None,
            held_at: None,
            has_had_entry: false,
            last_number: 0,
            has_sought_successor: false,
            has_grace_ended: false,
            permit: Arc::new(Permit {
                own,
                number: 0,
                assignment: Assignment::default(),
                terms: Terms::default(),
            }),
            due: None,
            steps: Vec::new(),
            skipped: Vec::new(),
        }
    }

    pub(super) fn permit(&self) -> &Arc<Permit> {
        &self.permit
    }

    /// When time alone changes the permit or the values next.
    pub(super) fn due(&self) -> Option<Time> {
        self.due
    }

    /// Notes the time, if the term is as before. Returns false if [`Rounds::follow`] is needed instead.
    pub(super) fn touch(&mut self, now: Time, members: &Members) -> bool {
        let is_current = self.due.is_none_or(|due| now < due)
            && self.members.as_ref().is_some_and(|known| known.shares_list_with(members));
        if is_current {
            self.now = now;
            self.note_holding();
        }
        is_current
    }

    pub(super) fn follow(&mut self, sight: Sight<'_>) {
        (self.now, self.detection_time) = (sight.now, sight.detection_time);
        self.goes_on_alone = sight.goes_on_alone;
        let has_lapsed = self.term.take_if(|term| Some(*term) != sight.term).is_some();
        if has_lapsed {
            self.hides_values = true;
            self.begin_round();
        }
        // Before the list, which may give those keys back to this node.
        self.give_up_on_owners();

        let is_old = |peer: &Peer| peer.is_selected && peer.is_old() && !peer.has_ended();
        let was_beside_old = self.peers.values().any(is_old);
        if self.follow_members(sight.members, sight.select) || was_beside_old {
            let kept = if has_lapsed { Some(Assignment::default()) } else { sight.kept };
            self.steps.extend(kept.map(Step::Kept));
        }

        if self.term.is_none() && sight.term.is_some() {
            // A node that has just started has not been in a minority, and must serve at once in a deploy.
            let was_in_minority = self.requires_quorum
                && self.has_lacked_term
                && self.now > START + self.detection_time;
            let is_back = std::mem::replace(&mut self.has_had_term, true) || was_in_minority;
            self.trusts_verdicts_at =
                if is_back { self.now + self.detection_time } else { self.now };
            self.term = sight.term;
            self.begin_round();
        }
        self.has_lacked_term |= sight.term.is_none();
        self.advance();
    }

    fn serves(&self) -> bool {
        self.is_selected && self.own.as_ref().is_some_and(|own| own.serving() == Serving::Serving)
    }

    fn version(&self) -> Version {
        self.own.as_deref().map_or_default(Version::of)
    }

    fn instance(&self) -> Option<Instance> {
        self.own.as_ref().map(|own| own.life().instance)
    }

    fn begin_round(&mut self) {
        self.round += 1;
        (self.round_began, self.has_heard_all) = (self.now, false);
        for peer in self.peers.values_mut() {
            // A question from before an outage may wait for a dead connection.
            (peer.asking.open, peer.asking.next_at, peer.asking.pause) = Default::default();
            // The peer's wait for a question may begin only now.
            peer.asking.silent_since = None;
        }
    }

    /// Returns whether a selected member of release 0.3.0 is new or has changed.
    fn follow_members(&mut self, members: &Members, select: &dyn Fn(&Member) -> bool) -> bool {
        let (known, served) = (self.members.replace(members.clone()), self.serves());
        let changed = match &known {
            Some(known) => members.changed_since(known),
            None => members.iter_shared().map(|member| member.name()).collect(),
        };
        let mut has_old = false;
        for id in changed.into_iter().map(Name::id) {
            let member = members.shared(id);
            self.needs_assignment = true;
            if id == self.permit.own {
                if let Some(own) = member.filter(|own| own.is_live()) {
                    (self.is_selected, self.own) = (select(own), Some(Arc::clone(own)));
                }
                continue;
            }
            let instance = member.map(|member| member.life().instance);
            if self.peers.get(&id).is_some_and(|peer| Some(peer.member.life().instance) != instance)
                && let Some(peer) = self.peers.remove(&id)
                && !peer.is_out()
            {
                self.lose_peer(peer.is_selected, peer.asking.is_unheard);
            }
            if let Some(member) = member {
                let is_selected = select(member);
                let is_news = self.follow_peer(member, is_selected);
                has_old |= is_news && is_selected && !member.asks_for_keys();
            }
        }
        if !served && self.serves() {
            self.begin_round();
        }
        has_old
    }

    /// Returns false if the member had ended already.
    fn follow_peer(&mut self, member: &Arc<Member>, is_selected: bool) -> bool {
        let (now, held_at) = (self.now, self.held_at);
        let is_new = !self.peers.contains_key(&member.id());
        let peer =
            self.peers.entry(member.id()).or_insert_with(|| Peer::new(Arc::clone(member), held_at));
        let had_ended = !is_new && peer.has_ended();
        let is_later = Version::of(member) > peer.version();
        let is_back = member.is_live() && !peer.member.is_live();
        let served = peer.serves();
        (peer.member, peer.is_selected) = (Arc::clone(member), is_selected);
        if served && !peer.serves() {
            peer.drained_at = now;
        }
        if is_later || is_back {
            peer.asking.next_at = now;
        }
        if is_later && !member.is_live() && !peer.has_ended() && peer.is_out() {
            // It has returned and failed again unseen.
            Rounds::readmit(peer, held_at);
        }
        if member.is_live() {
            peer.failed_at = None;
        } else {
            // A verdict can be old when it arrives, as after a partition. The lease then begins anew.
            peer.failed_at.get_or_insert(if is_new && !self.has_had_term {
                member.since()
            } else {
                now
            });
        }
        if peer.serves() {
            peer.claim = peer.claim.max(Some(peer.version()));
        } else {
            peer.has_gone_on = false;
        }
        !had_ended || !peer.has_ended()
    }

    fn readmit(peer: &mut Peer, held_at: Option<Time>) {
        peer.overrides.own = peer.overridden_at(held_at);
        (peer.out_since, peer.failed_at, peer.asking.round) = (None, None, 0);
        peer.has_gone_on = peer.serves();
    }

    /// A peer can no longer say whether it has held this node's keys.
    fn lose_peer(&mut self, is_selected: bool, is_unheard: bool) {
        if self.hides_values
            && is_selected
            && (is_unheard || !self.has_heard_all && self.term.is_none())
        {
            self.steps.push(Step::Outdated(DropReason::PeerEnded));
        }
    }

    fn give_up_on_owners(&mut self) {
        let limit = self.detection_time * 2;
        for (id, peer) in &mut self.peers {
            // An owner that has failed gets its verdict instead.
            let has_failed = self.term.is_some() && !peer.member.is_live();
            if let Some(at) = peer.asked_at.as_mut().filter(|_| has_failed) {
                *at = self.now;
            }
            if peer.asked_at.take_if(|at| *at + limit <= self.now).is_some() {
                self.steps.push(Step::NotFetched(*id, Arc::clone(&self.permit)));
            }
        }
    }

    /// Draws the consequences of the last input.
    pub(super) fn advance(&mut self) {
        self.give_up_on_owners();
        let mut due = self.stop_waiting();
        if self.term.is_some()
            && !self.has_heard_all
            && !self.peers.values().any(|it| it.asking.is_unheard)
        {
            self.has_heard_all = true;
            self.peers.values_mut().for_each(|peer| peer.asking.next_at = self.now);
            if std::mem::take(&mut self.hides_values) {
                self.steps.push(Step::Assigned(self.permit.assignment.clone()));
            }
        }
        self.note_holding();
        self.issue_permit();

        let asked_at = self.peers.values().filter_map(|peer| peer.asked_at).min();
        due.extend(asked_at.map(|at| at + self.detection_time * 2));
        self.due = due.into_iter().filter(|at| *at > self.now).min();
    }

    /// Call it before the first entry is made.
    pub(super) fn expect_entries(&mut self) {
        self.has_had_entry = true;
    }

    fn note_holding(&mut self) {
        if self.has_heard_all && self.serves() {
            self.first_held_at.get_or_insert(self.now);
            self.held_at = self.has_had_entry.then_some(self.now);
        }
    }

    /// Lets an end, a verdict or a long silence replace a reply. Returns when each remaining wait ends.
    fn stop_waiting(&mut self) -> Vec<Time> {
        let (now, serves, is_sure) = (self.now, self.serves(), self.term.is_some());
        let lease = if self.requires_quorum { self.detection_time } else { Duration::ZERO };
        let patience = self.detection_time * 3;
        let (mut due, mut lost) = (Vec::new(), Vec::new());
        for peer in self.peers.values_mut() {
            if peer.is_out() && peer.member.is_live() && !self.goes_on_alone {
                Rounds::readmit(peer, self.held_at);
                self.needs_assignment = true;
            }
            if peer.is_out() {
                continue;
            }
            if !self.has_heard_all && (peer.is_selected || peer.may_have_entries()) {
                peer.enlist(self.round);
            }
            if peer.asking.is_unheard
                && let Some(named) = &mut peer.asking.named
            {
                named.retain(|holder| !questions::lists(self.members.as_ref(), holder));
                // A peer in doubt can name a failed member for as long as its doubt lasts.
                peer.asking.is_unheard = !named.is_empty() && now < self.round_began + patience;
                due.push(self.round_began + patience);
            }

            let is_awaited = peer.is_awaited(serves) || peer.asking.needs_confirmation;
            let is_timed = is_awaited && is_sure && peer.member.is_live();
            peer.asking.silent_since = is_timed.then(|| peer.asking.silent_since.unwrap_or(now));
            let silence_end = peer.asking.silent_since.map(|since| since + patience);
            let verdict_at = peer
                .failed_at
                .filter(|_| is_sure)
                .map(|at| (at + lease).max(self.trusts_verdicts_at));
            let overdue_at = peer.asking.silent_since.map(|since| since + self.detection_time);
            due.extend([overdue_at, silence_end, verdict_at].into_iter().flatten());

            if peer.has_ended() || self.goes_on_alone || verdict_at.is_some_and(|at| at <= now) {
                (peer.out_since, self.needs_assignment) = (Some(now), true);
            } else if silence_end.is_some_and(|at| at <= now) {
                self.skipped.push(peer.member.name().clone());
            } else {
                continue;
            }
            lost.push((peer.is_selected, peer.asking.is_unheard));
            // The keys of a later drain get the whole wait.
            let drain_wait_end = peer.drained_at + patience;
            let (is_draining, empty) = (peer.is_draining() && now < drain_wait_end, peer.empty);
            peer.stop_waiting();
            if is_draining {
                (peer.empty, peer.asking.silent_since) = (empty, Some(peer.drained_at));
                due.push(drain_wait_end);
            }
        }
        lost.into_iter()
            .for_each(|(is_selected, is_unheard)| self.lose_peer(is_selected, is_unheard));
        due
    }

    fn issue_permit(&mut self) {
        let (own, serves) = (self.permit.own, self.serves());
        let steps = self.steps.len();
        let assignment = std::mem::take(&mut self.needs_assignment).then(|| self.reassign());
        let ids = |is_in: fn(&Peer) -> bool| {
            Vec::from_iter(self.peers.iter().filter(|(_, peer)| is_in(peer)).map(|(id, _)| *id))
        };
        let terms = Terms {
            serves,
            is_sure: self.term.is_some(),
            goes_on_alone: self.goes_on_alone,
            uses_values: self.term.is_some() && !self.hides_values,
            is_released: self.has_heard_all
                && !self.peers.values().any(|it| it.asking.owes_release),
            draining: ids(Peer::is_draining),
            impatient: ids(|peer| peer.takes_keys() && (peer.is_old() || peer.has_gone_on)),
            has_grace_ended: self.has_grace_ended && !serves,
        };
        let assignment = assignment.flatten();
        if assignment.is_some() || terms != self.permit.terms {
            let assignment = assignment.unwrap_or_else(|| self.permit.assignment.clone());
            let number = self.permit.number
                + u64::from(self.steps.len() > steps || terms != self.permit.terms);
            self.permit = Arc::new(Permit { own, number, assignment, terms });
        }
    }

    /// `None` if no record in the assignment has changed.
    fn reassign(&mut self) -> Option<Assignment> {
        let (serves, old) = (self.serves(), &self.permit.assignment);
        let peers = self.peers.values().filter(|peer| peer.takes_keys()).map(|peer| &peer.member);
        let members = peers.chain(self.own.iter().filter(|_| serves));
        let new = Assignment::sorted(members.map(|it| (it.id(), Arc::clone(it))).collect());
        let equals = |is_same: fn(&Arc<Member>, &Arc<Member>) -> bool| {
            old.members.len() == new.members.len()
                && old.members.iter().zip(new.members.iter()).all(|((_, a), (_, b))| is_same(a, b))
        };
        if equals(|a, b| a.life().instance == b.life().instance) {
            return (!equals(Arc::ptr_eq)).then_some(new);
        }

        let has_drained = self.permit.serves() && !serves;
        self.has_grace_ended &= !serves;
        for peer in self.peers.values_mut() {
            let known = old.get(peer.member.name()).map(|it| it.life().instance);
            let is_new = known != Some(peer.member.life().instance);
            if !peer.takes_keys() || serves && peer.asks_for_drain && !is_new {
                (peer.asked_at, peer.asks_for_drain) = (None, false);
            } else if has_drained || is_new {
                peer.asks_for_drain = !is_new && peer.asked_at.is_none();
                let has_reason = self.first_held_at.is_some() && !peer.is_old();
                peer.asked_at = peer.asked_at.or(has_reason.then_some(self.now));
            }
            peer.has_gone_on &= !has_drained;
        }
        self.steps.push(Step::Assigned(new.clone()));
        Some(new)
    }

    /// The node is about to leave, and its jobs have had their time.
    pub(super) fn end_grace(&mut self) {
        self.has_grace_ended = true;
    }

    /// For a leave: whether waiting can move no further value. `is_empty`: whether all have moved.
    pub(super) fn has_handed_over(&mut self, is_empty: bool) -> bool {
        let has_successor = !self.permit.assignment.members.is_empty();
        let is_stranded = !has_successor && self.has_heard_all;
        self.has_sought_successor &= !has_successor;
        // The record of a successor may be on its way.
        if is_stranded && !is_empty && !std::mem::replace(&mut self.has_sought_successor, true) {
            self.begin_round();
            return !self
                .peers
                .values()
                .any(|peer| peer.is_selected && !peer.is_out() && !peer.is_old());
        }
        let has_confirmed = !self.peers.values().any(|peer| peer.asking.needs_confirmation);
        self.term.is_none() || (is_empty || is_stranded) && has_confirmed
    }
}
