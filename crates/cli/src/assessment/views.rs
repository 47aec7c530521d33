//! Compares the views of many nodes. `show/views` has their text and their JSON.
//!
//! Two views are equal if they have the same live members, each with the same status, serving state
//! and tags. A member that has failed, has left or is unknown is simply not live: such records
//! expire at different times, and a node that joins later never gets them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use headcount::view::{CensusView, MemberView, View};
use headcount::{Member, Serving, Status};
use serde::Serialize;

use super::convergence::{Convergence, Evidence};
use super::name_order::{natural, sorted};
use super::state::State;
use super::status::parse_status;

type Tags = BTreeMap<String, String>;

/// A member as one observer lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seen<'a> {
    pub(crate) name: &'a str,
    /// As the observer has sent it, so possibly a status that this release does not know.
    pub(crate) status: &'a str,
    pub(crate) serving: &'a str,
    pub(crate) tags: &'a Tags,
    /// The observer cannot reach the member. This does not make views differ.
    pub(crate) unreachable: bool,
}

impl<'a> From<&'a MemberView> for Seen<'a> {
    fn from(member: &'a MemberView) -> Seen<'a> {
        let MemberView { name, status, serving, tags, .. } = member;
        Seen { name, status, serving, tags, unreachable: member.unreachable }
    }
}

impl<'a> From<&'a Member> for Seen<'a> {
    fn from(member: &'a Member) -> Seen<'a> {
        Seen {
            name: member.name().as_str(),
            status: member.status().as_str(),
            serving: member.serving().as_str(),
            tags: member.tags(),
            unreachable: member.is_unreachable(),
        }
    }
}

/// What an observer says about a member. Only a live member has a serving state and tags.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Entry {
    pub(crate) name: String,
    status: String,
    serving: Option<String>,
    tags: Tags,
}

impl Entry {
    fn new(seen: Seen<'_>) -> Entry {
        let live = parse_status(seen.status).is_some_and(Status::is_live);
        Entry {
            name: seen.name.to_owned(),
            status: seen.status.to_owned(),
            serving: live.then(|| seen.serving.to_owned()),
            tags: if live { seen.tags.clone() } else { Tags::new() },
        }
    }

    pub(crate) fn unknown(name: &str) -> Entry {
        Entry::new(Seen {
            name,
            status: "unknown",
            serving: "",
            tags: &Tags::new(),
            unreachable: false,
        })
    }

    fn status(&self) -> Option<Status> {
        parse_status(&self.status)
    }

    fn is_live(&self) -> bool {
        self.serving.is_some()
    }

    fn matches(&self, seen: Seen<'_>) -> bool {
        let same = |serving: &String| serving == seen.serving && self.tags == *seen.tags;
        self.status == seen.status && self.serving.as_ref().is_none_or(same)
    }
}

/// The observers that hold one view.
#[derive(Debug, Default)]
struct Group {
    observers: Vec<String>,
    /// The entries of the members that some of these observers list as failed or left.
    gone: BTreeSet<usize>,
}

/// A view as a row of the table.
pub(crate) struct Row<'a> {
    pub(crate) observers: Vec<&'a str>,
    /// Numbers of the entries of live members, ascending.
    live: &'a [usize],
    gone: &'a BTreeSet<usize>,
}

impl Row<'_> {
    /// The number of members that are alive or suspect.
    pub(crate) fn live_len(&self) -> usize {
        self.live.len()
    }
}

/// How the observers of one row see a member.
pub(crate) enum Sighting<'a> {
    /// They do not list the member.
    Unknown,
    /// None of them reaches the member.
    Unreachable,
    Listed {
        state: State,
        /// Some of them do not reach the member.
        is_partially_reachable: bool,
        /// The serving state of a live member that does not serve.
        unusual_serving: Option<&'a str>,
        /// The tags about which views differ, each with its value in this view.
        disputed_tags: Vec<(&'a str, Option<&'a String>)>,
    },
}

/// The views of many nodes. Equal views and equal entries are stored once.
#[derive(Debug, Default)]
pub(crate) struct Views {
    entries: Vec<Entry>,
    /// The numbers of the entries about each member.
    members: BTreeMap<String, Vec<usize>>,
    /// By the numbers of the entries of live members, ascending.
    groups: BTreeMap<Vec<usize>, Group>,
    /// Nodes without a view, each with the reason.
    silent: BTreeMap<String, String>,
    /// The side of the network that each observer is on, if the caller controls the network.
    sides: BTreeMap<String, usize>,
    /// For each member, the observers that list it as alive and cannot reach it.
    unreachable_from: BTreeMap<String, BTreeSet<String>>,
    /// An agent's comparison of view ids. It uses datagrams, so it also counts members that TCP
    /// does not reach.
    census: Option<CensusView>,
    /// Whether the first observer reports a likely partition.
    may_be_one_side: bool,
    /// What the summary adds to "converged", if the caller knows of a fault that equal views hide.
    caveat: String,
}

impl Views {
    /// Begins with the view of the node that is inspected, and with the cut links that this node
    /// knows from gossip.
    pub(crate) fn of(view: &View) -> Views {
        let census = view.census.clone();
        let may_be_one_side = view.condition().cut_off;
        let mut views = Views { census, may_be_one_side, ..Views::default() };
        views.add(&view.node, view.members.iter().map(Seen::from));
        let is_cut_off = |member: &&MemberView| {
            parse_status(&member.status) == Some(Status::Alive)
                && !member.unreachable_from.is_empty()
        };
        for member in view.members.iter().filter(is_cut_off) {
            let reporters = member.unreachable_from.iter().cloned();
            views.unreachable_from.entry(member.name.clone()).or_default().extend(reporters);
        }
        views
    }

    /// Adds the view of one node.
    pub(crate) fn add<'a>(&mut self, observer: &str, members: impl IntoIterator<Item = Seen<'a>>) {
        self.add_shared([observer], members);
    }

    /// Adds a view that several nodes are known to hold. `members` is as the first of them lists
    /// it.
    pub(crate) fn add_shared<'a, 'b>(
        &mut self,
        observers: impl IntoIterator<Item = &'b str>,
        members: impl IntoIterator<Item = Seen<'a>>,
    ) {
        let observers: Vec<String> = observers.into_iter().map(str::to_owned).collect();
        let mut numbers = Vec::new();
        for seen in members {
            numbers.push(self.number_of(seen));
            if seen.unreachable && parse_status(seen.status) == Some(Status::Alive) {
                self.unreachable_from
                    .entry(seen.name.to_owned())
                    .or_default()
                    .extend(observers.first().cloned());
            }
        }
        let (mut live, gone): (Vec<usize>, Vec<usize>) =
            numbers.into_iter().partition(|number| self.entries[*number].is_live());
        live.sort_unstable();
        let group = self.groups.entry(live).or_default();
        group.observers.extend(observers);
        group.gone.extend(gone);
    }

    /// Adds a node whose view is not known. `reason` is a few words, such as `no answer`.
    pub(crate) fn add_silent(&mut self, name: &str, reason: &str) {
        self.silent.insert(name.to_owned(), reason.to_owned());
    }

    /// Notes which side of the network an observer is on. Observers on different sides cannot reach
    /// each other.
    pub(crate) fn set_side(&mut self, observer: &str, side: usize) {
        self.sides.insert(observer.to_owned(), side);
    }

    /// Sets the words that follow "converged" in the summary.
    pub(crate) fn set_caveat(&mut self, caveat: String) {
        self.caveat = caveat;
    }

    pub(crate) fn caveat(&self) -> &str {
        &self.caveat
    }

    /// The members that some view lists.
    pub(crate) fn member_names(&self) -> impl Iterator<Item = &String> {
        self.members.keys()
    }

    /// The nodes without a view, each with the reason.
    pub(crate) fn silent(&self) -> &BTreeMap<String, String> {
        &self.silent
    }

    /// For each member, the observers that list it as alive and cannot reach it.
    pub(crate) fn unreachable_from(&self) -> &BTreeMap<String, BTreeSet<String>> {
        &self.unreachable_from
    }

    /// Whether the first observer reports a likely partition.
    pub(crate) fn may_be_one_side(&self) -> bool {
        self.may_be_one_side
    }

    /// The number of different views.
    pub(crate) fn distinct(&self) -> usize {
        self.groups.len()
    }

    /// The members that are live in some view, but whose own view is not known.
    pub(crate) fn unheard(&self) -> Vec<&str> {
        let observers: BTreeSet<&String> = self.observers().collect();
        let is_live = |number: &usize| self.entries[*number].is_live();
        let live = self.members.iter().filter(|(_, numbers)| numbers.iter().any(is_live));
        sorted(live.map(|(name, _)| name).filter(|name| !observers.contains(name)))
    }

    /// The number of members that have a view, or are live in one.
    fn live_len(&self) -> usize {
        self.observers().count() + self.unheard().len()
    }

    /// Whether there is one view, and every member that is live in it holds it. Scripts wait for
    /// this. Text shows [`Convergence`] instead, which also asks whether the view is right.
    pub(crate) fn is_converged(&self) -> bool {
        self.distinct() == 1 && self.unheard().is_empty()
    }

    /// What these views prove, if they are those of all members.
    pub(crate) fn evidence(&self) -> Evidence {
        let rows = self.rows();
        let is_apart_from_later =
            |(number, row)| rows[number + 1..].iter().all(|other| self.are_apart(row, other));
        let is_cut = self.sides.values().min() != self.sides.values().max();
        let other_views = self.census.as_ref().map(|census| census.other_views);
        Evidence {
            views: rows.len().max(other_views.map_or(0, |others| others + 1)),
            // The tables prove no partition if the census has found a view that they lack.
            separated: rows.iter().enumerate().all(is_apart_from_later)
                && other_views.is_none_or(|others| rows.len() > others),
            outdated: is_cut || !self.listed_as_gone().is_empty(),
            silent: !self.unheard().is_empty() && !self.has_census_heard_all(),
        }
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        matches!(Convergence::of(self.evidence()), Convergence::Partitioned(_))
    }

    fn has_census_heard_all(&self) -> bool {
        // A member that fails while the census waits for it is in none of the census's counts.
        self.census
            .as_ref()
            .is_some_and(|it| it.silent == 0 && it.agree + it.differ >= self.live_len())
    }

    /// What these views prove, if only some members were asked.
    pub(crate) fn evidence_of_sample(&self) -> Evidence {
        Evidence { silent: !self.silent.is_empty(), ..self.evidence() }
    }

    /// Whether the network separates the holders of two views, or the holders of each have lost all
    /// holders of the other. An isolated node declares nobody failed, so members that it cannot
    /// reach count as lost too.
    fn are_apart(&self, one: &Row<'_>, other: &Row<'_>) -> bool {
        let sides = |row: &Row<'_>| -> Option<BTreeSet<usize>> {
            row.observers.iter().map(|name| self.sides.get(*name).copied()).collect()
        };
        let has_lost = |row: &Row<'_>, name: &str| {
            let cut = self.unreachable_from.get(name);
            self.entry(row, name).is_some_and(|entry| entry.status() == Some(Status::Failed))
                || cut
                    .is_some_and(|cut| row.observers.iter().all(|observer| cut.contains(*observer)))
        };
        let has_lost_all =
            |row: &Row<'_>, other: &Row<'_>| other.observers.iter().all(|name| has_lost(row, name));
        sides(one).zip(sides(other)).is_some_and(|(one, other)| one.is_disjoint(&other))
            || (has_lost_all(one, other) && has_lost_all(other, one))
    }

    /// The nodes that their own view lists as failed or left.
    pub(crate) fn listed_as_gone(&self) -> Vec<&str> {
        let gone = self.groups.values().flat_map(|group| {
            let names: BTreeSet<&String> =
                group.gone.iter().map(|it| &self.entries[*it].name).collect();
            group.observers.iter().filter(move |observer| names.contains(observer))
        });
        sorted(gone)
    }

    pub(crate) fn observers(&self) -> impl Iterator<Item = &String> {
        self.groups.values().flat_map(|group| &group.observers)
    }

    fn number_of(&mut self, seen: Seen<'_>) -> usize {
        let mut known = self.members.get(seen.name).into_iter().flatten();
        if let Some(number) = known.find(|number| self.entries[**number].matches(seen)) {
            return *number;
        }
        self.members.entry(seen.name.to_owned()).or_default().push(self.entries.len());
        self.entries.push(Entry::new(seen));
        self.entries.len() - 1
    }

    /// The views, the most widely held first.
    pub(crate) fn rows(&self) -> Vec<Row<'_>> {
        let mut rows: Vec<Row<'_>> = (self.groups.iter())
            .map(|(live, group)| Row {
                observers: sorted(&group.observers),
                live,
                gone: &group.gone,
            })
            .collect();
        rows.sort_by_key(|row| {
            (Reverse(row.observers.len()), row.observers.first().copied().map(natural))
        });
        rows
    }

    /// What a row says about a member. `left` is newer than `failed`, if its observers say both.
    pub(crate) fn entry(&self, row: &Row<'_>, name: &str) -> Option<&Entry> {
        let listed =
            |number: &usize| row.live.binary_search(number).is_ok() || row.gone.contains(number);
        let numbers = self.members.get(name)?.iter().copied().filter(listed);
        let entries = numbers.map(|number| &self.entries[number]);
        entries.max_by_key(|entry| entry.status() == Some(Status::Left))
    }

    /// The state of a member in a row, and the reasons for it.
    pub(crate) fn sighting(&self, row: &Row<'_>, name: &str) -> Sighting<'_> {
        let Some(entry) = self.entry(row, name) else {
            return Sighting::Unknown;
        };

        let cut_off = self.unreachable_from.get(name).map_or(0, |reporters| {
            row.observers.iter().filter(|observer| reporters.contains(**observer)).count()
        });
        let is_partially_reachable = cut_off > 0;
        if is_partially_reachable && cut_off == row.observers.len() {
            return Sighting::Unreachable;
        }

        let unusual_serving =
            entry.serving.as_deref().filter(|serving| *serving != Serving::Serving.as_str());
        let disputed_tags = if entry.is_live() { self.disputed_tags(entry) } else { Vec::new() };
        let is_impaired =
            is_partially_reachable || unusual_serving.is_some() || !disputed_tags.is_empty();
        let state = match entry.status() {
            Some(Status::Failed) => State::Down,
            Some(Status::Suspect) => State::Suspect,
            Some(Status::Alive) if is_impaired => State::Impaired,
            Some(Status::Alive) => State::Up,
            _ => State::Left,
        };
        Sighting::Listed { state, is_partially_reachable, unusual_serving, disputed_tags }
    }

    fn disputed_tags<'a>(&'a self, entry: &'a Entry) -> Vec<(&'a str, Option<&'a String>)> {
        let numbers = self.members.get(&entry.name).into_iter().flatten();
        let all = numbers.map(|number| &self.entries[*number]);
        let live: Vec<&Entry> = all.filter(|other| other.is_live()).collect();
        let mut keys = sorted(live.iter().flat_map(|other| other.tags.keys()));
        keys.dedup();

        let mut tags: Vec<_> = keys.into_iter().map(|key| (key, entry.tags.get(key))).collect();
        tags.retain(|(key, own)| live.iter().any(|other| other.tags.get(*key) != *own));
        tags
    }
}
