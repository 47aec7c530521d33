//! Finds out whether a peer may have owned all keys of this node, although the assignment of this
//! node does not show that.

use std::collections::BTreeMap;
use std::task::{Context, Poll};
use std::time::Duration;

use headcount_state::{Instance, MemberId, Serving, Status, Time};
use headcount_swim::{Event, Member};
use tokio::time::Instant;

use crate::presence::doubt::Doubt;
use crate::published::events::Events;
use crate::published::state::Published;

/// Beyond this many absent peers, the one that has been away longest is forgotten.
const ABSENT_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Losses {
    pub(super) requires_quorum: bool,
    /// `None` unless nodes go on alone.
    pub(super) absences: Option<Absences>,
    period: Period,
    /// When this node last learned that it was declared failed, as far as this has seen.
    refuted_at: Option<Time>,
    /// When the peers that stood in for this node have surely stopped.
    stand_ins_end: Option<Time>,
}

/// Equal values show that no doubt and no lost quorum lies between them.
#[derive(Clone, Copy, Default, PartialEq)]
struct Period {
    /// A reader can find the node alone before the driver has counted that start.
    is_alone: bool,
    alone_ends: u64,
    other_doubt: u64,
    /// `None` without a majority, because the count keeps growing then.
    no_majority: Option<u64>,
}

impl Losses {
    /// Whether all keys were lost since the last call.
    pub(super) fn take(&mut self, now: Time, doubt: Option<Doubt>, state: &Published) -> bool {
        let lapses = &state.lapses;
        let period = Period {
            is_alone: matches!(doubt, Some(Doubt::Alone { .. })),
            alone_ends: lapses.alone_ends,
            other_doubt: lapses.other_doubt,
            no_majority: (self.requires_quorum && state.has_majority_at(now))
                .then_some(lapses.no_majority),
        };
        let has_lapsed = std::mem::replace(&mut self.period, period) != period;
        has_lapsed | self.follow_verdicts(now, state)
    }

    /// A quorum does not prevent this loss: a minority regains its quorum before it drops its verdicts.
    /// Without one, the stand-ins have long worked on every key, so the keys are lost again when they
    /// have stopped.
    fn follow_verdicts(&mut self, now: Time, state: &Published) -> bool {
        let refuted_at = state.lapses.refuted_at;
        let is_new = std::mem::replace(&mut self.refuted_at, refuted_at) != refuted_at;
        if is_new && !self.requires_quorum {
            self.stand_ins_end = refuted_at.map(|at| at + state.report.parameters.detection_time);
        }
        is_new | self.stand_ins_end.take_if(|end| *end <= now).is_some()
    }

    /// When time alone causes the next loss.
    pub(super) fn due(&self) -> Option<Time> {
        self.stand_ins_end
    }
}

/// Follows the silent peers, each of which may go on alone and take every key.
pub(super) struct Absences {
    events: Events,
    go_on_alone_after: Duration,
    absent: BTreeMap<MemberId, Absence>,
}

struct Absence {
    instance: Instance,
    noticed_at: Instant,
    /// How long the peer may have been alone by then.
    head_start: Duration,
}

impl Absences {
    pub(super) fn new(events: Events, go_on_alone_after: Duration) -> Absences {
        Absences { events, go_on_alone_after, absent: BTreeMap::new() }
    }

    /// Whether a peer has returned since the last call that was away long enough to go on alone.
    pub(super) fn poll_return(
        &mut self,
        context: &mut Context<'_>,
        select: &dyn Fn(&Member) -> bool,
        detection_time: Duration,
    ) -> bool {
        let mut has_returned = false;
        while let Poll::Ready(Some((event, at))) = self.events.poll_next_stamped(context) {
            let mut follow = |member: &Member, head_start| {
                // An operator may drain a peer while it is cut off.
                let takes_keys = member.serving() == Serving::Serving && select(member);
                if takes_keys || self.absent.contains_key(&member.id()) {
                    has_returned |= self.follow(member, at, head_start);
                }
            };
            match &event {
                Event::Snapshot(members) | Event::Gap { members, .. } => {
                    members.others().for_each(|member| follow(member, Duration::MAX));
                }
                _ => event.member().into_iter().for_each(|it| follow(it, detection_time)),
            }
        }
        has_returned
    }

    /// Returns whether the peer is back after a long absence. `head_start` is how long before `at` a
    /// failed peer may have been alone. A suspicion begins about as soon as the peer's doubt.
    fn follow(&mut self, peer: &Member, at: Instant, head_start: Duration) -> bool {
        let instance = peer.life().instance;
        let head_start = match peer.status() {
            Status::Suspect => Duration::ZERO,
            Status::Failed => head_start,
            status => {
                let absence = self.absent.remove(&peer.id());
                let absence =
                    absence.filter(|it| status == Status::Alive && it.instance == instance);
                let away = absence.map(|it| (at - it.noticed_at).saturating_add(it.head_start));
                return away.is_some_and(|away| away >= self.go_on_alone_after);
            }
        };
        if self.absent.get(&peer.id()).is_none_or(|known| known.instance != instance) {
            self.absent.insert(peer.id(), Absence { instance, noticed_at: at, head_start });
        }
        if self.absent.len() > ABSENT_MAX
            && let Some((&longest, _)) = self.absent.iter().min_by_key(|(_, it)| it.noticed_at)
        {
            self.absent.remove(&longest);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::Cluster;

    #[tokio::test(start_paused = true)]
    async fn an_absence_counts_from_its_first_event() {
        let mut cluster = Cluster::start(3).await;
        let node = cluster.node("n0").clone();
        let alive = node.member("n2").unwrap();
        cluster.freeze("n2").await;
        cluster.until(|| node.member("n2").unwrap().status() == Status::Failed).await;
        let failed = node.member("n2").unwrap();

        let events = Events::new(node.shared().subscribe(), Arc::clone(node.shared()));
        let mut absences = Absences::new(events, Duration::from_secs(30));
        let began = Instant::now();
        let returns = [(0, &failed), (20, &failed), (35, &alive)].map(|(seconds, peer)| {
            absences.follow(peer, began + Duration::from_secs(seconds), Duration::ZERO)
        });
        assert_eq!(returns, [false, false, true]);
    }
}
