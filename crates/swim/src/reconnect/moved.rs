//! Keeps a host that has moved to another cluster from being [taken back](super::returns) by its
//! former one, which would merge the two.
//!
//! # Rules
//! - A node ignores an unknown process that looks for it, while a configured seed is another live member.
//!   - Why: The node has the cluster that its configuration names. Other peers prove nothing, because a
//!     host may restart together with a member whose seed it is.
//!   - Test: `a_moved_host_does_not_merge_two_clusters_with_live_seeds`.
//! - It also does so until its seeds are looked up, and then briefly while one of them has not failed.
//!   - Why: The former cluster's ping can arrive before the seed's answer.
//!   - Test: `a_moved_host_is_not_taken_back_while_its_new_seed_is_slow`.

use std::time::Duration;

use headcount_state::Time;
use headcount_wire::{Body, DatagramMessage, Target};

use super::Reconnect;
use crate::shared::context::Context;

/// After the first lookup, the seeds have this long to answer.
const SEED_ANSWER_TIME: Duration = Duration::from_secs(2);

impl Reconnect {
    pub(crate) fn await_lookup(&mut self) {
        self.looked_up = None;
    }

    pub(crate) fn end_lookup(&mut self, now: Time) {
        self.looked_up.get_or_insert(now);
    }

    /// Whether a datagram must be ignored, because a former cluster of this host may have sent it.
    pub(crate) fn is_from_former_cluster(
        &self,
        cx: &Context<'_>,
        datagram: &DatagramMessage,
    ) -> bool {
        let sender = datagram.heartbeat.sender;
        let is_known = || {
            let claim = cx.table.latest_claim(sender.id);
            claim.is_some_and(|claim| Target::of(sender.id, claim.life()) == sender)
        };
        matches!(datagram.body, Body::Ping { target: None, .. })
            && datagram.updates.is_empty()
            && !is_known()
            && self.relies_on_seeds(cx)
    }

    fn relies_on_seeds(&self, cx: &Context<'_>) -> bool {
        let Some(looked_up) = self.looked_up else { return true };
        let is_early = cx.now < looked_up + SEED_ANSWER_TIME;
        self.configured().any(|seed| match seed.member {
            Some(member) => cx.peers.contains(member),
            None => is_early && seed.failures.is_none(),
        })
    }
}
