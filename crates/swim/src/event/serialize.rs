//! Events as documents: `{"event": "failed", "member": {...}}`. Names end in their unit.

use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

use super::Event;

impl Serialize for Event {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("event", self.name())?;
        if let Some(member) = self.member() {
            map.serialize_entry("member", member)?;
        }

        match self {
            Event::Snapshot(members) => {
                map.serialize_entry("members", members)?;
            }
            Event::Gap { missed, members } => {
                map.serialize_entry("missed", missed)?;
                map.serialize_entry("members", members)?;
            }
            Event::CutOff { lost, of } => {
                map.serialize_entry("lost", lost)?;
                map.serialize_entry("of", of)?;
            }
            Event::Healed { returned, missing } => {
                map.serialize_entry("returned", returned)?;
                map.serialize_entry("missing", missing)?;
            }
            Event::HealthChanged { from, health } => {
                map.serialize_entry("from", &from.to_string())?;
                map.serialize_entry("level", &health.level.to_string())?;
                map.serialize_entry("present", &health.present)?;
                map.serialize_entry("missing", &health.missing)?;
            }
            Event::Agreed { heard } => map.serialize_entry("heard", heard)?,
            Event::Diverged { agree, heard } => {
                map.serialize_entry("agree", agree)?;
                map.serialize_entry("heard", heard)?;
            }
            Event::ParametersChanged { detector, detection_time, period, by } => {
                map.serialize_entry("detector", detector.as_str())?;
                map.serialize_entry("detection_time_s", &detection_time.as_secs_f64())?;
                map.serialize_entry("period_s", &period.as_secs_f64())?;
                map.serialize_entry("by", by)?;
            }
            Event::QuorumChanged { verdict, quorum } => {
                map.serialize_entry("verdict", verdict.as_str())?;
                map.serialize_entry("heard", &quorum.heard)?;
                map.serialize_entry("of", &quorum.of)?;
            }
            Event::Census(census) => {
                map.serialize_entry("agree", &census.agree)?;
                map.serialize_entry("differ", &census.differ)?;
                map.serialize_entry("silent", &census.silent)?;
            }
            _ => self.fields_about_one_node(&mut map)?,
        }

        map.end()
    }
}

impl Event {
    fn fields_about_one_node<M: SerializeMap>(&self, map: &mut M) -> Result<(), M::Error> {
        match self {
            Event::ClockDiffers { by, behind } => {
                map.serialize_entry("by_s", &by.as_secs_f64())?;
                map.serialize_entry("behind", behind)?;
            }
            Event::DoubtChanged { doubt } => map.serialize_entry("doubt", doubt)?,
            Event::LargeDatagramsLost { bytes } => map.serialize_entry("bytes", bytes)?,
            Event::NotReached { address } => map.serialize_entry("address", address)?,
            Event::BackingOff { reason, wait } => {
                map.serialize_entry("reason", reason)?;
                map.serialize_entry("wait_s", &wait.as_secs_f64())?;
            }
            Event::Seed { address, result } => {
                map.serialize_entry("address", address)?;
                match result {
                    Ok(members) => map.serialize_entry("members", members)?,
                    Err(error) => map.serialize_entry("error", &error.to_string())?,
                }
            }
            Event::Departed { acknowledged } => {
                map.serialize_entry("acknowledged", acknowledged)?;
            }
            Event::NearlyFull { what, len, bound } => {
                map.serialize_entry("what", what)?;
                map.serialize_entry("len", len)?;
                map.serialize_entry("bound", bound)?;
            }
            Event::NameTaken { from, .. } => map.serialize_entry("from", from)?,
            Event::NameWanted { by, .. } => map.serialize_entry("by", by)?,
            Event::Forgotten(id) => map.serialize_entry("id", id)?,
            Event::Missing(name) | Event::Removed(name) => map.serialize_entry("name", name)?,
            Event::Degrading { warning, .. } => map.serialize_entry("warning", warning)?,
            Event::DatagramsLost { outgoing, .. } => map.serialize_entry("outgoing", outgoing)?,
            Event::StillHeard { from, .. } => map.serialize_entry("from", from)?,
            _ => {}
        }
        Ok(())
    }
}

/// An array of all members.
impl Serialize for crate::member::Members {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self)
    }
}
