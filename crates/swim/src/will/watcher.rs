//! This node as a watcher: the wills that it keeps for other processes.
//!
//! ```text
//!   kept ── taken back, reset, or the process is no longer live ──> forgotten
//!     └─ the stream ends in order ──> port probe ── an ack, or a period passes ──> forgotten
//!                                        └─ both ports refuse ──> the detector judges
//! ```

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{Instance, Life, MemberId, Time};
use headcount_wire::Will;

use super::{Steps, WillId, WillStep};
use crate::config::OBSERVERS;
use crate::lifecycle::LifeCycle;
use crate::shared::context::Context;
use crate::timers::{Timer, Timers};

/// At most this many wills. More members than its subjects ask a node only while views differ.
const WILLS_MAX: usize = 2 * OBSERVERS;

/// The pauses between the attempts of a port probe, in milliseconds. A kernel closes the sockets of
/// a process one by one, so the first attempt may find a port open. The later ones make up for
/// loss. Linux refuses only six datagrams of one host in a burst.
const PROBE_PAUSES_MS: [u64; 4] = [2, 8, 32, 128];

#[derive(Debug, Default)]
pub(crate) struct Watcher {
    kept: BTreeMap<WillId, (Will, Instance)>,
    probes: Vec<PortProbe>,
}

/// Tests whether the ports of a process are closed, after the stream of its will has ended in
/// order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PortProbe {
    pub(crate) will: Will,
    pub(crate) life: Life,
    pub(crate) address: SocketAddr,
    id: WillId,
    began: Time,
    attempts: usize,
    due: Time,
}

impl Watcher {
    /// Takes a will if it belongs to a live process. It replaces an earlier one of the member.
    pub(super) fn take(
        &mut self,
        cx: &Context<'_>,
        will: Will,
        steps: &mut Steps,
    ) -> Option<WillId> {
        let instance = will.instance().filter(|it| live_life(cx, &will, *it).is_some())?;
        self.close(steps, |kept, _| kept.member() == will.member());
        let id = (self.kept.len() + self.probes.len() < WILLS_MAX).then(|| steps.next_id())?;
        self.kept.insert(id, (will, instance));
        Some(id)
    }

    pub(super) fn follow_members(&mut self, cx: &Context<'_>, is_active: bool, steps: &mut Steps) {
        self.close(steps, |will, instance| !is_active || live_life(cx, will, instance).is_none());
    }

    pub(super) fn stream_ended(
        &mut self,
        cx: &Context<'_>,
        id: WillId,
        in_order: bool,
    ) -> Option<PortProbe> {
        let (will, instance) = self.kept.remove(&id).filter(|_| in_order)?;
        let life = live_life(cx, &will, instance)?;
        let address = cx.table.peer_address(will.member())?;
        let probe = PortProbe { will, life, address, id, began: cx.now, attempts: 0, due: cx.now };
        self.probes.push(probe);
        Some(probe)
    }

    pub(super) fn port_probes_due(&mut self, cx: &Context<'_>, steps: &mut Steps) {
        self.probes.retain(|it| it.due > cx.now || it.attempts <= PROBE_PAUSES_MS.len());
        for probe in self.probes.iter_mut().filter(|it| it.due <= cx.now) {
            let pause = PROBE_PAUSES_MS.get(probe.attempts).copied();
            probe.due = cx.now + pause.map_or(cx.config.period, Duration::from_millis);
            probe.attempts += 1;
            steps.push(WillStep::Knock(probe.id, probe.address));
        }
    }

    /// The member, or its successor, has answered a ping that was sent at this time.
    pub(crate) fn acked(&mut self, member: MemberId, sent: Time) {
        self.probes.retain(|it| it.will.member() != member || sent < it.began);
    }

    /// The members whose wills this node keeps.
    pub(crate) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.kept.values().map(|(will, _)| will.member())
    }

    /// Ends a port probe, and returns it.
    pub(crate) fn finish(&mut self, id: WillId) -> Option<PortProbe> {
        self.probes.extract_if(.., |it| it.id == id).next()
    }

    fn close(&mut self, steps: &mut Steps, is_void: impl Fn(&Will, Instance) -> bool) {
        self.kept.retain(|id, (will, instance)| {
            let closes = is_void(will, *instance);
            if closes {
                steps.push(WillStep::Close(*id));
            }
            !closes
        });
    }
}

impl LifeCycle for Watcher {
    fn forget(&mut self, id: MemberId) {
        self.probes.retain(|it| it.will.member() != id);
    }

    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::PortProbe, self.probes.iter().map(|it| it.due).min());
    }
}

/// The life of the process whose will this is, while it is a live peer.
fn live_life(cx: &Context<'_>, will: &Will, instance: Instance) -> Option<Life> {
    let life = cx.table.live_life(will.member()).filter(|_| will.member() != cx.own.id);
    life.filter(|life| life.instance == instance)
}

#[cfg(test)]
mod tests {
    use headcount_state::{Status, Trust, Update, Version};

    use super::*;
    use crate::shared::fixture::{START, attributes, claim, id, shared_state};

    #[test]
    fn a_17th_process_is_declined() {
        let (mut watcher, mut shared) = (Watcher::default(), shared_state(1));
        let mut steps = Steps::default();
        for place in 1..=17 {
            let will = Will::new(id(place), [1; 16]);
            let life = Life { generation: 1, instance: will.instance().unwrap() };
            let (mut alive, mut attributes) = (claim(place, Status::Alive), attributes(place, 1));
            (alive.version, attributes.version.life) = (Version::new(life, 0, Status::Alive), life);
            let update = Update { attributes: Some(attributes.into()), ..Update::claim(alive) };
            shared.table.merge(START, &update, Trust::Accept);
            assert_eq!(watcher.take(&shared.at(START), will, &mut steps).is_some(), place <= 16);
        }
    }
}
