use std::time::Duration;

use headcount_analytics::{
    ClusterReliability, Happened, History, HistoryReport, Presence, Reliability, Totals,
};
use serde::{Deserialize, Serialize};

/// A report on the reliability of all members, based on the membership history recorded by one
/// node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReportView {
    /// Name of the node that produced this report.
    pub node: String,
    /// When the report was made, in Unix milliseconds.
    pub at_ms: u64,
    /// When the reporting node began to record membership events, in Unix milliseconds. Null if
    /// recording has not begun.
    pub since_ms: Option<u64>,
    /// Total time for which the node has observed the cluster, in seconds.
    pub watched_s: f64,
    /// Number of gaps in the recorded history. A gap occurs while the reporting node is stopped or
    /// isolated.
    pub gaps: u64,
    /// Reliability totals for the whole cluster.
    pub cluster: ClusterReport,
    /// The report for each member.
    pub members: Vec<MemberReport>,
}

/// Reliability totals across all members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterReport {
    /// Number of members that the report covers, whatever their status.
    pub members: usize,
    /// Number of members that are up.
    pub up: usize,
    /// Number of members that are down.
    pub down: usize,
    /// Number of members that left.
    pub left: usize,
    /// Number of members that the reporting node knows only from its saved availability history.
    /// The node has not seen these members since it restarted.
    pub unseen: usize,
    /// Number of members in an ongoing outage. After a very long outage, a member is presumed to be
    /// gone permanently and is no longer counted.
    pub outages_now: usize,
    /// Mean of the members' availabilities, 0 to 1.
    pub availability_mean: Option<f64>,
    /// The lowest availability of any member, 0 to 1.
    pub availability_min: Option<f64>,
    /// Name of the member with the lowest availability.
    pub availability_min_member: Option<String>,
    /// Number of members whose records were dropped because the node's history had reached its size
    /// limit.
    pub members_dropped: u64,
    /// Number of membership events that were not recorded because the node's history had reached
    /// its size limit.
    pub events_refused: u64,
    /// Reliability figures: failure counts, uptime, downtime, and estimates such as availability.
    #[serde(flatten, deserialize_with = "figures")]
    pub figures: Figures,
}

/// The reliability of one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberReport {
    /// Name of the member.
    pub name: String,
    /// The member's state: `up`, `down`, `left`, or `unseen` (not seen since the reporting node
    /// started).
    pub presence: String,
    /// When the member was first seen, in Unix milliseconds.
    pub since_ms: u64,
    /// The member's ongoing outage, if any.
    pub outage: Option<OutageView>,
    /// Reliability figures: failure counts, uptime, downtime, and estimates such as availability.
    #[serde(flatten, deserialize_with = "figures")]
    pub figures: Figures,
    /// The member's most recent events. Empty unless the events were added with
    /// `ReportView::with_events`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<EventView>,
}

/// An ongoing outage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OutageView {
    /// When the outage began, in Unix milliseconds.
    pub since_ms: u64,
    /// For how many seconds the reporting node has observed this outage.
    pub seen_s: f64,
    /// Whether the reporting node was observing the cluster when the outage began.
    pub witnessed: bool,
}

/// One event in a member's history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EventView {
    /// When the event happened, in Unix milliseconds.
    pub at_ms: u64,
    /// The kind of event, such as `joined` or `failed`.
    pub event: String,
    /// The instance id: a random id that identifies one run of the member's process, as 16
    /// hexadecimal digits. Null if unknown.
    pub instance: Option<String>,
}

/// Reliability figures: failure counts, uptime, downtime, and estimates such as availability.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Figures {
    /// The total observed time, in seconds: the sum of uptime and downtime.
    pub observed_s: f64,
    /// Observed uptime, in seconds.
    pub up_s: f64,
    /// Observed downtime, in seconds.
    pub down_s: f64,
    /// Number of times that a member was declared failed.
    pub failures: u64,
    /// Number of times that a member returned after a failure.
    pub recoveries: u64,
    /// Number of times that a member restarted as a new process.
    pub restarts: u64,
    /// Number of times that a member was suspected.
    pub suspicions: u64,
    /// Number of times that a member failed again within ten minutes of recovering.
    pub flaps: u64,
    /// Availability from 0 to 1, calculated as uptime / (uptime + downtime). Null if no time was
    /// observed.
    pub availability: Option<f64>,
    /// Mean time between failures, in seconds.
    pub mtbf_s: Option<f64>,
    /// Number of failures used to estimate the mean time between failures (`mtbf_s`).
    pub mtbf_samples: u64,
    /// Confidence in the estimated mean time between failures (`mtbf_s`): `none`, `low`, `medium`
    /// or `high`.
    pub mtbf_confidence: String,
    /// Lower bound of the 95 % confidence interval of the mean time between failures (`mtbf_s`), in
    /// seconds.
    pub mtbf_at_least_s: Option<f64>,
    /// Upper bound of the 95 % confidence interval of the mean time between failures (`mtbf_s`), in
    /// seconds.
    pub mtbf_at_most_s: Option<f64>,
    /// Mean time to recovery, in seconds.
    pub mttr_s: Option<f64>,
    /// Number of outages used to estimate the mean time to recovery (`mttr_s`).
    pub mttr_samples: u64,
    /// Confidence in the estimated mean time to recovery (`mttr_s`): `none`, `low`, `medium` or
    /// `high`.
    pub mttr_confidence: String,
    /// The longest outage, in seconds.
    pub longest_outage_s: Option<f64>,
    /// Failures per day of observation.
    pub failures_per_day: Option<f64>,
    /// Lower bound of the 95 % confidence interval of `failures_per_day`.
    pub failures_per_day_at_least: Option<f64>,
    /// Upper bound of the 95 % confidence interval of `failures_per_day`.
    pub failures_per_day_at_most: Option<f64>,
}

/// With serde_json's feature `arbitrary_precision`, only a `Value` can read the decimals of a
/// flattened field.
fn figures<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Figures, D::Error> {
    serde_json::from_value(serde_json::Value::deserialize(input)?).map_err(serde::de::Error::custom)
}

impl ReportView {
    /// Converts a reliability report into its serializable form. The `node` argument is the name of
    /// the node that produced the report.
    pub fn new(node: &str, report: &HistoryReport) -> ReportView {
        ReportView {
            node: node.to_owned(),
            at_ms: report.at_ms,
            since_ms: report.since_ms,
            watched_s: report.watched.as_secs_f64(),
            gaps: report.gaps,
            cluster: ClusterReport::new(&report.cluster),
            members: report.members.iter().map(MemberReport::new).collect(),
        }
    }

    /// Adds each member's most recent events from `history` to the report.
    pub fn with_events(mut self, history: &History) -> ReportView {
        for member in &mut self.members {
            let id = headcount_state::MemberId::of(&member.name);
            let events = history.member(id).into_iter().flat_map(|member| member.events());
            member.events = events.map(EventView::new).collect();
        }
        self
    }

    /// Narrows the report to the named member. Returns `None` if the report does not contain that
    /// member.
    pub fn of_member(mut self, name: &str) -> Option<ReportView> {
        self.members.retain(|member| member.name == name);
        (!self.members.is_empty()).then_some(self)
    }
}

impl ClusterReport {
    fn new(cluster: &ClusterReliability) -> ClusterReport {
        let least = cluster.availability_min.as_ref();
        ClusterReport {
            members: cluster.members,
            up: cluster.count(Presence::Up),
            down: cluster.count(Presence::Down),
            left: cluster.count(Presence::Left),
            unseen: cluster.count(Presence::Unseen),
            outages_now: cluster.outages_now,
            availability_mean: cluster.availability_mean,
            availability_min: least.map(|(share, _)| *share),
            availability_min_member: least.map(|(_, name)| name.to_string()),
            members_dropped: cluster.members_dropped,
            events_refused: cluster.events_refused,
            figures: Figures::new(&cluster.totals),
        }
    }
}

impl MemberReport {
    fn new(member: &Reliability) -> MemberReport {
        MemberReport {
            name: member.name.to_string(),
            presence: member.presence.as_str().to_owned(),
            since_ms: member.since_ms,
            outage: member.outage.map(|outage| OutageView {
                since_ms: outage.since_ms,
                seen_s: outage.seen.as_secs_f64(),
                witnessed: outage.witnessed,
            }),
            figures: Figures::new(&member.totals),
            events: Vec::new(),
        }
    }
}

impl EventView {
    fn new(event: &Happened) -> EventView {
        EventView {
            at_ms: event.at_ms,
            event: event.what.as_str().to_owned(),
            instance: event.instance.map(|instance| instance.to_string()),
        }
    }
}

impl Figures {
    /// Computes reliability figures, such as availability and mean time between failures, from the
    /// recorded totals of uptime, downtime and failures.
    pub fn new(totals: &Totals) -> Figures {
        let Totals { failures, recoveries, restarts, suspicions, flaps, .. } = *totals;
        let (mtbf, mttr, frequency) = (totals.mtbf(), totals.mttr(), totals.frequency());
        let seconds = |duration: Option<Duration>| duration.map(|duration| duration.as_secs_f64());
        Figures {
            observed_s: totals.observed().as_secs_f64(),
            up_s: totals.up_ms as f64 / 1_000.0,
            down_s: totals.down_ms as f64 / 1_000.0,
            failures,
            recoveries,
            restarts,
            suspicions,
            flaps,
            availability: totals.availability(),
            mtbf_s: seconds(mtbf.mean),
            mtbf_samples: mtbf.samples,
            mtbf_confidence: mtbf.confidence().as_str().to_owned(),
            mtbf_at_least_s: seconds(mtbf.at_least),
            mtbf_at_most_s: seconds(mtbf.at_most),
            mttr_s: seconds(mttr.mean),
            mttr_samples: mttr.samples,
            mttr_confidence: mttr.confidence().as_str().to_owned(),
            longest_outage_s: seconds(mttr.longest),
            failures_per_day: frequency.map(|frequency| frequency.per_day),
            failures_per_day_at_least: frequency.map(|frequency| frequency.interval.0),
            failures_per_day_at_most: frequency.map(|frequency| frequency.interval.1),
        }
    }
}
