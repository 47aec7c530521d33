//! The who-sees-whom table: the views of many nodes, with equal views in one row.
//!
//! Two views are equal if they have the same live members, each with the same status, serving state and tags. A member
//! that has failed, has left or is unknown is simply not live: such records expire at different times, and a node
//! that joins later never gets them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use headcount::Member;
use headcount::view::MemberView;
use serde::{Serialize, Serializer};
use unicode_width::UnicodeWidthStr;

use crate::show::format::plural;
use crate::show::names::{natural, ranges};
use crate::show::table::{Cell, fit_cells};
use crate::show::terminal::{Colour, Terminal, cut};

/// At most this many views get a row.
const ROWS_MAX: usize = 12;

type Tags = BTreeMap<String, String>;

/// A member as one observer lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seen<'a> {
    pub(crate) name: &'a str,
    /// `alive`, `suspect`, `failed` or `left`.
    pub(crate) status: &'a str,
    pub(crate) serving: &'a str,
    pub(crate) tags: &'a Tags,
}

impl<'a> From<&'a MemberView> for Seen<'a> {
    fn from(member: &'a MemberView) -> Seen<'a> {
        let MemberView { name, status, serving, tags, .. } = member;
        Seen { name, status, serving, tags }
    }
}

impl<'a> From<&'a Member> for Seen<'a> {
    fn from(member: &'a Member) -> Seen<'a> {
        Seen {
            name: member.name().as_str(),
            status: member.status().as_str(),
            serving: member.serving().as_str(),
            tags: member.tags(),
        }
    }
}

/// What an observer says about a member. Only a live member has a serving state and tags.
#[derive(Debug, Serialize)]
struct Entry {
    name: String,
    status: String,
    serving: Option<String>,
    tags: Tags,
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
        Entry::new(Seen { name, status: "unknown", serving: "", tags: &Tags::new() })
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
struct Row<'a> {
    observers: Vec<&'a str>,
    /// Numbers of the entries of live members, ascending.
    live: &'a [usize],
    gone: &'a BTreeSet<usize>,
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
}

impl Views {
    /// Adds the view of one node.
    pub(crate) fn add<'a>(&mut self, observer: &str, members: impl IntoIterator<Item = Seen<'a>>) {
        self.add_shared([observer], members);
    }

    /// Adds a view that several nodes are known to hold.
    pub(crate) fn add_shared<'a, 'b>(
        &mut self,
        observers: impl IntoIterator<Item = &'b str>,
        members: impl IntoIterator<Item = Seen<'a>>,
    ) {
        let numbers: Vec<usize> = members.into_iter().map(|seen| self.number_of(seen)).collect();
        let (mut live, gone): (Vec<usize>, Vec<usize>) =
            numbers.into_iter().partition(|number| self.entries[*number].is_live());
        live.sort_unstable();
        let group = self.groups.entry(live).or_default();
        group.observers.extend(observers.into_iter().map(str::to_owned));
        group.gone.extend(gone);
    }

    /// Adds a node whose view is not known. `reason` is a few words, such as `no answer`.
    pub(crate) fn add_silent(&mut self, name: &str, reason: &str) {
        self.silent.insert(name.to_owned(), reason.to_owned());
    }

    /// The number of different views.
    pub(crate) fn distinct(&self) -> usize {
        self.groups.len()
    }

    /// The members that are live in some view, but whose own view is not known.
    pub(crate) fn unheard(&self) -> Vec<&str> {
        let observers: BTreeSet<&String> =
            self.groups.values().flat_map(|group| &group.observers).collect();
        let is_live = |number: &usize| self.entries[*number].is_live();
        let live = self.members.iter().filter(|(_, numbers)| numbers.iter().any(is_live));
        sorted(live.map(|(name, _)| name).filter(|name| !observers.contains(name)))
    }

    /// Whether there is one view, and every member that is live in it holds it.
    pub(crate) fn is_converged(&self) -> bool {
        self.distinct() == 1 && self.unheard().is_empty()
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
    fn rows(&self) -> Vec<Row<'_>> {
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
    fn entry(&self, row: &Row<'_>, name: &str) -> Option<usize> {
        let listed =
            |number: &usize| row.live.binary_search(number).is_ok() || row.gone.contains(number);
        let numbers = self.members.get(name)?.iter().copied().filter(listed);
        numbers.max_by_key(|number| self.entries[*number].status == "left")
    }

    /// A summary, the table, and the nodes without a view. Fits the width of the terminal.
    pub(crate) fn text(&self, terminal: &Terminal) -> String {
        let rows = self.rows();
        let (shown, hidden) = rows.split_at(rows.len().min(ROWS_MAX));
        let mut lines = vec![self.summary(&rows, terminal)];
        if !shown.is_empty() {
            let table = self.matrix(shown, terminal).unwrap_or_else(|| self.list(shown, terminal));
            lines.push(fit_cells(&table, terminal));
        }
        if !hidden.is_empty() {
            let nodes = hidden.iter().map(|row| row.observers.len() as u64).sum();
            let views = plural(hidden.len() as u64, "more view");
            lines.push(cut(&format!("and {views} of {}", plural(nodes, "node")), terminal.width));
        }
        let mut silent: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        self.silent.iter().for_each(|(name, reason)| silent.entry(reason).or_default().push(name));
        for (reason, names) in silent {
            let names = ranges(names, terminal.width.saturating_sub(reason.width() + 2));
            lines.push(cut(&format!("{reason}: {names}"), terminal.width));
        }
        lines.join("\n")
    }

    fn summary(&self, rows: &[Row<'_>], terminal: &Terminal) -> String {
        let nodes = plural(rows.iter().map(|row| row.observers.len() as u64).sum(), "node");
        let (text, colour) = match self.distinct() {
            0 => ("no node has a view".to_owned(), Colour::Red),
            1 if self.is_converged() => (format!("1 view among {nodes}: converged"), Colour::Green),
            1 => {
                let start = format!("1 view among {nodes}, but none from ");
                let names = ranges(self.unheard(), terminal.width.saturating_sub(start.width()));
                (start + &names, Colour::Yellow)
            }
            views => (format!("{views} views among {nodes}"), Colour::Yellow),
        };
        terminal.paint(&cut(&text, terminal.width), Some(colour))
    }

    /// One column for each set of members about which every row says the same. `None` if that is too wide.
    fn matrix(&self, rows: &[Row<'_>], terminal: &Terminal) -> Option<Vec<Vec<Cell>>> {
        let mut columns: Vec<(Vec<&str>, Vec<Cell>)> = Vec::new();
        for name in sorted(self.members.keys()) {
            let cells: Vec<Cell> = rows.iter().map(|row| self.cell(row, name)).collect();
            match columns.iter().position(|(_, known)| *known == cells) {
                Some(column) => columns[column].0.push(name),
                None if columns.len() > terminal.width / "alive".len() => return None,
                None => columns.push((vec![name], cells)),
            }
        }
        let names_width = terminal.width / (columns.len() + 1).min(5);
        let label = |names: &[&str]| Cell::from(ranges(names.iter().copied(), names_width));
        let mut table = vec![vec![Cell::from("seen by")]];
        table.extend(rows.iter().map(|row| vec![label(&row.observers)]));
        for (names, cells) in columns {
            let column = [label(&names)].into_iter().chain(cells);
            table.iter_mut().zip(column).for_each(|(row, cell)| row.push(cell));
        }
        let whole = fit_cells(&table, &Terminal { width: usize::MAX, ..Terminal::PLAIN });
        whole.lines().all(|line| line.width() <= terminal.width).then_some(table)
    }

    /// The first view in words, and each other view by its differences from the first.
    fn list(&self, rows: &[Row<'_>], terminal: &Terminal) -> Vec<Vec<Cell>> {
        let mut table = vec![vec!["seen by".into(), "members".into()]];
        let mut first: Vec<Cell> = Vec::new();
        for row in rows {
            let cells: Vec<Cell> = self.members.keys().map(|name| self.cell(row, name)).collect();
            let mut by_text: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (number, (name, cell)) in self.members.keys().zip(&cells).enumerate() {
                if first.get(number) != Some(cell) {
                    by_text.entry(&cell.text).or_default().push(name);
                }
            }
            let start = if first.is_empty() { "" } else { "as row 1, but " };
            let width = (terminal.width * 2 / 3).saturating_sub(start.len()) / by_text.len().max(1);
            let part = |(text, names): (&str, Vec<&str>)| {
                format!("{text}: {}", ranges(names, width.saturating_sub(text.width() + 4)))
            };
            let parts: Vec<String> = by_text.into_iter().map(part).collect();
            let observers = ranges(row.observers.iter().copied(), terminal.width / 4);
            table.push(vec![observers.into(), (start.to_owned() + &parts.join("; ")).into()]);
            if first.is_empty() {
                first = cells;
            }
        }
        table
    }

    /// The status, the serving state unless it is the usual one, and the tags about which views differ.
    fn cell(&self, row: &Row<'_>, name: &str) -> Cell {
        let Some(entry) = self.entry(row, name).map(|number| &self.entries[number]) else {
            return Cell { text: "unknown".to_owned(), colour: Some(Colour::Grey) };
        };
        let mut words = vec![entry.status.clone()];
        if let Some(serving) = &entry.serving {
            words.extend((serving != "serving").then(|| serving.replace('_', " ")));
            let all = self.members.get(name).into_iter().flatten().map(|it| &self.entries[*it]);
            let live: Vec<&Entry> = all.filter(|other| other.is_live()).collect();
            let keys: BTreeSet<&String> = live.iter().flat_map(|other| other.tags.keys()).collect();
            for key in keys {
                let own = entry.tags.get(key);
                if live.iter().any(|other| other.tags.get(key) != own) {
                    words.push(own.map_or(format!("no {key}"), |value| format!("{key}={value}")));
                }
            }
        }
        let colour = match entry.status.as_str() {
            "alive" => Colour::Green,
            "suspect" => Colour::Yellow,
            "failed" => Colour::Red,
            _ => Colour::Grey,
        };
        Cell { text: words.join(", "), colour: Some(colour) }
    }
}

fn sorted<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    let mut names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    names.sort_by_cached_key(|name| natural(name));
    names
}

/// The JSON form of [`Views`]. Its fields are stable.
#[derive(Serialize)]
struct Document<'a> {
    converged: bool,
    /// The view of the first group.
    members: Vec<&'a Entry>,
    /// The largest first.
    groups: Vec<GroupDocument<'a>>,
    silent: Vec<SilentDocument<'a>>,
}

#[derive(Serialize)]
struct GroupDocument<'a> {
    observers: &'a [&'a str],
    /// Number of members that are alive or suspect.
    live: usize,
    /// The members that this group sees otherwise than the first.
    differences: Vec<&'a Entry>,
}

#[derive(Serialize)]
struct SilentDocument<'a> {
    name: &'a str,
    reason: &'a str,
}

impl Serialize for Views {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (rows, names) = (self.rows(), sorted(self.members.keys()));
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
        let document = Document {
            converged: self.is_converged(),
            members: first.iter().flatten().map(|number| &self.entries[*number]).collect(),
            groups: groups.collect(),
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

    static NO_TAGS: Tags = Tags::new();

    fn seen<'a>(name: &'a str, status: &'a str) -> Seen<'a> {
        Seen { name, status, serving: "serving", tags: &NO_TAGS }
    }

    /// The views of n0 and the following nodes. `status` gets the numbers of the observer and the member.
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
        let expected = "2 views among 30 nodes\n\
                        seen by  n0-n9   n10-n29\n\
                        n10-n29  failed  alive\n\
                        n0-n9    alive   failed";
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
                        a, b, c  alive    left\n\
                        not running: d";
        assert_eq!(views.text(&Terminal::PLAIN), expected);
    }

    #[test]
    fn status_serving_state_and_tags_each_make_views_differ() {
        let tags = Tags::from([("role".to_owned(), "db".to_owned())]);
        let usual = seen("b", "alive");
        for (other, shown) in [
            (seen("b", "suspect"), "suspect"),
            (Seen { serving: "not_serving", ..usual }, "alive, not serving"),
            (Seen { tags: &tags, ..usual }, "alive, role=db"),
        ] {
            let mut views = Views::default();
            views.add("a", [seen("a", "alive"), usual]);
            views.add("b", [seen("a", "alive"), other]);
            let text = views.text(&Terminal::PLAIN);
            assert!(views.distinct() == 2 && text.ends_with(shown), "{text}");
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
        assert!(text.starts_with("1 view among 1 node, but none from b\n"), "{text}");
    }

    #[test]
    fn hundreds_of_different_views_fit_on_a_screen() {
        let views = cluster(200, |a, b| if b == (a + 1) % 200 { "suspect" } else { "alive" });
        let text = views.text(&Terminal::PLAIN);
        assert!(text.lines().count() <= 16 && text.lines().all(|it| it.width() <= 80), "{text}");
        assert!(text.contains("\nn1       as row 1, but alive: n1; suspect: n2\n"), "{text}");
        assert!(text.ends_with("\nand 188 more views of 188 nodes"), "{text}");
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
            "members": [alive("a"), alive("b")],
            "groups": [
                {"observers": ["a", "b"], "live": 2, "differences": []},
                {"observers": ["c"], "live": 1, "differences": differences},
            ],
            "silent": [{"name": "d", "reason": "no answer"}],
        });
        assert_eq!(serde_json::to_value(&views).unwrap(), expected);
    }
}
