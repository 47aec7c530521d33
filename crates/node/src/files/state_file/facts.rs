//! The part of a state file that merges: bans, liftings, parameters, and members that have left or
//! returned.

use std::time::Duration;

use headcount_state::{Claim, MemberId, Name, Status, Time, Update};
use headcount_swim::{Ban, Parameters, StoredFacts};
use headcount_wire::{BanFact, Facts, MAX_BANS};
use serde::{Deserialize, Serialize};

use crate::presence::saved::{parse_version, version_text};
use crate::published::Persistent;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SavedFacts {
    /// The fingerprints of the node's keys.
    keys: Vec<String>,
    /// Whether the node has met a member on another host, since all its keys last changed.
    had_peer: bool,
    epoch: u32,
    ordinary: SavedList,
    doubtful: SavedList,
}

impl SavedFacts {
    /// The facts of a running node. `had_peer`: what the file says of earlier runs.
    pub(super) fn of(state: &Persistent, had_peer: bool) -> SavedFacts {
        let list = |facts| SavedList::of(facts, state.now, state.unix_ms);
        SavedFacts {
            keys: state.key_fingerprints.clone(),
            had_peer: had_peer || state.has_met_peer,
            epoch: state.stored.facts.epoch,
            ordinary: list(&state.stored.facts.ordinary),
            doubtful: list(&state.stored.facts.doubtful),
        }
    }

    /// Whether the file was written in a cluster that has one of these keys.
    pub(super) fn is_of_cluster(&self, key_fingerprints: &[String]) -> bool {
        self.had_peer && self.keys.iter().any(|key| key_fingerprints.contains(key))
    }

    /// The facts with their ages at this Unix time.
    pub(super) fn stored(&self, unix_ms: u64) -> StoredFacts {
        let (ordinary, doubtful) = (self.ordinary.facts(unix_ms), self.doubtful.facts(unix_ms));
        StoredFacts { epoch: self.epoch, ordinary, doubtful }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct SavedList {
    bans: Vec<SavedBanFact>,
    /// The stamp, the epoch and the parameters of the latest `set`.
    set: Option<(u64, u32, SavedParameters)>,
    older_epoch: u32,
    older_bans: Vec<SavedBan>,
    /// With their epoch.
    older_parameters: Option<(u32, SavedParameters)>,
    /// One line for each member, to keep the file small: its id, the Unix time of the event in
    /// milliseconds, and [its version](version_text).
    left: Vec<String>,
    returned: Vec<String>,
}

impl SavedList {
    fn of(facts: &Facts, now: Time, unix_ms: u64) -> SavedList {
        let line = |Update { claim, age, .. }: &Update| {
            // Rounded so that each write has the same result, and an unchanged file is not written
            // again.
            let at_ms = unix_ms.saturating_sub(now.as_millis() - (now - *age).as_millis());
            format!(
                "{} {at_ms} {}",
                claim.id.as_u64(),
                version_text(claim.life(), claim.version.incarnation())
            )
        };
        let lines = |status| {
            facts.members.iter().filter(|it| it.claim.status() == status).map(line).collect()
        };
        let ban = |&BanFact { stamp_ms, epoch, ref ban, keep_until_ms }: &BanFact| SavedBanFact {
            ban: SavedBan::of(ban),
            stamp_ms,
            epoch,
            keep_until_ms,
        };
        SavedList {
            bans: facts.bans.iter().map(ban).collect(),
            set: facts.set.map(|(stamp_ms, set)| (stamp_ms, set.epoch, SavedParameters::of(set))),
            older_epoch: facts.older_epoch,
            older_bans: facts.older_bans.iter().map(SavedBan::of).collect(),
            older_parameters: facts.older_parameters.map(|it| (it.epoch, SavedParameters::of(it))),
            left: lines(Status::Left),
            returned: lines(Status::Alive),
        }
    }

    fn facts(&self, unix_ms: u64) -> Facts {
        let ban = |&SavedBanFact { ref ban, stamp_ms, epoch, keep_until_ms }: &SavedBanFact| {
            Some(BanFact { ban: ban.ban()?, stamp_ms, epoch, keep_until_ms })
        };
        let left = self.left.iter().filter_map(|line| parse_claim(line, Status::Left, unix_ms));
        let returned =
            self.returned.iter().filter_map(|line| parse_claim(line, Status::Alive, unix_ms));
        Facts {
            bans: self.bans.iter().filter_map(ban).collect(),
            set: self.set.map(|(stamp_ms, epoch, set)| (stamp_ms, set.parameters(epoch))),
            older_epoch: self.older_epoch,
            older_bans: self.older_bans.iter().filter_map(SavedBan::ban).take(MAX_BANS).collect(),
            older_parameters: self.older_parameters.map(|(epoch, it)| it.parameters(epoch)),
            members: left.chain(returned).collect(),
        }
    }
}

fn parse_claim(line: &str, status: Status, unix_ms: u64) -> Option<Update> {
    let mut fields = line.splitn(3, ' ');
    let id = MemberId::from_u64(fields.next()?.parse().ok()?)?;
    let age = Duration::from_millis(unix_ms.saturating_sub(fields.next()?.parse().ok()?));
    let version = parse_version(fields.next()?, status)?;
    Some(Update { age, ..Update::claim(Claim { id, version, over: None }) })
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SavedBanFact {
    #[serde(flatten)]
    ban: SavedBan,
    stamp_ms: u64,
    epoch: u32,
    keep_until_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedBan {
    name: String,
    until_ms: u64,
    reason: String,
}

impl SavedBan {
    fn of(ban: &Ban) -> SavedBan {
        SavedBan { name: ban.name.to_string(), until_ms: ban.until_ms, reason: ban.reason.clone() }
    }

    /// `None` if it is invalid, because peers would refuse every frame that has it.
    pub(super) fn ban(&self) -> Option<Ban> {
        let (until_ms, reason) = (self.until_ms, self.reason.clone());
        Some(Ban { name: Name::new(&self.name).ok()?, until_ms, reason }).filter(Ban::is_valid)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedParameters {
    /// The number of the detector in the protocol.
    detector: u32,
    detection_time_ms: u32,
    period_ms: u32,
    /// The id of a member, or 0.
    changed_by: u64,
}

impl SavedParameters {
    fn of(parameters: Parameters) -> SavedParameters {
        let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        SavedParameters {
            detector: parameters.detector,
            detection_time_ms: millis(parameters.detection_time),
            period_ms: millis(parameters.period),
            changed_by: parameters.changed_by.map_or(0, MemberId::as_u64),
        }
    }

    pub(super) fn parameters(self, epoch: u32) -> Parameters {
        Parameters {
            epoch,
            detector: self.detector,
            detection_time: Duration::from_millis(self.detection_time_ms.into()),
            period: Duration::from_millis(self.period_ms.into()),
            changed_by: MemberId::from_u64(self.changed_by),
        }
    }
}

#[cfg(test)]
mod tests {
    use headcount_state::{Instance, Life, Version};

    use super::*;

    #[test]
    fn leaves_and_returns_keep_their_versions_and_age_while_they_are_stored() {
        let life = Life { generation: 2, instance: Instance::from_u64(3).unwrap() };
        let updates = |age_s| {
            [("a", Status::Left), ("b", Status::Alive)].map(|(name, status)| {
                let (id, version) = (MemberId::of(name), Version::new(life, 4, status));
                let update = Update::claim(Claim { id, version, over: None });
                Update { age: Duration::from_secs(age_s), ..update }
            })
        };
        let facts = Facts { members: updates(5).into(), ..Facts::default() };
        let ordinary = SavedList::of(&facts, Time::from_millis(20_000), 100_000);
        assert_eq!(ordinary.facts(102_000).members, updates(7));
    }

    #[test]
    fn a_ban_that_peers_would_refuse_is_not_restored() {
        let ban = |reason: &str| SavedBan { name: "a".into(), until_ms: 1, reason: reason.into() };
        assert!(ban("broken").ban().is_some() && ban("\u{1b}").ban().is_none());
    }

    #[test]
    fn the_facts_of_another_cluster_are_restored_as_doubtful() {
        let mut engine = crate::driver::publisher::tests::engine();
        let ban = serde_json::json!({ "name": "b", "until_ms": 60_000, "reason": "" });
        let ordinary = serde_json::from_value(serde_json::json!({ "older_bans": [ban] })).unwrap();
        let facts = SavedFacts { ordinary, ..SavedFacts::default() }.stored(0);
        let stored = headcount_swim::Stored { facts, is_foreign: true, ..Default::default() };
        engine.restore(Time::ZERO, stored);
        let stored = engine.stored(Time::ZERO).facts;
        assert_eq!([stored.ordinary, stored.doubtful].map(|it| it.older_bans.len()), [0, 1]);
    }
}
