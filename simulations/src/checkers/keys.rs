//! Checks the key-value store: readers see only revisions that the owner wrote, revisions never go
//! back, and all members end with the latest revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_store::{Held, Item, Message, Owner, Store, Update};

use crate::checkers::wording::plural;
use crate::checkers::{ALL_EXCUSED, Finding, Metrics, Text, Violations, text};

/// All members must hold the same keys this long after the last write, and after their views became
/// equal.
const SETTLED: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Keys {
    pub(crate) past: WriteHistory,
    /// By process.
    readers: Vec<Reader>,
    invented: Violations,
    reverted: Violations,
    /// Since when views were equal and nobody wrote.
    calm: Option<Time>,
    /// How the members' keys differ at the end of the run.
    difference: Option<Text>,
    /// The number of members that are compared in the end.
    judged: usize,
    /// For how long members held different keys although all was calm.
    longest_lag: Duration,
    /// How long changes took to reach a member, in milliseconds.
    delays: BTreeMap<u64, u64>,
    revisions: u64,
    /// Changed keys in messages, and the bytes of these messages.
    copies: u64,
    bytes: u64,
}

/// The write time and the hashes of each revision of each item. A revision may have two hashes if
/// the writer's machine was cloned.
#[derive(Debug, Default)]
pub(crate) struct WriteHistory(BTreeMap<(Item, u64), (Time, BTreeSet<u32>)>);

impl WriteHistory {
    /// Records a write.
    pub(crate) fn written(&mut self, now: Time, held: Held) {
        let past = self.0.entry((held.item, held.revision)).or_insert((now, BTreeSet::new()));
        past.1.insert(held.sum);
    }
}

/// What a process has seen.
#[derive(Debug, Default)]
struct Reader {
    last_change: u64,
    seen: BTreeMap<Item, u64>,
    /// Bytes of the messages that it received.
    received: u64,
}

fn reader(readers: &mut Vec<Reader>, process: usize) -> &mut Reader {
    if readers.len() <= process {
        readers.resize_with(process + 1, Reader::default);
    }
    &mut readers[process]
}

impl Keys {
    /// Checks the revisions that a process holds.
    pub(crate) fn observe(&mut self, now: Time, process: usize, store: &Store) {
        let reader = reader(&mut self.readers, process);
        let last_change = std::mem::replace(&mut reader.last_change, store.last_change());
        let changed = store.held_since(last_change).filter(|held| held.revision > 0);

        for held in changed {
            let Held { item, revision, sum } = held;
            let seen = reader.seen.entry(item).or_default();
            let before = std::mem::replace(seen, revision);

            if item == Item::Keys(store.owner()) {
                if before != revision {
                    self.revisions += revision.saturating_sub(before);
                    self.calm = None;
                }
                self.past.written(now, held);
            } else if before != revision {
                let past = self.past.0.get(&(item, revision));
                if !past.is_some_and(|(_, sums)| sums.contains(&sum)) {
                    self.invented.add(|| {
                        text!(
                            "at {now}, process {process} holds ",
                            describe_item(item),
                            " at {revision}, which never was"
                        )
                    });
                }
                if revision < before {
                    self.reverted.add(|| {
                        text!(
                            "at {now}, process {process} holds ",
                            describe_item(item),
                            " at {revision} after {before}"
                        )
                    });
                }
                if before > 0 && revision > before {
                    let new = self.past.0.range((item, before + 1)..=(item, revision));
                    for (_, (written, _)) in new {
                        *self.delays.entry(now.since(*written).as_millis() as u64).or_default() +=
                            1;
                    }
                }
            }
        }
    }

    /// A process has forgotten a member, so it may see earlier revisions when that member returns.
    pub(crate) fn forgotten(&mut self, process: usize, member: MemberId) {
        if let Some(reader) = self.readers.get_mut(process) {
            reader.seen.retain(|item, _| item.id() != member.as_u64());
        }
    }

    /// A node sends a message.
    pub(crate) fn sent(&mut self, message: &Message, bytes: usize) {
        self.bytes += bytes as u64;
        self.copies += message.updates.iter().map(changes).sum::<u64>();
    }

    /// A process receives a message.
    pub(crate) fn received(&mut self, process: usize, bytes: usize) {
        reader(&mut self.readers, process).received += bytes as u64;
    }

    /// Bytes of the messages that each process has received.
    #[cfg(all(test, feature = "lab"))]
    pub(crate) fn received_bytes(&self) -> Vec<u64> {
        self.readers.iter().map(|reader| reader.received).collect()
    }

    /// Whether views are equal, and whether members hold different keys.
    pub(crate) fn sampled(&mut self, now: Time, views_are_equal: bool, differ: bool) {
        self.calm = self.calm.or(Some(now)).filter(|_| views_are_equal);
        if let Some(since) = self.calm.filter(|_| differ) {
            self.longest_lag = self.longest_lag.max(now.since(since));
        }
    }

    /// Records the final comparison of the members' keys.
    pub(crate) fn ends(&mut self, difference: Option<Text>, judged: usize) {
        self.difference = difference;
        self.judged = judged;
    }

    pub(crate) fn finish(&self, end: Time, metrics: &mut Metrics) -> Vec<Finding> {
        let is_settled = self.calm.is_some_and(|calm| end.since(calm) >= SETTLED);
        let difference = self.difference.as_ref().filter(|_| is_settled);

        let mut insert = |name: &str, value: f64| metrics.insert(format!("keys_{name}"), value);
        let count: u64 = self.delays.values().sum();
        for (name, share) in [("p50", 0.5), ("p99", 0.99), ("p999", 0.999)] {
            let mut left = (count as f64 * share) as u64;
            let delay = self.delays.iter().find(|(_, delays)| {
                let found = left < **delays;
                left = left.saturating_sub(**delays);
                found
            });
            insert(&format!("delay_{name}_s"), delay.map_or(0.0, |(ms, _)| *ms as f64 / 1e3));
        }
        insert("longest_lag_s", self.longest_lag.as_secs_f64());
        insert("revisions_written", self.revisions as f64);
        insert("changes_sent", self.copies as f64);
        insert("bytes_sent", self.bytes as f64);

        let in_the_end = match difference {
            Some(difference) => text!("expected equal keys in the end, but ", difference.clone()),
            None => {
                format!("{} held the same keys in the end", plural(self.judged as u64, "member"))
                    .into()
            }
        };
        let is_unused = self.past.0.is_empty();
        let unless_unused = |check: Finding| check.skipped_if(is_unused, "nothing was written");
        vec![
            unless_unused(self.invented.check(
                "keys_are_real",
                "members to hold only what owners had written",
                "members held only what owners had written",
            )),
            unless_unused(self.reverted.check(
                "keys_never_revert",
                "no member to go back to an earlier revision",
                "no member went back to an earlier revision",
            )),
            Finding::new("keys_converged", difference.is_none(), in_the_end)
                .skipped_if(!is_settled, "the run did not end with 5s of equal views and no writes")
                .skipped_if(self.judged == 0, ALL_EXCUSED),
        ]
    }
}

/// A digest in the form of its `Debug` output, in which the report can name the owner.
pub(crate) fn describe_held(&Held { item, revision, sum }: &Held) -> Text {
    text!("Held {{ item: ", describe_item(item), ", revision: {revision}, sum: {sum} }}")
}

fn describe_item(item: Item) -> Text {
    match item {
        Item::Keys(Owner { member, instance }) => {
            text!("Keys(Owner {{ member: ", member, ", instance: {instance:?} }})")
        }
        Item::Entry(_) => text!("{item:?}"),
    }
}

/// Number of changed keys.
fn changes(update: &Update) -> u64 {
    match update {
        Update::Keys(delta) => delta.entries.len() as u64,
        Update::Entry(_) => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::at;

    #[test]
    fn keys_that_differ_after_five_calm_seconds_are_noticed() {
        let mut keys = Keys::default();
        keys.sampled(at(10), true, true);
        keys.ends(Some("planted".into()), 2);
        let [early, late] = [14, 15].map(|end| keys.finish(at(end), &mut Metrics::new()).remove(2));
        assert!(early.skipped && !late.pass);
    }
}
