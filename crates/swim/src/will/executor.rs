//! The wills that this node keeps for others.
//!
//! ```text
//!   kept ── taken back, reset, or the process is no longer live ──> forgotten
//!     └─ the stream ends in order ──> knocks ── an ack, or a period passes ──> forgotten
//!                                       └─ both ports refuse ──> the detector judges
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

/// The pauses between knocks, in milliseconds. A kernel closes the sockets of a process one by one, so the first knock
/// may find a port open. The later ones make up for loss. Linux refuses only six datagrams of one host in a burst.
const KNOCK_PAUSES_MS: [u64; 4] = [2, 8, 32, 128];

#[derive(Debug, Default)]
pub(crate) struct Executor {
    kept: BTreeMap<WillId, (Will, Instance)>,
    executions: Vec<Execution>,
}

/// A will whose stream has ended in order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Execution {
    pub(crate) will: Will,
    pub(crate) life: Life,
    pub(crate) address: SocketAddr,
    id: WillId,
    began: Time,
    knocks: usize,
    due: Time,
}

impl Executor {
    /// Takes a will if it belongs to a live process. It replaces an earlier one of the member.
    pub(super) fn take(
        &mut self,
        cx: &Context<'_>,
        will: Will,
        steps: &mut Steps,
    ) -> Option<WillId> {
        let instance = will.instance().filter(|it| live_life(cx, &will, *it).is_some())?;
        self.close(steps, |kept, _| kept.member() == will.member());
        let id = (self.kept.len() + self.executions.len() < WILLS_MAX).then(|| steps.next_id())?;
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
    ) -> Option<Execution> {
        let (will, instance) = self.kept.remove(&id).filter(|_| in_order)?;
        let (life, address) =
            (live_life(cx, &will, instance)?, cx.table.peer_address(will.member())?);
        let execution =
            Execution { will, life, address, id, began: cx.now, knocks: 0, due: cx.now };
        self.executions.push(execution);
        Some(execution)
    }

    pub(super) fn knocks_due(&mut self, cx: &Context<'_>, steps: &mut Steps) {
        self.executions.retain(|it| it.due > cx.now || it.knocks <= KNOCK_PAUSES_MS.len());
        for execution in self.executions.iter_mut().filter(|it| it.due <= cx.now) {
            let pause = KNOCK_PAUSES_MS.get(execution.knocks).copied();
            execution.due = cx.now + pause.map_or(cx.config.period, Duration::from_millis);
            execution.knocks += 1;
            steps.push(WillStep::Knock(execution.id, execution.address));
        }
    }

    /// The member, or its successor, has answered a ping that was sent at this time.
    pub(crate) fn acked(&mut self, member: MemberId, sent: Time) {
        self.executions.retain(|it| it.will.member() != member || sent < it.began);
    }

    /// The members whose wills this node keeps.
    pub(crate) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.kept.values().map(|(will, _)| will.member())
    }

    /// Ends an execution, and returns it.
    pub(crate) fn finish(&mut self, id: WillId) -> Option<Execution> {
        self.executions.extract_if(.., |it| it.id == id).next()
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

impl LifeCycle for Executor {
    fn forget(&mut self, id: MemberId) {
        self.executions.retain(|it| it.will.member() != id);
    }

    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Knock, self.executions.iter().map(|it| it.due).min());
    }
}

/// The life of the process whose will this is, while it is a live peer.
fn live_life(cx: &Context<'_>, will: &Will, instance: Instance) -> Option<Life> {
    let life = cx.table.live_life(will.member()).filter(|_| will.member() != cx.own.id);
    life.filter(|life| life.instance == instance)
}
