//! Keeps a host that has moved to another cluster from being [taken back](super::returns) by its
//! former one, which would merge the two.
//!
//! # Rules
//! - A node ignores an unknown process that looks for it, while a configured seed is another live member.
//!   - Why: The node has the cluster that its configuration names. Other peers prove nothing, because a
//!     host may restart together with a member whose seed it is.
//!   - Test: `a_moved_host_does_not_merge_two_clusters_with_live_seeds`.
//! - The seeds count only once the node has met one that is older than itself.
//!   - Why: Seeds that list each other may have restarted together. Then the oldest one answers.
//!   - Test: `seeds_that_restart_together_are_taken_back_by_members_without_a_live_seed`.
//! - It also does so until its seeds are looked up, and then briefly while one of them has not failed.
//!   - Why: The former cluster's ping can arrive before the seed's answer.
//!   - Test: `a_moved_host_is_not_taken_back_while_its_new_seed_is_slow`.
//!
//! A host that restarts with a new cluster's seed by mistake looks moved. Only an operator knows the
//! difference, so the node reports who keeps looking for it.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::Time;
use headcount_wire::{Body, DatagramMessage, Target};

use super::Reconnect;
use crate::shared::context::Context;

/// After the first lookup, the seeds have this long to answer.
const SEED_ANSWER_TIME: Duration = Duration::from_secs(2);

/// A process is reported once its cluster has looked for this long, and until that long after the end.
const SEARCH_TIME: Duration = Duration::from_secs(10);

/// The ignored pings of one search.
#[derive(Clone, Copy, Debug)]
pub(super) struct Search {
    first_sender: SocketAddr,
    first: Time,
    latest: Time,
}

impl Reconnect {
    pub(crate) fn await_lookup(&mut self) {
        self.looked_up = None;
    }

    pub(crate) fn end_lookup(&mut self, now: Time) {
        self.looked_up.get_or_insert(now);
    }

    /// Whether a datagram must be ignored, because a former cluster of this host may have sent it.
    pub(crate) fn is_from_former_cluster(
        &mut self,
        cx: &Context<'_>,
        from: SocketAddr,
        datagram: &DatagramMessage,
    ) -> bool {
        let sender = datagram.heartbeat.sender;
        let is_known = || {
            let claim = cx.table.latest_claim(sender.id);
            claim.is_some_and(|claim| Target::of(sender.id, claim.life()) == sender)
        };
        let is_ignored = matches!(datagram.body, Body::Ping { target: None, .. })
            && datagram.updates.is_empty()
            && !is_known()
            && self.relies_on_seeds(cx);
        // A process that waits for a member's name pings in the same way, and has its own report.
        if is_ignored && !cx.peers.contains(sender.id) {
            let new = Search { first_sender: from, first: cx.now, latest: cx.now };
            let search = self.current_search(cx.now).unwrap_or(new);
            self.search = Some(Search { latest: cx.now, ..search });
        }
        is_ignored
    }

    /// The address of an unknown process whose cluster keeps looking for this host.
    pub(crate) fn ignored_seeker(&self, now: Time) -> Option<SocketAddr> {
        let lasting = self.current_search(now).filter(|it| it.latest >= it.first + SEARCH_TIME);
        lasting.map(|search| search.first_sender)
    }

    fn current_search(&self, now: Time) -> Option<Search> {
        self.search.filter(|search| now < search.latest + SEARCH_TIME)
    }

    pub(super) fn look_for_older_seed(&mut self, cx: &Context<'_>) {
        let own_generation = cx.table.own_life().generation;
        let is_older = |member| {
            let claim = cx.table.latest_claim(member).filter(|_| cx.peers.contains(member));
            claim.is_some_and(|claim| claim.life().generation < own_generation)
        };
        let has_older_seed = self.configured().filter_map(|seed| seed.member).any(is_older);
        self.has_met_older_seed |= has_older_seed;
    }

    fn relies_on_seeds(&mut self, cx: &Context<'_>) -> bool {
        let Some(looked_up) = self.looked_up else { return true };
        self.look_for_older_seed(cx);
        let is_early = cx.now < looked_up + SEED_ANSWER_TIME;
        self.configured().any(|seed| match seed.member {
            Some(member) => self.has_met_older_seed && cx.peers.contains(member),
            None => is_early && seed.failures.is_none(),
        })
    }
}
