//! The sweep: a node with a bad link, or that others report, pings the members that it does not
//! observe.
//!
//! Links rarely fail alone: a wrong route or firewall rule cuts a host from a whole zone. Above
//! nine members, a node never pings most members, and would keep sending work across such a cut.
//! `silence.rs` marks the members that stay silent.
//!
//! A burst of joins counts like a healed partition, so frequent bursts keep postponing the sweep.
//!
//! A cut goes unnoticed if none of the regular pings cross it. Work still crosses a link between
//! zones that is lossy but not dead.
//!
//! # Rules
//! - A node with a bad link, or that others report, pings all members.
//!   - Why: It may have lost a whole zone.
//!   - Test: `no_work_crosses_a_cut_between_zones_of_30_members` of the simulator.
//! - The sweep pauses during congestion and after a partition, and ends with its cause.
//!   - Why: Its pings can fill a slow link.
//!   - Test: `link-between-large-sites`.

use std::time::Duration;

use headcount_state::{MemberId, Time};

use super::Links;
use crate::detector::base::Base;
use crate::detector::records::Records;
use crate::detector::timing::Timing;
use crate::optional_time::OptionalTime;
use crate::shared::context::Context;
use crate::shared::pings::{LinkPing, Observation};

const PINGS_PER_PERIOD: usize = 16;

/// The periods from one sweep to the next while a fault lasts, and if there is news of a further
/// cut.
const REPEAT_PERIODS: u32 = 120;
const NEWS_PERIODS: u32 = 20;

/// Both intervals apply once for every so many members, so that the mean rate does not grow with
/// the cluster.
const MEMBERS_PER_INTERVAL: usize = 128;

/// The periods without a sweep after many members have returned. Their reports are outdated, and
/// their tables may fill a link.
const MERGE_PERIODS: u32 = 30;

#[derive(Clone, Debug, Default)]
pub(super) struct Sweep {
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
    pub(super) fn note_report(&mut self, now: Time) {
        self.reported = Some(now);
    }

    fn count_members(&mut self, now: Time, live: usize) {
        let earlier = std::mem::replace(&mut self.live, live);
        if earlier > 1 && live > earlier + earlier.div_ceil(10) {
            self.grew = Some(now);
        }
    }

    fn follows_merge(&self, now: Time, period: Duration) -> bool {
        self.grew.is_some_and(|at| now < at + period * MERGE_PERIODS)
    }

    fn is_due(&self, now: Time, period: Duration, records: &Records) -> bool {
        if !self.waiting.is_empty() {
            return false;
        }
        let Some(began) = self.began else { return true };

        let mut links = records.iter().map(|(_, record)| &record.state);
        let has_news = self.reported.is_after(began)
            || links.any(|link| link.is_cut() && link.bad_since().is_after(began));
        let periods = if has_news { NEWS_PERIODS } else { REPEAT_PERIODS };
        let intervals = self.live.div_ceil(MEMBERS_PER_INTERVAL) as u32;
        now.since(began) >= period * periods * intervals
    }

    fn begin(&mut self, cx: &Context<'_>, subjects: &[MemberId]) {
        self.began = Some(cx.now);
        let members = cx.table.live_after(cx.table.own_id());
        self.waiting = members.filter(|id| !subjects.contains(id)).collect();
    }

    /// The members to ping in this period.
    fn next_batch(&mut self) -> Vec<MemberId> {
        self.waiting.split_off(self.waiting.len().saturating_sub(PINGS_PER_PERIOD))
    }

    fn cancel(&mut self) {
        self.waiting.clear();
    }
}

impl Links {
    /// Once per period.
    pub(super) fn sweep_links(&mut self, cx: &mut Context<'_>, base: &mut Base<'_>) {
        self.sweep.count_members(cx.now, cx.table.live_len());

        let has_bad_link = || base.records.iter().any(|(_, record)| record.state.is_bad());
        if !self.reach.is_reported(cx.table.own_id()) && !has_bad_link() {
            // If all nodes resumed their sweeps after a congestion, they would fill the queue
            // again.
            return self.sweep.cancel();
        }
        if self.spares_network(cx, base.timing) || !base.may_accuse(cx) {
            return;
        }

        if self.sweep.is_due(cx.now, base.timing.period, base.records) {
            self.sweep.begin(cx, base.subjects);
        }
        for id in self.sweep.next_batch() {
            if !cx.table.is_peer(id) || self.is_unreachable(base.records, id) {
                continue;
            }
            if !base.records.state(id).has_silence() {
                base.ping_subject(cx, id, Observation::Links(LinkPing::Recheck));
            }
            base.records.entry(id).state.swept();
        }
    }

    /// Whether sweeps and the rules of `../observers/neighbor.rs` must wait: this node is
    /// congested, or a partition has just healed.
    pub(in crate::detector) fn spares_network(&self, cx: &Context<'_>, timing: &Timing) -> bool {
        cx.has_congestion() || self.sweep.follows_merge(cx.now, timing.period)
    }
}
