//! What a scenario expects.

use std::time::Duration;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use toml::Value;

use crate::record::EventKind;
use crate::scenario::write::is_default;
use crate::util::{duration, named};

/// What is expected. Unset bounds are not checked. Some checks always run: datagram budget, frame
/// size, no dead member announced, versions never fall.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Expect {
    /// Convergence: no later than this after the last change (start, fault, end of a fault), all
    /// running nodes that can reach each other have the same view, of exactly these nodes, and keep
    /// it.
    ///
    /// The check ignores negligible faults, such as a loss of 1 %. It also ignores temporary
    /// suspicions, except at the end of the run.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub converge_within: Option<Duration>,
    /// Members in rejoin back-off may be missing from views, and their return counts as a change.
    /// Default false: everyone must be back.
    #[serde(skip_serializing_if = "is_default")]
    pub allows_back_off: bool,
    /// No running and reachable member is declared failed. Default true.
    pub no_false_failures: bool,
    /// Every survivor notices every crash within this time.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub detect_within: Option<Duration>,
    /// No crash is declared sooner than this: the detector tolerates pauses of this length.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub detect_after: Option<Duration>,
    /// Highest rate of any node over any ten seconds, in bytes per second, streams included.
    #[serde(skip_serializing_if = "is_default")]
    pub max_bytes_per_node_s: Option<f64>,
    /// Highest mean rate per node over the last ten seconds, in bytes per second.
    #[serde(skip_serializing_if = "is_default")]
    pub max_calm_bytes_per_node_s: Option<f64>,
    /// Traffic per node is back within this time after the last change, at up to 1.2 times its
    /// level before the first fault. Rates are means over five seconds.
    #[serde(with = "duration::option", skip_serializing_if = "is_default")]
    pub idle_within: Option<Duration>,
    /// Events that observers must report.
    #[serde(skip_serializing_if = "is_default")]
    pub events: Vec<EventRule>,
    /// Member statuses at certain moments.
    #[serde(skip_serializing_if = "is_default")]
    pub statuses: Vec<StatusRule>,
    /// Bounds of measurements.
    #[serde(skip_serializing_if = "is_default")]
    pub metrics: Vec<MetricRule>,
    /// No running member is declared failed, even if a fault excuses it. Default false.
    #[serde(skip_serializing_if = "is_default")]
    pub no_running_member_fails: bool,
    /// `at_most` of an event rule also applies to processes that start late or end. Default false.
    #[serde(skip_serializing_if = "is_default")]
    pub count_all_processes: bool,
    /// No node raises an alarm before the first fault. Default false.
    ///
    /// An alarm is a report of isolation, a suspicion, a failure, an unreachable member or a worse
    /// health level, after the cluster has formed. The check is skipped if the network has loss.
    #[serde(skip_serializing_if = "is_default")]
    pub no_alarms: bool,
}

impl Default for Expect {
    fn default() -> Expect {
        Expect {
            converge_within: None,
            allows_back_off: false,
            no_false_failures: true,
            detect_within: None,
            detect_after: None,
            max_bytes_per_node_s: None,
            max_calm_bytes_per_node_s: None,
            idle_within: None,
            events: Vec::new(),
            statuses: Vec::new(),
            metrics: Vec::new(),
            no_running_member_fails: false,
            count_all_processes: false,
            no_alarms: false,
        }
    }
}

impl Expect {
    /// Expects convergence within `limit`, and no false failures.
    pub fn converge_within(limit: Duration) -> Expect {
        Expect { converge_within: Some(limit), ..Expect::default() }
    }
}

/// How often observers must report an event. Observers are the nodes that run from start to end.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct EventRule {
    /// The event.
    #[serde(deserialize_with = "event_kind")]
    pub kind: EventKind,
    /// The subjects: node labels, or `faulted` for all nodes that a fault affected. Each pair of
    /// observer and subject counts separately. Left out: all events of the kind count together, per
    /// observer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub about: Option<Vec<String>>,
    /// Minimum number of reports. Default 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_least: u64,
    /// Maximum number of reports. Default: unlimited.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_most: Option<u64>,
    /// Share of observers (or pairs) that must match. Default 1: all.
    #[serde(default = "all")]
    #[serde(deserialize_with = "crate::util::fraction::deserialize")]
    pub share: f64,
}

fn all() -> f64 {
    1.0
}

fn event_kind<'de, D: Deserializer<'de>>(input: D) -> Result<EventKind, D::Error> {
    let value = Value::deserialize(input)?;
    let name = value.as_str().unwrap_or_default().replace([' ', '-'], "_");
    match why_absent(&name) {
        Some(why) => Err(D::Error::custom(format!("a simulation never emits `{name}`: {why}"))),
        None => named::variant(value).map_err(|error| D::Error::custom(error.message())),
    }
}

/// Why a simulation never emits this event.
fn why_absent(name: &str) -> Option<&'static str> {
    match name {
        "snapshot" | "gap" => Some("it belongs to a program's subscription; remove the rule"),
        "missing" | "removed" => Some(
            "it comes from the node runtime, which is not simulated; use `failed` or `forgotten`",
        ),
        "doubt_changed" => {
            Some("it comes from the node runtime, which is not simulated; use `isolated`")
        }
        "census" => Some("no simulated node asks for a census; use `converge_within`"),
        _ => None,
    }
}

/// How observers must show members at one moment.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct StatusRule {
    /// When, from the start.
    #[serde(with = "duration")]
    pub at: Duration,
    /// The members: node labels, or `faulted` for all nodes that a fault has affected by then.
    pub about: Vec<String>,
    /// The observers, by label. Default: all running nodes that no fault has affected by then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub by: Option<Vec<String>>,
    /// The expected status.
    #[serde(deserialize_with = "crate::util::named::variant")]
    pub shown: Shown,
    /// Share of pairs of observer and member that must match. Default 1: all.
    #[serde(default = "all")]
    #[serde(deserialize_with = "crate::util::fraction::deserialize")]
    pub share: f64,
}

/// A status of a member, as an observer shows it.
///
/// A file may also use the words of the tables, such as `up` and `down`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Shown {
    /// Alive.
    #[serde(alias = "up")]
    Alive,
    /// Suspect.
    Suspect,
    /// Failed.
    #[serde(alias = "down")]
    Failed,
    /// Left.
    Left,
    /// Unknown: forgotten, or never known.
    #[serde(alias = "unknown")]
    Absent,
    /// Alive or suspect.
    Here,
    /// Failed, left or unknown.
    Gone,
    /// Alive and ready for work.
    Serving,
    /// Back after a failure, and not ready for work yet.
    Recovering,
    /// Alive, but unreachable from the observer.
    Unreachable,
    /// Alive, but unreachable from some members.
    #[serde(alias = "partially_reachable")]
    Partial,
}

/// Bounds of one metric of the report.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct MetricRule {
    /// Name of the metric. A run without it fails the check.
    pub name: String,
    /// Minimum. Default: none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_least: Option<f64>,
    /// Maximum. Default: none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_most: Option<f64>,
}

#[cfg(test)]
mod tests {
    use headcount_swim::Event;

    use super::*;

    #[test]
    fn every_event_has_a_kind_or_a_reason_for_its_absence() {
        for name in Event::NAMES {
            assert_eq!(
                event_kind(Value::from(*name)).is_ok(),
                why_absent(name).is_none(),
                "{name}"
            );
        }
    }
}
