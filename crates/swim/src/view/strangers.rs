//! Processes that this node hears, and that are no members.
//!
//! One has the name of a live member, and waits for it. Another is the process of a member that
//! failed: it waits to rejoin, or nobody reaches it at its advertised address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use headcount_state::{MemberId, Record, Status, Time};
use headcount_wire::Target;

use crate::lifecycle::{LifeCycle, MemberChange, make_room};
use crate::shared::context::Context;

/// At most this many are remembered.
const STRANGERS_MAX: usize = 64;

/// A stranger calls one random node in each exchange interval. It is shown for this many intervals
/// after it called this one: 100 s by default.
const SHOWN_INTERVALS: u32 = 25;

/// A stranger that is heard again within this time is not reported anew.
const REMEMBERED: Duration = Duration::from_secs(10 * 60);

/// A failed member that is back refutes within this many periods. It is reported only if it is
/// heard for longer.
const RETURN_PERIODS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// It has the name of a live member.
    Namesake,
    /// The process of a member that failed.
    Failed,
}

#[derive(Clone, Copy, Debug)]
struct Stranger {
    kind: Kind,
    /// `None` once it has become silent.
    host: Option<IpAddr>,
    /// When it was first heard.
    since: Time,
    /// When it was last heard.
    heard: Time,
    reported: bool,
}

/// The latest such process of each name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Strangers {
    heard: BTreeMap<MemberId, Stranger>,
    changes: u64,
}

impl Strangers {
    /// A process that is no member was heard. True once if it is that of a failed member, and does
    /// not return.
    pub(crate) fn hear_failed(&mut self, cx: &Context<'_>, sender: Target, host: IpAddr) -> bool {
        let Some(Record { claim, .. }) = cx.table.get(sender.id) else { return false };
        if claim.status() != Status::Failed || Target::of(claim.id, claim.life()) != sender {
            return false;
        }
        let stranger = self.hear(cx.now, sender.id, Kind::Failed, host);
        cx.now.since(stranger.since) > cx.config.period * RETURN_PERIODS
            && !std::mem::replace(&mut stranger.reported, true)
    }

    /// A process that is no member was heard. True once if a live member has its name.
    pub(crate) fn hear_namesake(&mut self, cx: &Context<'_>, sender: Target, host: IpAddr) -> bool {
        let owner = cx.table.get(sender.id).filter(|record| record.is_live());
        if owner.is_none_or(|owner| Target::of(sender.id, owner.claim.life()) == sender) {
            return false;
        }
        !std::mem::replace(&mut self.hear(cx.now, sender.id, Kind::Namesake, host).reported, true)
    }

    /// Such a process was heard. Returns its entry.
    fn hear(&mut self, now: Time, name: MemberId, kind: Kind, host: IpAddr) -> &mut Stranger {
        make_room(&mut self.heard, name, STRANGERS_MAX, |stranger| stranger.heard);
        let new = Stranger { kind, host: None, since: now, heard: now, reported: false };
        let stranger = self.heard.entry(name).or_insert(new);
        if stranger.kind != kind {
            *stranger = new;
        }
        self.changes += u64::from(stranger.host != Some(host));
        stranger.host = Some(host);
        stranger.heard = now;
        stranger
    }

    fn host(&self, name: MemberId, kind: Kind) -> Option<IpAddr> {
        let stranger = self.heard.get(&name).filter(|stranger| stranger.kind == kind);
        stranger?.host
    }

    /// The host of another process that has the name of a live member.
    pub(crate) fn namesake(&self, name: MemberId) -> Option<IpAddr> {
        self.host(name, Kind::Namesake)
    }

    /// The host from which a failed member is heard.
    pub(crate) fn failed(&self, name: MemberId) -> Option<IpAddr> {
        self.host(name, Kind::Failed)
    }

    /// Hides the strangers that have become silent, and later forgets them.
    pub(crate) fn expire(&mut self, now: Time, exchange_interval: Duration) {
        let shown_for = (exchange_interval * SHOWN_INTERVALS).min(REMEMBERED);
        self.heard.retain(|_, stranger| {
            let silence = now.since(stranger.heard);
            self.changes += u64::from(stranger.host.take_if(|_| silence > shown_for).is_some());
            silence <= REMEMBERED
        });
    }

    /// The members whose names the strangers have.
    pub(crate) fn ids(&self) -> impl Iterator<Item = MemberId> {
        self.heard.keys().copied()
    }

    /// How often a stranger appeared, moved or became silent.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }
}

impl LifeCycle for Strangers {
    fn member_changed(&mut self, change: &MemberChange) {
        if change.is_new_process() {
            self.heard.remove(&change.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use headcount_state::ChangeKind;

    use super::*;
    use crate::shared::fixture::{address, after, change, id, life, set_status, shared_state};

    #[test]
    fn the_64_strangers_heard_last_are_remembered_for_ten_minutes() {
        let mut strangers = Strangers::default();
        for (ms, place) in (0..).zip((0..64).chain([0, 64])) {
            strangers.hear(after(ms), id(place), Kind::Failed, address(place).ip());
        }
        assert!((0..=64).filter(|place| strangers.failed(id(*place)).is_none()).eq([1]));
        strangers.expire(after(600_065), Duration::from_secs(4));
        assert!(strangers.ids().eq([id(64)]));
    }

    #[test]
    fn a_failed_member_that_is_heard_for_three_periods_is_reported_once_per_failure() {
        let (mut shared, mut strangers) = (shared_state(2), Strangers::default());
        set_status(&mut shared, 1, Status::Failed);
        let (sender, host) = (Target::of(id(1), life(1)), address(1).ip());
        for start_ms in [0, 60_000] {
            let hear = |ms| strangers.hear_failed(&shared.at(after(start_ms + ms)), sender, host);
            assert_eq!([0, 3_000, 3_001, 4_000].map(hear), [false, false, true, false]);
            let back = change(after(start_ms + 5_000), 1, ChangeKind::Recovered, Status::Alive);
            strangers.member_changed(&back);
        }
    }
}
