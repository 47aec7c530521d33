//! Runs the command as Serf runs a handler of member events: once for each kind of event, with a
//! line for each member.
//!
//! The command gets `SERF_EVENT` (`member-join`, `member-leave`, `member-failed` or
//! `member-update`), `SERF_SELF_NAME`, `SERF_SELF_ROLE` and `SERF_TAG_*`, and reads Serf's columns.
//! As in Serf, a failed run is logged and not repeated.
//!
//! - A live member that stops matching the filter counts as leaving.
//! - There is no `member-reap`.
//! - `--format serf` cannot be combined with `--status` or `--template`.
//!
//! A member that restarts with other tags or another address causes `member-leave` and
//! `member-join`. `headcount forget` causes no `member-leave` for a failed member. To clean up only
//! after `forget`, run a second `watch` in the JSON format, with `--status down`. That `watch`
//! lists a forgotten member under `removed`.

use std::collections::BTreeMap;

use headcount::view::MemberView;

use super::selection::{FORGOTTEN, Member, Members, Selection};
use crate::runner::log::say;
use crate::runner::{Command, serf};

/// In the order of the runs. Removals come first, because a new member may have the address of a
/// removed one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Failed,
    Leave,
    Join,
    Update,
}

impl Event {
    fn name(self) -> &'static str {
        match self {
            Event::Failed => "member-failed",
            Event::Leave => "member-leave",
            Event::Join => "member-join",
            Event::Update => "member-update",
        }
    }
}

/// As in Serf, a run that fails is logged and not repeated. Many handlers exit with 1 for events
/// that they ignore.
pub(super) async fn run(command: &Command, selection: &Selection, handled: &Members) {
    for (event, members) in events(selection, handled) {
        let lines: String = members.iter().map(|member| line(&member.view)).collect();
        if let Err(problem) = command.run(variables(event, selection), lines).await {
            say(&format!("{}: {problem}", event.name()));
        }
    }
}

/// A member is removed with the address and the tags that the handler has been given.
fn events(selection: &Selection, handled: &Members) -> BTreeMap<Event, Vec<Member>> {
    let difference = selection.difference_from(handled);
    let mut events: BTreeMap<Event, Vec<Member>> = BTreeMap::new();
    let mut add = |event, member: Option<&Member>| {
        events.entry(event).or_default().extend(member.cloned());
    };
    for Member { view, .. } in &difference.removed {
        let has_failed = ["failed", FORGOTTEN].contains(&view.status.as_str());
        add(if has_failed { Event::Failed } else { Event::Leave }, handled.get(&view.name));
    }
    for member in &difference.changed {
        let old = handled.get(&member.view.name);
        // Handlers expect a new address, or a new process's port in a tag, to come with a join.
        let is_new = |Member { view: old, .. }: &Member| {
            old.address.ip() != member.view.address.ip()
                || old.generation != member.view.generation && old.tags != member.view.tags
        };
        if old.is_some_and(is_new) {
            add(Event::Leave, old);
            add(Event::Join, Some(member));
        } else {
            add(Event::Update, Some(member));
        }
    }
    difference.added.iter().for_each(|member| add(Event::Join, Some(member)));
    events
}

fn role(member: &MemberView) -> &str {
    member.tags.get("role").map_or("", String::as_str)
}

fn line(member: &MemberView) -> String {
    let tags: Vec<_> = member.tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let columns = [&member.name, &member.address.ip().to_string(), role(member), &tags.join(",")];
    columns.map(|column| column.replace('\t', "\\t").replace('\n', "\\n")).join("\t") + "\n"
}

fn variables(event: Event, selection: &Selection) -> Vec<(String, String)> {
    let own = selection.find(&selection.view.node).map(|own| own.tags.clone());
    serf::variables(event.name(), &selection.view.node, &own.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::member;
    use crate::watch::selection::tests::select;

    #[test]
    fn removals_come_first_and_a_new_address_is_a_leave_and_a_join() {
        let before = select(["a", "b", "c", "d"].map(|name| member(name, "alive")).to_vec());
        let moved = MemberView { address: "10.0.0.3:1".parse().unwrap(), ..member("c", "alive") };
        let mut tagged = member("d", "alive");
        tagged.tags.insert("note".into(), "x\ty\nz".into());
        let after = select(vec![member("a", "left"), member("b", "failed"), moved, tagged]);
        let runs = events(&after, &before.members).into_iter().map(|(event, members)| {
            (event, members.iter().map(|member| line(&member.view)).collect::<String>())
        });
        let expected = [
            (Event::Failed, "b\t127.0.0.1\tapi\trole=api\n"),
            (Event::Leave, "a\t127.0.0.1\tapi\trole=api\nc\t127.0.0.1\tapi\trole=api\n"),
            (Event::Join, "c\t10.0.0.3\tapi\trole=api\n"),
            (Event::Update, "d\t127.0.0.1\tapi\tnote=x\\ty\\nz,role=api\n"),
        ];
        assert_eq!(runs.collect::<Vec<_>>(), expected.map(|(event, it)| (event, it.to_owned())));
    }

    #[test]
    fn a_new_process_is_a_leave_and_a_join_only_if_its_tags_have_changed() {
        let before = select(vec![member("a", "alive")]);
        let mut restarted = member("a", "alive");
        restarted.generation += 1;
        let kinds =
            |member| Vec::from_iter(events(&select(vec![member]), &before.members).into_keys());
        assert_eq!(kinds(restarted.clone()), [Event::Update]);
        restarted.tags.insert("port".into(), "8002".into());
        assert_eq!(kinds(restarted), [Event::Leave, Event::Join]);
    }
}
