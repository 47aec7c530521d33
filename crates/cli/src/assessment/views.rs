//! The who-sees-whom table: the views of many nodes, with equal views in one row.
//!
//! Two views are equal if they have the same live members, each with the same status, serving state
//! and tags. A member that has failed, has left or is unknown is simply not live: such records
//! expire at different times, and a node that joins later never gets them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use headcount::Member;
use headcount::view::{CensusView, MemberView, View};
use serde::{Serialize, Serializer};

use crate::assessment::{Convergence, Evidence, partition};
use crate::show::names::natural;

type Tags = BTreeMap<String, String>;

/// A member as one observer lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seen<'a> {
    pub(crate) name: &'a str,
    /// `alive`, `suspect`, `failed` or `left`.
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
#[derive(Debug, Serialize)]
pub(crate) struct Entry {
    name: String,
    pub(crate) status: String,
    pub(crate) serving: Option<String>,
    pub(crate) tags: Tags,
}

impl Entry {
    fn new(seen: Seen<'_>) -> Entry {
        let live = matches!(seen.status, "alive" | "suspect");
        Entry {
            name: seen.name.to_owned(),
            status: seen.status.to_owned(),
            serving: live.then(|| seen.serving.to_owned()),
            tags: if live { seen.tags.clone() } else { Tags::new() },
        }
    }

    fn unknown(name: &str) -> Entry {
        Entry::new(Seen {
            name,
            status: "unknown",
            serving: "",
            tags: &Tags::new(),
            unreachable: false,
        })
    }

    pub(crate) fn is_live(&self) -> bool {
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

/// The views of many nodes. Equal views and equal entries are stored once.
#[derive(Debug, Default)]
pub(crate) struct Views {
    pub(crate) entries: Vec<Entry>,
    /// The numbers of the entries about each member.
    pub(crate) members: BTreeMap<String, Vec<usize>>,
    /// By the numbers of the entries of live members, ascending.
    groups: BTreeMap<Vec<usize>, Group>,
    /// Nodes without a view, each with the reason.
    pub(crate) silent: BTreeMap<String, String>,
    /// The side of the network that each observer is on, if the caller controls the network.
    sides: BTreeMap<String, usize>,
    /// For each member, the observers that list it as alive and cannot reach it.
    pub(crate) unreachable_from: BTreeMap<String, BTreeSet<String>>,
    /// An agent's comparison of view ids. It uses datagrams, so it also counts members that TCP
    /// does not reach.
    census: Option<CensusView>,
    /// Whether the first observer reports a likely partition.
    pub(crate) may_be_one_side: bool,
}

impl Views {
    /// Begins with the view of the node that is inspected, and with the cut links that this node
    /// knows from gossip.
    pub(crate) fn of(view: &View) -> Views {
        let census = view.census.clone();
        let may_be_one_side = partition(view).is_some();
        let mut views = Views { census, may_be_one_side, ..Views::default() };
        views.add(&view.node, view.members.iter().map(Seen::from));
        for member in
            view.members.iter().filter(|it| it.status == "alive" && !it.unreachable_from.is_empty())
        {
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
            if seen.unreachable && seen.status == "alive" {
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
    /// this. Text shows the verdict instead, which also asks whether the view is right.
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
                && Some(rows.len()) > other_views,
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
            self.entry(row, name).is_some_and(|it| self.entries[it].status == "failed")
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
    pub(crate) fn entry(&self, row: &Row<'_>, name: &str) -> Option<usize> {
        let listed =
            |number: &usize| row.live.binary_search(number).is_ok() || row.gone.contains(number);
        let numbers = self.members.get(name)?.iter().copied().filter(listed);
        numbers.max_by_key(|number| self.entries[*number].status == "left")
    }
}

pub(crate) fn sorted<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    let mut names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    names.sort_by_cached_key(|name| natural(name));
    names
}

/// The JSON form of [`Views`]. Its fields are stable.
#[derive(Serialize)]
struct Document<'a> {
    converged: bool,
    verdict: &'static str,
    /// The verdict in words.
    summary: String,
    /// The view of the first group.
    members: Vec<&'a Entry>,
    /// The largest first.
    groups: Vec<GroupDocument<'a>>,
    silent: Vec<SilentDocument<'a>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unreachable_from: &'a BTreeMap<String, BTreeSet<String>>,
}

#[derive(Serialize)]
struct GroupDocument<'a> {
    observers: &'a [&'a str],
    /// Number of members that are alive or suspect.
    live: usize,
    /// The members that this group sees differently from the first group.
    differences: Vec<&'a Entry>,
}

#[derive(Serialize)]
struct SilentDocument<'a> {
    name: &'a str,
    reason: &'a str,
}

impl Serialize for Views {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let rows = self.rows();
        let names = sorted(self.members.keys());
        let unknown: Vec<Entry> = names.iter().map(|name| Entry::unknown(name)).collect();
        let first: Vec<Option<usize>> =
            names.iter().map(|name| self.entry(rows.first()?, name)).collect();
        let groups = rows.iter().map(|row| {
            let differences = unknown.iter().zip(&first).filter_map(|(unknown, first)| {
                let number = self.entry(row, &unknown.name);
                (number != *first).then(|| number.map_or(unknown, |it| &self.entries[it]))
            });
            let differences = differences.collect();
            GroupDocument { observers: &row.observers, live: row.live.len(), differences }
        });
        let silent = sorted(self.silent.keys()).into_iter();
        let evidence = self.evidence();
        let document = Document {
            converged: self.is_converged(),
            verdict: Convergence::of(evidence).name(),
            summary: self.summary(evidence),
            members: first.iter().flatten().map(|number| &self.entries[*number]).collect(),
            groups: groups.collect(),
            unreachable_from: &self.unreachable_from,
            silent: silent
                .map(|name| SilentDocument { name, reason: &self.silent[name] })
                .collect(),
        };
        document.serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::show::terminal::Terminal;

    static NO_TAGS: Tags = Tags::new();

    fn seen<'a>(name: &'a str, status: &'a str) -> Seen<'a> {
        Seen { name, status, serving: "serving", tags: &NO_TAGS, unreachable: false }
    }

    /// The views of n0 and the following nodes. `status` gets the numbers of the observer and the
    /// member.
    fn cluster(nodes: usize, status: impl Fn(usize, usize) -> &'static str) -> Views {
        let names: Vec<String> = (0..nodes).map(|number| format!("n{number}")).collect();
        let mut views = Views::default();
        for (observer, name) in names.iter().enumerate() {
            let members = names.iter().enumerate();
            views.add(name, members.map(|(member, name)| seen(name, status(observer, member))));
        }
        views
    }

    #[test]
    fn a_partition_has_one_row_and_one_column_for_each_side() {
        let views = cluster(30, |a, b| if (a < 10) == (b < 10) { "alive" } else { "failed" });
        let expected = "30 nodes: partitioned into 2 views\n\
                        seen by  n10-n29  n0-n9\n\
                        n10-n29  up       down\n\
                        n0-n9    down     up";
        assert_eq!(views.text(&Terminal::PLAIN), expected);
        assert!(!views.is_converged());
    }

    #[test]
    fn records_of_members_that_are_gone_do_not_make_views_differ() {
        let mut views = Views::default();
        let live = [seen("a", "alive"), seen("b", "alive"), seen("c", "alive")];
        views.add("a", live);
        views.add("b", live.into_iter().chain([seen("d", "left")]));
        views.add("c", live.into_iter().rev().chain([seen("d", "failed")]));
        views.add_silent("d", "not running");
        let expected = "1 view among 3 nodes: converged\n\
                        seen by  a, b, c  d\n\
                        a, b, c  up       left\n\
                        not running: d";
        assert_eq!(views.text(&Terminal::PLAIN), expected);
    }

    #[test]
    fn status_serving_state_and_tags_each_make_views_differ() {
        let tags = Tags::from([("role".to_owned(), "db".to_owned())]);
        let usual = seen("b", "alive");
        for (other, shown) in [
            (seen("b", "suspect"), "suspect"),
            (Seen { serving: "not_serving", ..usual }, "up, not serving"),
            (Seen { tags: &tags, ..usual }, "up, role=db"),
        ] {
            let mut views = Views::default();
            views.add("a", [seen("a", "alive"), usual]);
            views.add("b", [seen("a", "alive"), other]);
            let text = views.text(&Terminal::PLAIN);
            assert!(
                views.distinct() == 2 && text.contains(&format!("\nb        up  {shown}")),
                "{text}"
            );
        }
    }

    #[test]
    fn one_view_has_not_converged_while_a_live_member_is_silent() {
        let mut views = Views::default();
        assert!(!views.is_converged());
        views.add("a", [seen("a", "alive"), seen("b", "alive")]);
        views.add_silent("b", "no answer");
        assert_eq!((views.is_converged(), views.unheard()), (false, vec!["b"]));
        let text = views.text(&Terminal::PLAIN);
        assert!(
            text.starts_with("1 view among 1 node: convergence unknown, no view from b\n"),
            "{text}"
        );
    }

    #[test]
    fn hundreds_of_different_views_are_cut_to_twelve() {
        let views = cluster(200, |a, b| if b == (a + 1) % 200 { "suspect" } else { "alive" });
        let text = views.text(&Terminal::PLAIN);
        assert!(
            text.lines().count() <= 3 * 12 + 2 && text.lines().all(|it| it.len() <= 80),
            "{text}"
        );
        assert!(
            text.contains("\nseen by n1, unlike the first view:\n  suspect: n2\n  up: n1\n"),
            "{text}"
        );
        assert!(text.ends_with("\nand 188 more views of 188 nodes"), "{text}");
    }

    #[test]
    fn only_evidence_makes_a_partition() {
        let summary = |views: &Views| views.summary(views.evidence());
        // A node that is alone on its side accuses nobody.
        let mut alone = cluster(3, |a, b| if a != 2 && b == 2 { "failed" } else { "alive" });
        assert_eq!(summary(&alone), "2 views among 3 nodes: still converging");
        let mut equal = cluster(3, |_, _| "alive");
        for views in [&mut alone, &mut equal] {
            [("n0", 0), ("n1", 0), ("n2", 1)].iter().for_each(|it| views.set_side(it.0, it.1));
        }
        assert_eq!(summary(&alone), "3 nodes: partitioned into 2 views");
        assert_eq!(summary(&equal), "1 view among 3 nodes: still converging, the network was cut");
    }

    #[test]
    fn a_view_that_lists_a_running_node_as_failed_is_not_called_converged() {
        let views = cluster(3, |_, b| if b == 2 { "failed" } else { "alive" });
        let expected = "1 view among 3 nodes: still converging, running but not listed as up: n2";
        assert_eq!(views.summary(views.evidence()), expected);
        assert!(views.is_converged(), "the field in JSON keeps its meaning");
    }

    #[test]
    fn long_names_of_failed_members_come_first_and_in_full() {
        let names = (101..110).map(|host| format!("ip-10-0-12-{host}.eu-west-1.compute.internal"));
        let names: Vec<String> = names.collect();
        let (up, down) = names.split_at(6);
        let members =
            up.iter().map(|it| seen(it, "alive")).chain(down.iter().map(|it| seen(it, "failed")));
        let mut views = Views::default();
        views.add_shared(up.iter().map(String::as_str), members);
        for terminal in [Terminal::PLAIN, Terminal { height: Some(24), ..Terminal::PLAIN }] {
            let text = views.text(&terminal);
            let (wrong, _) = text.split_once("  up: ").expect("the healthy members");
            assert!(down.iter().all(|name| wrong.contains(name)), "{text}");
            assert!(terminal.height.is_none() || text.lines().all(|it| it.len() <= 80), "{text}");
        }
    }

    #[test]
    fn json_has_the_most_common_view_and_the_differences_from_it() {
        let mut views = Views::default();
        views.add("c", [seen("a", "failed"), seen("c", "alive")]);
        views.add_shared(["b", "a"], [seen("a", "alive"), seen("b", "alive")]);
        views.add_silent("d", "no answer");
        let alive =
            |name| json!({"name": name, "status": "alive", "serving": "serving", "tags": {}});
        let gone =
            |name, status| json!({"name": name, "status": status, "serving": null, "tags": {}});
        let differences = [gone("a", "failed"), gone("b", "unknown"), alive("c")];
        let expected = json!({
            "converged": false,
            "verdict": "converging",
            "summary": "2 views among 3 nodes: still converging",
            "members": [alive("a"), alive("b")],
            "groups": [
                {"observers": ["a", "b"], "live": 2, "differences": []},
                {"observers": ["c"], "live": 1, "differences": differences},
            ],
            "silent": [{"name": "d", "reason": "no answer"}],
        });
        assert_eq!(serde_json::to_value(&views).unwrap(), expected);
    }

    #[test]
    fn an_unreachable_member_is_shown_apart_and_keeps_its_status_in_json() {
        let mut views = Views::default();
        views.add("a", [seen("a", "alive"), seen("b", "failed")]);
        views.add("b", [Seen { unreachable: true, ..seen("a", "alive") }, seen("b", "alive")]);
        let text = views.text(&Terminal::PLAIN);
        assert!(text.ends_with("\na        up           down\nb        unreachable  up"), "{text}");
        let document = json!(views);
        assert_eq!(document["unreachable_from"], json!({"a": ["b"]}));
        assert_eq!(document["groups"][1]["live"], 2);
    }
}
