//! A history in a form that can be saved, piece by piece. Names and ids are text, because many JSON
//! parsers keep only 53 bits of a number.

use std::collections::VecDeque;

use headcount_state::{Instance, Name};
use serde::{Deserialize, Serialize};

use crate::event::{Happened, What};
use crate::member::MemberHistory;
use crate::tally::{Outage, Presence, Tally, Totals};
use crate::watch::{Gap, Watch};
use crate::{History, HistoryLimits};

/// The serializable form of a history, without the per-member data, which is in [`SavedMember`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedHistory {
    since_ms: Option<u64>,
    latest_ms: u64,
    /// Unix milliseconds from which gaps are listed, and milliseconds watched before.
    base: Option<(u64, u64)>,
    /// For each gap: from, to (null while it lasts), milliseconds watched before.
    gaps: Vec<(u64, Option<u64>, u64)>,
    gaps_seen: u64,
    dropped: Totals,
    members_dropped: u64,
    events_refused: u64,
}

/// The serializable form of one member's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedMember {
    name: String,
    presence: String,
    at_ms: u64,
    watched_ms: u64,
    first_ms: Option<u64>,
    instance: Option<String>,
    /// Since when, milliseconds of it observed, whether its beginning was observed.
    outage: Option<(u64, u64, bool)>,
    returned_ms: Option<u64>,
    suspected: bool,
    totals: Totals,
    /// For each event: Unix milliseconds, kind, instance, milliseconds watched by then, whether it
    /// lies in a gap.
    events: Vec<(u64, String, Option<String>, u64, bool)>,
}

/// The error returned when saved history data is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {field}: {value:?}")]
pub struct Unusable {
    field: &'static str,
    value: String,
}

impl Unusable {
    fn new(field: &'static str, value: impl ToString) -> Unusable {
        Unusable { field, value: value.to_string() }
    }
}

impl History {
    /// Exports the history for storage, without the per-member data. Export that with
    /// [`History::save_members`].
    pub fn save(&self) -> SavedHistory {
        SavedHistory {
            since_ms: self.since_ms,
            latest_ms: self.latest_ms,
            base: self.watch.base,
            gaps: self.watch.gaps.iter().map(|g| (g.from_ms, g.to_ms, g.watched_ms)).collect(),
            gaps_seen: self.watch.gaps_seen,
            dropped: self.dropped,
            members_dropped: self.members_dropped,
            events_refused: self.events_refused,
        }
    }

    /// Exports each member's history for storage, sorted by member id.
    pub fn save_members(&self) -> impl Iterator<Item = SavedMember> {
        self.members.values().map(SavedMember::of)
    }

    /// Restores a saved history without its members. Add them with [`History::restore`].
    ///
    /// # Errors
    /// If the saved interruptions of observation overlap in time.
    pub fn continued(limits: HistoryLimits, saved: &SavedHistory) -> Result<History, Unusable> {
        let gap = |&(from_ms, to_ms, watched_ms)| Gap { from_ms, to_ms, watched_ms };
        let gaps: VecDeque<Gap> = saved.gaps.iter().map(gap).collect();
        let follows =
            |a: &Gap, b: &Gap| a.to_ms.is_some_and(|to| a.from_ms <= to && to <= b.from_ms);
        let wrong = gaps.iter().zip(gaps.iter().skip(1)).find(|(a, b)| !follows(a, b));
        if let Some((gap, _)) = wrong {
            return Err(Unusable::new("gaps", format!("{gap:?}")));
        }
        Ok(History {
            watch: Watch { base: saved.base, gaps, gaps_seen: saved.gaps_seen },
            since_ms: saved.since_ms,
            latest_ms: saved.latest_ms,
            dropped: saved.dropped,
            members_dropped: saved.members_dropped,
            events_refused: saved.events_refused,
            ..History::new(limits)
        })
    }

    /// Restores a member, replacing its current history.
    ///
    /// # Errors
    /// If a value is invalid or the events are out of order. Nothing has changed then.
    pub fn restore(&mut self, saved: &SavedMember) -> Result<(), Unusable> {
        let member = saved.parse()?;
        let id = member.name().id();
        if !self.members.contains_key(&id) && !self.make_room() {
            self.events_refused += 1;
            return Ok(());
        }
        let last = member.events().next_back().map_or(0, |event| event.at_ms);
        self.latest_ms = self.latest_ms.max(last);
        let after = member.ended_ms();
        let before = self.members.insert(id, member).and_then(|member| member.ended_ms());
        self.update_ended(id, before, after);
        Ok(())
    }
}

impl SavedMember {
    fn of(member: &MemberHistory) -> SavedMember {
        let Tally { totals, presence, at_ms, watched_ms, first_ms, .. } = *member.folded();
        let Tally { instance, outage, returned_ms, suspected, .. } = *member.folded();
        let show = |instance: Option<Instance>| instance.map(|instance| instance.to_string());
        SavedMember {
            name: member.name().to_string(),
            presence: presence.as_str().to_owned(),
            at_ms,
            watched_ms,
            first_ms,
            instance: show(instance),
            outage: outage.map(|outage| (outage.from_ms, outage.seen_ms, outage.witnessed)),
            returned_ms,
            suspected,
            totals,
            events: member
                .events()
                .map(|e| {
                    (e.at_ms, e.what.as_str().to_owned(), show(e.instance), e.watched_ms, e.in_gap)
                })
                .collect(),
        }
    }

    fn parse(&self) -> Result<MemberHistory, Unusable> {
        let name = Name::new(&self.name).map_err(|_| Unusable::new("name", &self.name))?;
        let presence = Presence::from_name(&self.presence)
            .ok_or_else(|| Unusable::new("presence", &self.presence))?;
        let outage =
            self.outage.map(|(from_ms, seen_ms, witnessed)| Outage { from_ms, seen_ms, witnessed });
        let folded = Tally {
            totals: self.totals,
            presence,
            at_ms: self.at_ms,
            watched_ms: self.watched_ms,
            first_ms: self.first_ms,
            instance: instance(self.instance.as_deref())?,
            outage,
            returned_ms: self.returned_ms,
            suspected: self.suspected,
        };

        let mut events = VecDeque::with_capacity(self.events.len());
        let mut last = self.at_ms;
        for (at_ms, what, process, watched_ms, in_gap) in &self.events {
            if *at_ms < last {
                return Err(Unusable::new("events", format!("{at_ms} after {last}")));
            }
            last = *at_ms;
            events.push_back(Happened {
                at_ms: *at_ms,
                what: What::from_name(what).ok_or_else(|| Unusable::new("event", what))?,
                instance: instance(process.as_deref())?,
                watched_ms: *watched_ms,
                in_gap: *in_gap,
            });
        }

        Ok(MemberHistory::restored(name, folded, events))
    }
}

/// Parses an instance, written in hexadecimal digits.
fn instance(text: Option<&str>) -> Result<Option<Instance>, Unusable> {
    let Some(text) = text else { return Ok(None) };
    let parsed = u64::from_str_radix(text, 16).ok().and_then(Instance::from_u64);
    parsed.map(Some).ok_or_else(|| Unusable::new("instance", text))
}
