//! `headcount diff`: how the views of two members differ.
//!
//! With `--json`, a difference has the two versions in `one_version` and `other_version`. `newer`
//! is `one`, `other` or `both`.

use std::collections::BTreeMap;

use headcount::internal::text::shell_word;
use headcount::view::MemberView;
use headcount::view::{MemberVersion, RemoteDocument};
use headcount_state::VectorOrder;
use serde::Serialize;

use crate::assessment::versions;
use crate::assessment::{LinkFault, State};
use crate::client::source::SourceArgs;
use crate::commands::versions::describe;
use crate::failure::Failure;
use crate::output;
use crate::show::format::{age, plural};
use crate::show::state::attributes;
use crate::show::terminal::Terminal;

/// News that is older than this should have reached all members.
const SPREAD_S: f64 = 30.0;

/// At most this many differences are described.
const LINES_MAX: usize = 20;

/// The flags of `headcount diff`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Name of a member
    one: String,

    /// Name of another member
    other: String,

    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

/// A member that two others see differently.
#[derive(Debug, Serialize)]
struct Difference<'a> {
    name: &'a str,
    /// What the first one sees. Null if it does not know the member.
    one: Option<&'a MemberView>,
    other: Option<&'a MemberView>,
    one_version: Option<&'a MemberVersion>,
    other_version: Option<&'a MemberVersion>,
    /// Null if the versions do not tell.
    newer: Option<Newer>,
}

/// The view that has news for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Newer {
    One,
    Other,
    Both,
}

impl Newer {
    /// Compares the version vectors over the members in `names`.
    fn of(one: &RemoteDocument, other: &RemoteDocument, names: &[&str]) -> Option<Newer> {
        match versions::compare(&one.versions, &other.versions, names)? {
            VectorOrder::After => Some(Newer::One),
            VectorOrder::Before => Some(Newer::Other),
            VectorOrder::Concurrent => Some(Newer::Both),
            VectorOrder::Equal => None,
        }
    }

    fn describe(self, here: &str, there: &str) -> String {
        match self {
            Newer::One => format!("{there} is behind {here}"),
            Newer::Other => format!("{here} is behind {there}"),
            Newer::Both => "each has news for the other".to_owned(),
        }
    }
}

/// Prints how the views of two members differ.
///
/// # Errors
/// The source or one of the two members does not answer, or their views differ.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let Args { source, one, other, json } = args;
    let source = source.open().await?;
    let view = source.view().await?;
    let (one, other) =
        tokio::try_join!(source.view_of(&view, &one), source.view_of(&view, &other))?;
    let found = differences(&one, &other);
    if json {
        output::json(&found)?;
    } else {
        let link = LinkFault::between(&one, &other, &view);
        output::line(&text(&one, &other, link.as_ref(), &source.flags(), &Terminal::now()))?;
    }
    let well = found.is_empty() && one.joined && other.joined;
    if well { Ok(()) } else { Err(Failure::Reported) }
}

/// How the views of two members differ, and why.
fn text(
    one: &RemoteDocument,
    other: &RemoteDocument,
    link: Option<&LinkFault>,
    flags: &str,
    terminal: &Terminal,
) -> String {
    let found = differences(one, other);
    // No news crosses a partition, so neither side is merely behind.
    let is_partition = matches!(link, Some(LinkFault::Partition { .. }));
    let order = order(&found, one, other).filter(|_| !is_partition);
    let (here, there) = (&one.node, &other.node);

    let mut lines = Vec::new();
    for view in [one, other].into_iter().filter(|view| !view.joined) {
        lines.push(format!("NOT JOINED  {} is not part of its cluster", view.node));
    }
    let summary = match found.len() {
        0 => format!("{here} and {there} see the same members"),
        count => format!("{here} and {there} differ in {}", plural(count as u64, "member")),
    };
    lines.push(terminal.wrap(&summary, 2));
    lines.extend(link.map(|link| terminal.wrap(&link.to_string(), 2)));
    lines.extend(order.map(|order| terminal.wrap(&order, 2)));

    for difference in found.iter().take(LINES_MAX) {
        let why = difference.reason(here, there, flags).filter(|_| !is_partition);
        let why = why.map(|why| format!("; {why}")).unwrap_or_default();
        lines.push(terminal.wrap(&format!("  {}{why}", difference.describe(here, there)), 4));
        for (node, version) in [(here, difference.one_version), (there, difference.other_version)] {
            lines.extend(
                version.map(|version| {
                    terminal.wrap(&format!("    at {node}: {}", describe(version)), 6)
                }),
            );
        }
    }
    if let more @ 1.. = found.len().saturating_sub(LINES_MAX) {
        lines.push(terminal.wrap(&format!("  and {more} more: add --json"), 4));
    }
    lines.join("\n")
}

/// How the version vectors relate. `None` without a difference.
fn order(found: &[Difference<'_>], one: &RemoteDocument, other: &RemoteDocument) -> Option<String> {
    if found.is_empty() {
        return None;
    }
    let names: Vec<&str> = found.iter().map(|it| it.name).collect();
    let is_explained = found.iter().all(|it| it.newer.is_some());
    Some(match Newer::of(one, other, &names).filter(|_| is_explained) {
        Some(newer) => newer.describe(&one.node, &other.node),
        None => "the order is unknown".to_owned(),
    })
}

/// The members that two views show differently. Members that neither believes alive do not count:
/// their records expire at different times.
fn differences<'a>(here: &'a RemoteDocument, there: &'a RemoteDocument) -> Vec<Difference<'a>> {
    let (one, other) = (&here.members, &there.members);
    let mut members: BTreeMap<&str, (Option<&MemberView>, Option<&MemberView>)> = BTreeMap::new();
    one.iter().for_each(|member| members.entry(&member.name).or_default().0 = Some(member));
    other.iter().for_each(|member| members.entry(&member.name).or_default().1 = Some(member));
    let pairs = members.into_iter().filter(|(_, (one, other))| {
        let mut known = [one, other].into_iter().flatten();
        known.any(|member| State::of(member).is_live()) && !same(*one, *other)
    });
    let difference = |(name, (one, other)): (&'a str, _)| {
        let (one_version, other_version) = (here.versions.get(name), there.versions.get(name));
        Difference {
            name,
            one,
            other,
            one_version,
            other_version,
            newer: Newer::of(here, there, &[name]),
        }
    };
    pairs.map(difference).collect()
}

fn same(one: Option<&MemberView>, other: Option<&MemberView>) -> bool {
    let (Some(one), Some(other)) = (one, other) else {
        return false;
    };
    claim(one) == claim(other) && attributes(one) == attributes(other)
}

fn claim(member: &MemberView) -> (&str, u64, u32) {
    (&member.status, member.generation, member.incarnation)
}

impl Difference<'_> {
    fn describe(&self, here: &str, there: &str) -> String {
        let name = self.name;
        let (Some(one), Some(other)) = (self.one, self.other) else {
            let (known, by, not_by) = match (self.one, self.other) {
                (Some(one), _) => (Some(one), here, there),
                (None, other) => (other, there, here),
            };
            let what = known.map(state).unwrap_or_default();
            return format!("{name}: {what} at {by}, unknown at {not_by}");
        };
        let (mut shown, mut seen) = (state(one), state(other));
        if shown == seen {
            let pairs = attributes(one).into_iter().zip(attributes(other));
            let (one, other): (Vec<_>, Vec<_>) = pairs.filter(|(one, other)| one != other).unzip();
            if !one.is_empty() {
                (shown, seen) = (one.join(", "), other.join(", "));
            }
        }
        format!("{name}: {shown} at {here}, {seen} at {there}")
    }

    /// Why the views differ. `None` if one of them lacks the member.
    fn reason(&self, here: &str, there: &str, flags: &str) -> Option<String> {
        let (one, other) = self.one.zip(self.other)?;
        Some(match self.newer {
            // The age of a status says nothing about a change of attributes.
            Some(newer) if newer == Newer::Both || claim(one) == claim(other) => {
                newer.describe(here, there)
            }
            None if claim(one) == claim(other) => "either may be newer".to_owned(),
            newer => why((one, here), (other, there), newer, flags),
        })
    }
}

fn state(member: &MemberView) -> String {
    format!("{} for {}", State::of(member).word(), age(member.since_s))
}

/// Which of the two is behind, and by what.
fn why(
    one: (&MemberView, &str),
    other: (&MemberView, &str),
    known: Option<Newer>,
    flags: &str,
) -> String {
    let life = |(member, _): &(&MemberView, &str)| (member.generation, member.incarnation);
    let is_first = |guess: bool| known.map_or(guess, |newer| newer == Newer::One);
    let (newer, older) =
        if is_first(life(&one) >= life(&other)) { (one, other) } else { (other, one) };
    if newer.0.generation > older.0.generation {
        return format!("{} knows its latest start, and {} an earlier one", newer.1, older.1);
    }
    if newer.0.incarnation > older.0.incarnation {
        return format!("{} knows its latest answer, and {} does not yet", newer.1, older.1);
    }
    let (latest, by) = if is_first(one.0.since_s <= other.0.since_s) { one } else { other };
    let ago = age(latest.since_s);
    let end_of_flags = if one.1.starts_with('-') || other.1.starts_with('-') { " --" } else { "" };
    match latest.since_s < SPREAD_S {
        true => format!("{by} learned the latest {ago} ago, and the news is on its way"),
        false => format!(
            "{by} has known the latest for {ago}: `headcount rtt{flags}{end_of_flags} {} {}` tells whether the two have a link",
            shell_word(one.1),
            shell_word(other.1)
        ),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::show::summary::tests::{accused, member};

    fn remote(node: &str, members: Vec<MemberView>) -> RemoteDocument {
        let view_id = "00000000000000ff".to_owned();
        RemoteDocument {
            versions: Default::default(),
            node: node.to_owned(),
            joined: true,
            view_id,
            members,
            contacts: Vec::new(),
        }
    }

    fn shown(one: Vec<MemberView>, other: Vec<MemberView>) -> String {
        text(&remote("n1", one), &remote("n2", other), None, "", &Terminal::PLAIN)
    }

    #[test]
    fn equal_views_differ_in_nothing() {
        let members = vec![member("n1", "alive"), member("n2", "alive")];
        // Records of dead members expire at different times.
        let with_dead =
            [members.clone(), vec![accused("n3", "failed"), member("n4", "left")]].concat();
        assert_eq!(shown(members, with_dead), "n1 and n2 see the same members");
    }

    #[test]
    fn a_difference_names_both_sides_and_its_reason() {
        let failed = MemberView { since_s: 3.0, ..accused("n3", "failed") };
        let text = shown(vec![failed], vec![member("n3", "alive")]);
        let expected = "n1 and n2 differ in 1 member\n\
                        the order is unknown\n  \
                        n3: down for 3 s at n1, up for 12 min at n2; n1 \
                        learned the latest 3 s ago, and the news is on its way";
        assert_eq!(text, expected);
        let restarted = MemberView { generation: 8, since_s: 3.0, ..member("n3", "alive") };
        let text = shown(vec![member("n3", "alive")], vec![restarted]);
        assert!(text.ends_with("n2 knows its latest start, and n1 an earlier one"), "{text}");
        let text = shown(vec![member("n3", "alive")], Vec::new());
        assert!(text.ends_with("n3: up for 12 min at n1, unknown at n2"), "{text}");
    }

    #[test]
    fn many_differences_are_counted() {
        let many = (0..1_000).map(|number| member(&format!("m{number:04}"), "alive")).collect();
        let text = shown(many, Vec::new());
        assert!(text.starts_with("n1 and n2 differ in 1000 members\n"), "{text}");
        assert!(text.ends_with("\n  and 980 more: add --json"), "{text}");
    }

    #[test]
    fn a_changed_attribute_is_a_difference() {
        let draining =
            MemberView { serving: "draining".to_owned(), incarnation: 1, ..member("n3", "alive") };
        let text = shown(vec![member("n3", "alive")], vec![draining]);
        assert!(
            text.contains("n3: serving at n1, draining at n2; n2 knows its latest answer"),
            "{text}"
        );
    }

    /// Each record is a name, a status, an incarnation and a counter of attribute changes.
    fn versioned(node: &str, records: &[(&str, &str, u32, u32)]) -> RemoteDocument {
        let mut all = remote(node, Vec::new());
        for &(name, status, incarnation, counter) in records {
            all.members.push(MemberView {
                incarnation,
                zone: counter.to_string(),
                ..member(name, status)
            });
            let version = json!({
                "generation": 7, "instance": "1", "incarnation": incarnation, "status": status,
                "attributes": {"generation": 7, "instance": "1", "counter": counter, "digest": 0},
            });
            all.versions.insert(name.to_owned(), serde_json::from_value(version).unwrap());
        }
        all
    }

    #[test]
    fn the_version_vectors_tell_which_view_is_behind() {
        let one = versioned("n1", &[("a", "alive", 1, 1), ("gone", "failed", 0, 0)]);
        for (other, order) in [
            (vec![("a", "alive", 1, 2)], "n1 is behind n2"),
            (vec![("a", "failed", 1, 1)], "n1 is behind n2"),
            (vec![("a", "failed", 1, 0)], "each has news for the other"),
            (vec![("a", "left", 0, 1)], "n1 is behind n2"),
            (vec![("a", "suspect", 0, 1), ("gone", "left", 0, 0)], "n2 is behind n1"),
            (vec![("a", "suspect", 1, 0)], "each has news for the other"),
            (vec![("b", "alive", 0, 0)], "each has news for the other"),
        ] {
            let text = text(&one, &versioned("n2", &other), None, "", &Terminal::PLAIN);
            assert_eq!(text.lines().nth(1), Some(order), "{text}");
            assert!(
                text.contains("\n    at n1: generation 7, incarnation 1, alive, attributes 1"),
                "{text}"
            );
        }
    }
}
