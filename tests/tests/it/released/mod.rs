//! Scripts that were written for the previous release work, and the files of every release open.
//! `tests/released/README.md` says what is recorded, and how to record the next release.

mod commands;
mod documents;
mod files;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::path::PathBuf;

/// What others rely on: items, such as flags, by their subject, such as a command. Neither has a
/// colon followed by a blank, and items have no blanks.
#[derive(Clone, Debug, Default)]
struct Surface(BTreeMap<String, BTreeSet<String>>);

impl Surface {
    fn add(&mut self, subject: &str, item: impl Into<String>) {
        self.0.entry(subject.to_owned()).or_default().insert(item.into());
    }

    /// Reads a recorded list from `tests/released`.
    fn read(list: &str) -> Surface {
        let text = fs::read_to_string(folder().join(list)).expect("a list in tests/released");
        let lines = text.lines().filter_map(|line| line.split_once(": "));
        let items = |items: &str| items.split(' ').map(str::to_owned).collect();
        Surface(lines.map(|(subject, list)| (subject.to_owned(), items(list))).collect())
    }

    /// Reads a recorded list. With `HEADCOUNT_RECORD`, first adds this surface to the list.
    fn released(&self, list: &str) -> Surface {
        let mut released = Surface::read(list);
        if std::env::var_os("HEADCOUNT_RECORD").is_some() {
            for (subject, items) in &self.0 {
                items.iter().for_each(|item| released.add(subject, item));
            }
            fs::write(folder().join(list), released.to_string()).expect("written");
        }
        released
    }

    /// What this surface has and `other` lacks, as pairs of subject and item.
    fn without<'a>(&'a self, other: &'a Surface) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = self
            .0
            .iter()
            .flat_map(|(subject, items)| items.iter().map(move |item| (subject, item)));
        let lacks = |subject, item| !other.0.get(subject).is_some_and(|items| items.contains(item));
        all.filter(move |(subject, item)| lacks(*subject, *item))
            .map(|(s, i)| (s.as_str(), i.as_str()))
    }
}

/// One line a subject.
impl fmt::Display for Surface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(subject, items)| {
            let items: Vec<&str> = items.iter().map(String::as_str).collect();
            writeln!(f, "{subject}: {}", items.join(" "))
        })
    }
}

fn assert_none<'a>(problem: &str, found: impl Iterator<Item = (&'a str, &'a str)>) {
    let found: Vec<String> =
        found.map(|(subject, item)| format!("\n  {subject}: {item}")).collect();
    assert!(found.is_empty(), "{problem}:{}", found.concat());
}

/// `tests/released`.
fn folder() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/released"))
}
