use std::time::Duration;

use headcount_state::{MemberId, Name};

use crate::History;
use crate::member::MemberHistory;
use crate::tally::{Presence, Tally, Totals};

/// The reliability of all members at one moment, from a [`History`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct HistoryReport {
    /// The time of the report, in Unix milliseconds.
    pub at_ms: u64,
    /// The start of the observation; `None` if it has not started.
    pub since_ms: Option<u64>,
    /// The total time for which the node has observed the cluster.
    pub watched: Duration,
    /// Number of times the observer was stopped or isolated.
    pub gaps: u64,
    /// The cluster as a whole.
    pub cluster: ClusterReliability,
    /// The reliability of each member, sorted by most failures, then by lowest availability, then
    /// by name.
    pub members: Vec<Reliability>,
}

/// The observed reliability of one member.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Reliability {
    /// The member's id.
    pub id: MemberId,
    /// The member's name.
    pub name: Name,
    /// Whether the member is up, down, unseen or has left.
    pub presence: Presence,
    /// When the member was first seen, in Unix milliseconds.
    pub since_ms: u64,
    /// The member's event counts, uptime and downtime. Methods such as [`Totals::mtbf`] derive
    /// estimates from these totals.
    pub totals: Totals,
    /// The member's ongoing outage. `None` if the member is not down, or is no longer expected to
    /// return.
    pub outage: Option<OutageNow>,
}

/// An outage that has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutageNow {
    /// When the outage began, in Unix milliseconds.
    pub since_ms: u64,
    /// How long the outage has been observed. Only this time counts as downtime.
    pub seen: Duration,
    /// Whether the start of the outage was observed. If not, the outage does not count as a
    /// failure.
    pub witnessed: bool,
}

/// The reliability of all members together.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ClusterReliability {
    /// Number of members with a history.
    pub members: usize,
    /// Number of members in each [`Presence`] state, in the order of [`Presence::ALL`].
    pub by_presence: [usize; 4],
    /// Number of members that are down and still expected to return.
    pub outages_now: usize,
    /// Sums over all members, including those whose history was dropped.
    pub totals: Totals,
    /// Mean availability of the members.
    pub availability_mean: Option<f64>,
    /// Lowest availability, and the member that has it.
    pub availability_min: Option<(f64, Name)>,
    /// Number of members whose history was dropped to make room for others.
    pub members_dropped: u64,
    /// Number of events that were not recorded, because the history was full of live members.
    pub events_refused: u64,
}

impl ClusterReliability {
    /// Number of members with this presence.
    pub fn count(&self, presence: Presence) -> usize {
        self.by_presence[presence as usize]
    }
}

impl History {
    /// Reports the state at `now_ms`, or at the last event if that is later.
    pub fn report(&self, now_ms: u64) -> HistoryReport {
        let now_ms = now_ms.max(self.latest_ms);
        let mut members: Vec<Reliability> = self
            .members
            .iter()
            .filter_map(|(id, member)| self.reliability(*id, member, now_ms))
            .collect();

        let mut cluster = ClusterReliability {
            members: members.len(),
            totals: self.dropped,
            members_dropped: self.members_dropped,
            events_refused: self.events_refused,
            ..ClusterReliability::default()
        };
        let (mut sum, mut count) = (0.0, 0_u32);
        for member in &members {
            cluster.by_presence[member.presence as usize] += 1;
            cluster.outages_now += usize::from(member.outage.is_some());
            cluster.totals.add(&member.totals);
            let Some(availability) = member.totals.availability() else { continue };
            sum += availability;
            count += 1;
            if cluster.availability_min.as_ref().is_none_or(|(least, _)| availability < *least) {
                cluster.availability_min = Some((availability, member.name.clone()));
            }
        }
        cluster.availability_mean = (count > 0).then(|| sum / f64::from(count));

        members.sort_by(|a, b| {
            let availability = |r: &Reliability| r.totals.availability().unwrap_or(1.0);
            let failures = b.totals.failures.cmp(&a.totals.failures);
            let least = || availability(a).total_cmp(&availability(b));
            failures.then_with(least).then_with(|| a.name.cmp(&b.name))
        });
        HistoryReport {
            at_ms: now_ms,
            since_ms: self.since_ms,
            watched: Duration::from_millis(self.watch.watched(now_ms).0),
            gaps: self.watch.gaps_seen,
            cluster,
            members,
        }
    }

    fn reliability(
        &self,
        id: MemberId,
        member: &MemberHistory,
        now_ms: u64,
    ) -> Option<Reliability> {
        let Tally { totals, presence, first_ms, outage, .. } = member.tally(&self.watch, now_ms);
        let outage = outage.filter(|outage| !outage.is_given_up()).map(|outage| OutageNow {
            since_ms: outage.from_ms,
            seen: Duration::from_millis(outage.seen_ms),
            witnessed: outage.witnessed,
        });
        let name = member.name().clone();
        Some(Reliability { id, name, presence, since_ms: first_ms?, totals, outage })
    }
}
