//! Chooses the lost members to contact, so that the cost does not grow with the number of crashes.
//!
//! | group | its members | contacted |
//! |---|---|---|
//! | recent | the latest few silent losses and refused losses | in every other round, if there are many losses |
//! | active | the latest 105 silent losses; as room allows, missing members that refused lately | each at the guaranteed rate |
//! | fading | the next few refused losses | each at the guaranteed rate |
//! | faded | all others | together as often as a few active members |
//!
//! No address fades entirely: a firewall may refuse connections too, and a process without seeds
//! may restart there.
//!
//! A node keeps the addresses of 1,024 lost members for 24 hours, whatever `--missing-ttl` is. The
//! times that `docs/detection.md` guarantees hold for the latest 100 silent addresses, and for the
//! latest four at which the process is known to be gone. They also hold for each missing member in
//! its first ten minutes, while there are fewer than 100 addresses in all. All other addresses
//! share about five pings a minute.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{MemberId, Time};

use super::turns::{CANDIDATES_MAX, PING_ROUNDS, STREAM_ROUNDS, Turns, pings};
use crate::shared::context::Context;

/// For this long, a loss is recent.
pub(super) const RECENT_TIME: Duration = Duration::from_secs(10 * 60);

/// The size of the small groups.
const FEW: usize = 4;

type Lost = (MemberId, SocketAddr);

/// The groups in one round.
pub(super) struct Groups {
    recent: Vec<MemberId>,
    active: Vec<MemberId>,
    fading: Vec<MemberId>,
    faded: usize,
}

impl Groups {
    pub(super) fn of(cx: &Context<'_>) -> Groups {
        let is_recent = |(_, at): &(MemberId, Time)| cx.now.since(*at) < RECENT_TIME;
        let silent = latest_silent(cx);
        let refused = cx.table.refused_losses().take(FEW.max(CANDIDATES_MAX - silent.len()));
        let refused = refused.take_while(is_recent).map(|(id, _)| id);
        let mut recent: Vec<_> = refused.filter(|id| cx.lost.lost_at(*id).is_some()).collect();
        let fading = cx.table.refused_losses().map(|(id, _)| id).filter(|id| !recent.contains(id));
        let fading: Vec<_> = fading.take(FEW).collect();
        let active = [silent, recent.clone()].concat();
        recent.truncate(FEW);
        recent.extend(cx.table.silent_losses().take(FEW).filter(is_recent).map(|(id, _)| id));
        let faded = cx.table.occupancy().roster - active.len() - fading.len();
        Groups { recent, active, fading, faded }
    }
}

/// Whose turn it is in each group.
#[derive(Clone, Debug, Default)]
pub(super) struct LostTurns {
    next_recent: u64,
    /// The latest silent loss that has had its first stream.
    checked: Option<(Time, MemberId)>,
    fading_pings: Turns,
    faded_pings: Turns,
    active_streams: Turns,
    fading_streams: Turns,
    faded_streams: Turns,
}

impl LostTurns {
    /// The members to ping in this round. `next_active` is the cursor of the active group.
    pub(super) fn pings(
        &mut self,
        cx: &mut Context<'_>,
        groups: &Groups,
        next_active: &mut u64,
    ) -> Vec<Lost> {
        let Groups { recent, active, fading, faded } = groups;
        let mut lost = take(cx, active, next_active, pings(active.len()));
        if cx.table.occupancy().roster > 2 * FEW {
            let mut recent = take(cx, recent, &mut self.next_recent, recent.len().div_ceil(2));
            recent.retain(|member| !lost.contains(member));
            lost.extend(recent);
        }
        // A single address gets all turns of its group, so that a restart without seeds is found
        // soon.
        let due = self.fading_pings.due(cx, if fading.is_empty() { 0 } else { FEW }, PING_ROUNDS);
        lost.extend(take(cx, fading, &mut self.fading_pings.cursor, due));
        lost.extend(any_if_due(cx, &mut self.faded_pings, *faded, PING_ROUNDS));
        lost
    }

    /// The addresses to try over streams in this round.
    pub(super) fn streams(&mut self, cx: &mut Context<'_>, groups: &Groups) -> Vec<SocketAddr> {
        let mut lost = Vec::new();
        for (turns, ids) in
            [(&mut self.active_streams, &groups.active), (&mut self.fading_streams, &groups.fading)]
        {
            let due = turns.due(cx, ids.len(), STREAM_ROUNDS);
            lost.extend(take(cx, ids, &mut turns.cursor, due));
        }
        lost.extend(any_if_due(cx, &mut self.faded_streams, groups.faded, STREAM_ROUNDS));
        if !groups.fading.is_empty() {
            lost.extend(self.next_unchecked(cx));
        }
        lost.into_iter().map(|(_, address)| address).collect()
    }

    /// Where members crash, a silent loss is often a crash too. An early stream finds that out, and
    /// saves minutes of pings.
    fn next_unchecked(&mut self, cx: &Context<'_>) -> Option<Lost> {
        let latest = cx.table.silent_losses().take(FEW).map(|(id, at)| (at, id));
        let is_unchecked = |loss: &_| self.checked.is_none_or(|checked| *loss > checked);
        let (at, id) = latest.filter(is_unchecked).min()?;
        self.checked = Some((at, id));
        cx.table.random_lost_member(id.as_u64())
    }

    /// The silent address that is next in turn for a stream.
    pub(super) fn next_silent(&mut self, cx: &Context<'_>) -> Option<SocketAddr> {
        let (_, address) =
            take(cx, &latest_silent(cx), &mut self.active_streams.cursor, 1).pop()?;
        Some(address)
    }
}

fn latest_silent(cx: &Context<'_>) -> Vec<MemberId> {
    cx.table.silent_losses().take(CANDIDATES_MAX).map(|(id, _)| id).collect()
}

/// The next members of a group in id order. So a member keeps its turn when the group changes.
fn take(cx: &Context<'_>, ids: &[MemberId], cursor: &mut u64, count: usize) -> Vec<Lost> {
    let next = |_| {
        *cursor = ids.iter().map(|id| id.as_u64()).min_by_key(|id| id.wrapping_sub(*cursor))?;
        next_in_roster(cx, cursor)
    };
    (0..count).filter_map(next).collect()
}

/// The turns of the faded group go through the whole roster, which saves listing the group.
fn any_if_due(
    cx: &mut Context<'_>,
    turns: &mut Turns,
    faded: usize,
    rounds: usize,
) -> Option<Lost> {
    (turns.due(cx, faded.min(FEW), rounds) > 0).then(|| next_in_roster(cx, &mut turns.cursor))?
}

fn next_in_roster(cx: &Context<'_>, cursor: &mut u64) -> Option<Lost> {
    let (id, address) = cx.table.random_lost_member(*cursor)?;
    *cursor = id.as_u64().wrapping_add(1);
    Some((id, address))
}
