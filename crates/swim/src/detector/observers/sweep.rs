//! The sweep: a node with a bad link, or that others report, pings the members that it does not observe.
//!
//! Links rarely fail alone: a wrong route or firewall rule cuts a host from a whole zone. Above nine members, a node never
//! pings most members, and would keep sending work across such a cut. `silence.rs` marks the members that stay silent.
//!
//! A burst of joins counts like a healed partition, so frequent bursts keep postponing the sweep.

use headcount_state::{MemberId, Time};

use crate::detector::FailureDetector;
use crate::shared::context::Context;
use crate::shared::pings::Purpose;

const PINGS_PER_PERIOD: usize = 16;

/// The periods from one sweep to the next while a fault lasts, and if there is news of a further cut.
const REPEAT_PERIODS: u32 = 120;
const NEWS_PERIODS: u32 = 20;

/// Both intervals apply once for every so many members, so that the mean rate does not grow with the cluster.
const MEMBERS_PER_INTERVAL: usize = 128;

/// The periods without a sweep after many members have returned. Their reports are outdated, and their tables may fill a link.
const MERGE_PERIODS: u32 = 30;

#[derive(Clone, Debug, Default)]
pub(crate) struct Sweep {
    /// When the latest sweep began.
    began: Option<Time>,
    /// The members that it has yet to ping.
    waiting: Vec<MemberId>,
    /// When a further member last began to report this node.
    reported: Option<Time>,
    /// The number of live members in the last period, and when it last grew by more than a tenth.
    live: usize,
    grew: Option<Time>,
}

impl Sweep {
    pub(crate) fn note_report(&mut self, now: Time) {
        self.reported = Some(now);
    }
}

impl FailureDetector {
    /// Once per period.
    pub(super) fn sweep_links(&mut self, cx: &mut Context<'_>) {
        let earlier = std::mem::replace(&mut self.sweep.live, cx.table.live_len());
        if earlier > 1 && self.sweep.live > earlier + earlier.div_ceil(10) {
            self.sweep.grew = Some(cx.now);
        }
        let has_bad_link = || self.records.iter().any(|(_, record)| record.state.is_bad());
        if !self.reach.is_reported(cx.table.own_id()) && !has_bad_link() {
            // If all nodes resumed their sweeps after a congestion, they would fill the queue again.
            return self.sweep.waiting.clear();
        }
        if self.spares_network(cx) || !self.may_accuse(cx) {
            return;
        }
        if self.sweep.waiting.is_empty() && self.is_sweep_due(cx) {
            self.sweep.began = Some(cx.now);
            let members = cx.table.live_after(cx.table.own_id());
            self.sweep.waiting = members.filter(|id| !self.watch.subjects.contains(id)).collect();
        }
        let rest = self.sweep.waiting.len().saturating_sub(PINGS_PER_PERIOD);
        for id in self.sweep.waiting.split_off(rest) {
            if !cx.table.is_peer(id) || self.is_unreachable(id) {
                continue;
            }
            if !self.records.state(id).has_silence() {
                self.ping_subject(cx, id, Purpose::Recheck);
            }
            self.records.entry(id).state.swept();
        }
    }

    /// Whether sweeps and the rules of `neighbor.rs` must wait: this node is congested, or a partition has just healed.
    pub(super) fn spares_network(&self, cx: &Context<'_>) -> bool {
        cx.has_congestion()
            || self.sweep.grew.is_some_and(|at| cx.now < at + self.timing.period * MERGE_PERIODS)
    }

    fn is_sweep_due(&self, cx: &Context<'_>) -> bool {
        let Some(began) = self.sweep.began else { return true };
        let has_news = self.sweep.reported > Some(began)
            || self
                .records
                .iter()
                .any(|(_, record)| record.state.is_cut() && record.state.bad_since() > Some(began));
        let periods = if has_news { NEWS_PERIODS } else { REPEAT_PERIODS };
        let intervals = cx.table.live_len().div_ceil(MEMBERS_PER_INTERVAL) as u32;
        cx.now.since(began) >= self.timing.period * periods * intervals
    }
}
