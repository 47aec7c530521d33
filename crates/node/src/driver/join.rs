//! A join, from the seeds to readiness.
//!
//! 1. `seeds/resolver.rs` resolves the seeds in a task of its own. `handle_resolved_seeds` takes
//!    the addresses.
//! 2. `seeds/choice.rs` chooses which addresses to try next, and `search_seeds` asks the engine to
//!    join through them.
//! 3. `seeds/attempts.rs` follows each attempt until it ends. It answers the callers of
//!    `Node::join`, and keeps the reason for each seed that fails.
//! 4. The engine exchanges the member tables, and emits `Event::Seed`. `retry_join` starts again if
//!    the answer is not final, as when it shows that this node must advertise another address.
//! 5. `handle_seed_answer` and `count_members` tell `presence/join.rs`, which decides when the join
//!    is complete, or when this node founds a cluster instead.
//! 6. The driver publishes the members and the readiness together.
//!
//! If the cluster finds this node before a seed answers, `ask_for_first_table` fetches the members.

use std::net::SocketAddr;

use headcount_state::Time;
use headcount_swim::SeedError;
use tokio::time::Instant;

use super::Driver;
use crate::presence::SeenMembers;
use crate::seeds::resolver::ResolvedSeeds;
use crate::transport::Transport;

impl<T: Transport> Driver<T> {
    pub(super) fn handle_resolved_seeds(&mut self, mut resolved: ResolvedSeeds) {
        if self.presence.is_leaving() {
            return;
        }
        if let Some(address) = self.address_watch.at_first_seeds(&resolved.configured, &self.engine)
        {
            self.move_to(self.clock.now(), address);
        }
        self.join_attempts.set_unresolved(std::mem::take(&mut resolved.unresolved));
        self.join_attempts.set_names(std::mem::take(&mut resolved.names));
        if resolved.complete {
            self.join_attempts.retain_problems(&resolved.all);
            self.join_attempts.find_pass_through(&resolved.configured, self.presence.has_joined());
            let seeds = self.join_attempts.classify(&resolved.configured);
            self.join_attempts.report_seeds(self.presence.seeds_resolved(self.clock.now(), seeds));
        }
        resolved.all.retain(|seed| !self.join_attempts.is_self(*seed));
        self.address_watch.set_seeds(&resolved);
        let names = &self.join_attempts.problems().names;
        self.watchers.notes.set_seeds(&resolved.configured, &self.engine, names);
        self.engine.set_seeds(resolved.all.clone());
        self.engine.set_configured_seeds(&resolved.configured);
        self.presence.set_configured_seeds(&resolved.configured);
        if self.publisher.previous().presence.is_ready() {
            resolved.fresh.clear();
        }
        self.join_attempts.update_search(resolved);
    }

    /// Starts the join attempts that the search allows now.
    pub(super) fn search_seeds(&mut self, instant: Instant, now: Time) {
        if self.join_attempts.search_due().is_none() || self.presence.is_leaving() {
            return;
        }
        let members = self.engine.table().live().map(|record| record.attributes.address);
        let next = self.join_attempts.begin_next(instant, members, self.engine.seeds_of_peers());
        for seed in next.pings {
            self.engine.ping_seed(now, seed);
            self.transmit(now);
        }
        for seed in next.joins {
            self.engine.join(now, seed);
        }
        self.open_streams(now);
    }

    /// Asks the first hosts that this node meets for their members, unless a seed is sending them.
    pub(super) fn ask_for_first_table(&mut self, now: Time) {
        if self.presence.follow_first_table(now, &self.engine) && !self.join_attempts.awaits_table()
        {
            self.engine.exchange_tables_with_other_hosts(now);
            self.carry_out_requests(now);
        }
    }

    pub(super) fn follow_address(&mut self, instant: Instant, now: Time) {
        let address = self.address_watch.check(instant, &self.engine);
        self.presence.set_has_address(!self.address_watch.is_waiting());
        if let Some(address) = address {
            self.move_to(now, address);
        }
    }

    fn move_to(&mut self, now: Time, address: SocketAddr) {
        let old = self.engine.table().own_attributes().address;
        match self.engine.set_address(now, address) {
            Ok(()) => {
                tracing::info!(%address, %old, "this node has moved from {old} to {address}");
                self.join_attempts.set_advertised(address);
                self.presence.address_changed(now, |seed| self.join_attempts.is_self(seed));
                self.kept.clear();
            }
            // The members' pings to the old address fail, which is reported as `not_reached`.
            Err(error) => {
                tracing::info!(%address, "this node cannot move to {address}: {error}")
            }
        }
    }

    /// Joins through `seed` again if its answer is not final. Returns true if the attempt goes on.
    pub(super) fn retry_join(
        &mut self,
        seed: SocketAddr,
        answer: &Result<usize, SeedError>,
    ) -> bool {
        let now = self.clock.now();
        match answer {
            Err(SeedError::Myself) if self.join_attempts.retries_after_reaching_self(seed) => {}
            Err(_) => return false,
            // A seed that advertises loopback can learn the new address only from another join.
            Ok(_) => match self.address_watch.after_join(seed, &self.engine) {
                Some(address) => self.move_to(now, address),
                None => return false,
            },
        }
        self.engine.join(now, seed);
        self.open_streams(now);
        true
    }

    pub(super) fn handle_seed_answer(
        &mut self,
        seed: SocketAddr,
        answer: &Result<usize, SeedError>,
    ) {
        if !matches!(answer, Err(SeedError::Unreachable(_))) {
            self.watchers.notes.heard_seed(seed);
        }
        let was_admitted = self.presence.is_admitted();
        self.presence.seed_answered(self.clock.now(), &self.engine, seed, answer);
        let is_routine = if answer.is_ok() { was_admitted } else { self.presence.has_joined() };
        self.join_attempts.end(seed, answer, is_routine);
    }

    /// A node that was alone has a complete store, which lacks the keys of the cluster that it now
    /// joins. The seed's first frame brings a member, long before the attempt ends, and its caller
    /// may be gone. So this runs before the members are published.
    pub(super) fn catch_up_if_joining(&mut self) {
        let knows_other_host = self.engine.is_other_host_live();
        if self.join_attempts.take_join_from_alone(knows_other_host) {
            self.answers.store.sync().catch_up();
        }
        self.answers.store.sync().follow_found(self.engine.found());
    }

    /// Counts the members that this step publishes, so `members()` is complete once `ready()` returns.
    pub(super) fn count_members(&mut self, now: Time) {
        let live = self.engine.table().live_len();
        // An agent's own sessions do not show that it has found its cluster.
        let was_ready = self.publisher.previous().presence.is_ready();
        let seen = if !was_ready && self.publisher.members().other_hosts().next().is_none() {
            SeenMembers::Alone
        } else {
            // A node that is itself a session counts, together with its agent.
            SeenMembers::Live(live.min(self.engine.independent_live_len().max(2)))
        };
        self.presence.sees_members(now, seen, self.join_attempts.awaits_table());

        let counted = match seen {
            SeenMembers::Alone => live.min(1),
            SeenMembers::Live(count) => count,
        };
        let too_few = self.presence.awaited_members().map(|awaited| (counted, awaited));
        self.join_attempts.report_too_few(too_few);
    }
}
