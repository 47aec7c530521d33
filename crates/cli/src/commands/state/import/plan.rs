//! Compares the file of an import with the maps: whether it fits, and what `--replace` deletes.

use headcount::internal::{MapName, SharedEntry};

use super::file::{Contents, size};
use crate::api::state::KeyValue;
use crate::client::list::Sink;
use crate::client::source::Source;
use crate::commands::state::progress::Progress;
use crate::failure::Failure;

/// The changes of an import.
pub(super) struct Plan {
    /// In an order in which each write fits.
    pub(super) writes: Vec<SharedEntry>,
    pub(super) deletions: Vec<SharedEntry>,
}

/// Takes the entries that one map has already.
struct Comparison {
    map: MapName,
    replaces: bool,
    plan: Plan,
    /// For each write, the size of the entry that it replaces.
    replaced_bytes: Vec<usize>,
}

impl Sink<KeyValue> for Comparison {
    fn push(&mut self, present: KeyValue) -> Result<(), Failure> {
        let present = present.into_entry(self.map.clone()).map_err(Failure::NoAnswer)?;
        let wanted = (&present.map, &present.key);
        match self.plan.writes.binary_search_by(|entry| (&entry.map, &entry.key).cmp(&wanted)) {
            Ok(index) => self.replaced_bytes[index] = size(&present),
            Err(_) if self.replaces => {
                self.plan.deletions.push(SharedEntry { value: None, ..present });
            }
            Err(_) => {}
        }
        Ok(())
    }
}

impl Plan {
    /// Reads the maps only for `--replace`, or if the file fits only in place of present entries.
    pub(super) async fn new(
        source: &Source,
        Contents { entries, bytes, maps, .. }: Contents,
        room_bytes: usize,
        replaces: bool,
    ) -> Result<Plan, Failure> {
        let mut plan = Plan { writes: entries, deletions: Vec::new() };
        if bytes <= room_bytes && !replaces {
            return Ok(plan);
        }

        let mut replaced_bytes = vec![0; plan.writes.len()];
        let mut progress = Progress::start();
        for map in maps {
            progress.show(|| format!("comparing: the map {}", map.name));
            let prefix = if replaces { Some("") } else { common_prefix(&plan.writes, &map) };
            let Some(prefix) = prefix.map(str::to_owned) else { continue };
            let id = (&map).into();
            let comparison = Comparison { map, replaces, plan, replaced_bytes };
            Comparison { plan, replaced_bytes, .. } =
                source.list(Some(&id), &prefix, true, comparison).await?;
        }

        let sizes = plan.writes.iter().map(size).zip(replaced_bytes.iter().copied());
        let needed = match room_bytes {
            // The maps may be over their limit, so that freed bytes give no room.
            0 => sizes.map(|(new, old)| new.saturating_sub(old)).sum(),
            _ => bytes.saturating_sub(replaced_bytes.iter().sum()),
        };
        if needed > room_bytes {
            let order =
                if replaces { ", because --replace deletes only after its writes" } else { "" };
            return Err(Failure::Input(format!(
                "the entries need {needed} more bytes, and the shared maps have room for {room_bytes}; delete some \
                 entries first{order}"
            )));
        }

        // Entries that free room come first.
        let mut freeing = 0;
        for (index, replaced_bytes) in replaced_bytes.into_iter().enumerate() {
            if size(&plan.writes[index]) < replaced_bytes {
                plan.writes.swap(freeing, index);
                freeing += 1;
            }
        }
        Ok(plan)
    }
}

/// The longest prefix of all keys that the sorted entries have in one map, if they have any.
fn common_prefix<'a>(entries: &'a [SharedEntry], map: &MapName) -> Option<&'a str> {
    let start = entries.partition_point(|entry| entry.map < *map);
    let end = entries.partition_point(|entry| entry.map <= *map);
    let entries = &entries[start..end];
    let (first, last) = (entries.first()?, entries.last()?);
    let length = first.key.bytes().zip(last.key.bytes()).take_while(|(a, b)| a == b).count();
    Some(&first.key[..first.key.floor_char_boundary(length)])
}
