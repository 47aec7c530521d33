//! What users read. Each answer is put together from the table and the parts, and changes nothing.

use std::sync::Arc;
use std::time::Duration;

use headcount_health::{Agreement, ClusterHealth, HealthLevel, PeerHeartbeat, QuorumCount};
use headcount_heartbeat::LinkCondition;
use headcount_state::{Life, MemberId, Name, Reason, Record, Standing, Status, Table, Time};

use crate::config::Config;
use crate::detector::outputs::Link;
use crate::engine::Engine;
use crate::lifecycle::{LifeCycle, Part, Size};
use crate::member::{Member, Members, Observed, RESTART_GRACE};
use crate::shared::hosts::other_hosts;
use crate::stats::Stats;

impl Engine {
    /// The configuration.
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    /// The member table.
    pub fn table(&self) -> &Table {
        &self.shared.table
    }

    /// Whether this node is a member, and if not, why.
    pub fn standing(&self) -> Standing {
        self.shared.table.standing()
    }

    /// The member with this id. Failed members are included until they are forgotten.
    pub fn member(&self, id: MemberId) -> Option<Member> {
        self.shared.table.get(id).map(|record| self.to_member(record))
    }

    /// The member with this node's name: this node, unless another process has won the name.
    pub fn own_member(&self) -> Option<Member> {
        self.member(self.shared.table.own_id())
    }

    /// All members in id order, including those that failed or left.
    pub fn members(&self) -> impl Iterator<Item = Member> {
        self.shared.table.records().map(|record| self.to_member(record))
    }

    /// A snapshot of all members, except for those that failed longer than
    /// [`Config::missing_ttl`](crate::Config::missing_ttl) ago. Copies the view.
    pub fn snapshot(&self, now: Time) -> Members {
        let listed = self.members().filter(|member| self.is_listed(member, now));
        Members::new(listed, &self.shared.table, self.agreement(now))
    }

    /// The record of a failed member may outlast the time for which it is listed. Dropping the
    /// record early would close it at all peers.
    pub(in crate::engine) fn is_listed(&self, member: &Member, now: Time) -> bool {
        !matches!(member.status(), Status::Failed | Status::Closed)
            || now.since(member.since()) < self.shared.config.missing_ttl
            || self.shared.lost.lost_at(member.id()).is_some()
    }

    /// The latest heartbeat from each member that was heard within ten periods, or within
    /// [`Config::check_age`](crate::Config::check_age) if that is longer.
    pub fn contacts(&self) -> impl Iterator<Item = (MemberId, PeerHeartbeat)> {
        self.shared.heartbeats.iter()
    }

    /// The live members on other hosts, each with whether its latest heartbeat shows this node's view.
    pub fn other_hosts_with_agreement(&self) -> impl Iterator<Item = (Life, bool)> {
        let (table, heartbeats) = (&self.shared.table, &self.shared.heartbeats);
        let view = table.summary().view_id as u32;
        let agrees = move |id| heartbeats.get(id).is_some_and(|heard| heard.view == view);
        other_hosts(table).filter_map(move |id| Some((table.live_life(id)?, agrees(id))))
    }

    /// How many of the peers heard within the last ten periods have the same view as this node.
    pub fn agreement(&self, now: Time) -> Agreement {
        self.view.agreement.count(&self.shared, now)
    }

    /// How much of the cluster is up, as this node sees it. The numbers are current. The level is
    /// updated once per period.
    pub fn cluster_health(&self) -> ClusterHealth {
        self.view.health.cluster(
            &self.shared,
            self.detector.suspects(),
            self.view.losses.together(),
            self.detector.silent_members(),
            self.view.replacements.count(),
        )
    }

    /// The level that the members present at this moment amount to. Those proven dead count as
    /// present for [`RESTART_GRACE`], and replaced members do not count. The level of
    /// [`Engine::cluster_health`] follows it once a period.
    pub fn current_health_level(&self, now: Time) -> HealthLevel {
        let ClusterHealth { present, missing, .. } = self.cluster_health();
        let replacements = &self.view.replacements;
        let missing = missing.saturating_sub(replacements.count());
        let dead = self.wills.proofs.dead_since(&self.shared.table, now - RESTART_GRACE);
        let restarting = dead.filter(|id| replacements.successor_of(*id).is_none()).count();
        HealthLevel::of(present + restarting.min(missing), present + missing)
    }

    /// The links to the members that this node has pinged lately, at most 64, in id order.
    pub fn links(&self, now: Time) -> impl Iterator<Item = Link> {
        self.detector.links(now)
    }

    /// The link to a member, if this node has pinged it lately. With the detector `observers`,
    /// these are the subjects of this node and a few others.
    pub fn link(&self, peer: MemberId, now: Time) -> Option<Link> {
        self.detector.link(peer, now)
    }

    /// The links that keep losing pings, in id order.
    pub fn lossy_links(&self) -> impl Iterator<Item = (MemberId, LinkCondition)> {
        self.detector.lossy_links()
    }

    /// How many of the missing members fell silent together. 0 if they are too few for a partition.
    pub fn lost_together(&self) -> usize {
        self.view.losses.together()
    }

    /// The early warning of a member: how strained it is, in percent, and 0 if all is well. The
    /// member computes it from the grades of its observers, its late timers, its local health and
    /// its load, and sends it in each ack. 0 for members not heard within ten periods. Advisory.
    pub fn warning(&self, id: MemberId, now: Time) -> u8 {
        if id == self.shared.table.own_id() {
            return self.own_warning(now);
        }
        self.shared.heartbeats.get(id).map_or(0, |heartbeat| heartbeat.warning)
    }

    /// Whether the timers of this node fire so late that its machine must be short of processor
    /// time.
    pub fn is_late(&self, now: Time) -> bool {
        self.view.health.is_late(now, self.shared.config.period)
    }

    pub(in crate::engine) fn own_warning(&self, now: Time) -> u8 {
        let local_health = self.detector.local_health().share();
        self.view.health.own_warning(now, self.shared.config.period, local_health, self.load)
    }

    /// Whether this node is on the majority side of a network partition, as far as it knows at
    /// `now`.
    pub fn quorum(&self, now: Time) -> QuorumCount {
        self.leases.count(&self.shared, now)
    }

    /// The names of voters without a current vote, sorted. They may include this node. A voter with
    /// an unknown name appears by its id. Empty with a learned electorate.
    pub fn silent_voters(&self, now: Time) -> Vec<String> {
        self.leases.silent_voters(&self.shared, now)
    }

    /// Number of peers that have acknowledged that this node leaves.
    pub fn departed_acks(&self) -> usize {
        self.leaving.acknowledged()
    }

    /// The time between two probes of this node. With `swim` and `lifeguard`, it grows towards
    /// [`Config::period_max`], and `lifeguard` stretches it by [`Engine::local_health`].
    pub fn current_period(&self) -> Duration {
        self.detector.current_period(&self.shared.config)
    }

    /// The local health score (Lifeguard). 0 is healthy. `lifeguard` multiplies timeouts by the
    /// score + 1.
    pub fn local_health(&self) -> u8 {
        self.detector.local_health().score()
    }

    /// The reason for this node's rejoin back-off, and when it ends if the links stay as they are.
    /// `None` if the node is not in back-off.
    pub fn rejoin_backoff(&self) -> Option<(Reason, Time)> {
        self.detector.backoff()
    }

    /// Whether no member reaches this node at its advertised address, though this node hears them.
    pub fn is_not_reached(&self) -> bool {
        self.detector.is_unreached()
    }

    /// Like [`Engine::is_not_reached`], but also before an accusation, which may never come if most
    /// members are unreachable.
    pub fn misses_pings(&self) -> bool {
        self.detector.is_unreached() || self.detector.misses_pings()
    }

    /// Whether a live member is known to have answered a ping at its present address.
    pub fn has_answered(&self, id: MemberId) -> bool {
        let verified = self.shared.routes.verified_address(id);
        verified.is_some() && verified == self.shared.table.peer_address(id)
    }

    /// Whether large datagrams of this node get lost, and small ones arrive.
    pub fn loses_large_datagrams(&self) -> bool {
        self.spread.size_check.loses_large_datagrams()
    }

    /// The failed members that have not returned, and when each failed, the latest first. Their
    /// records may be gone.
    pub fn missing(&self) -> impl Iterator<Item = (&Name, Time)> {
        self.shared.lost.latest().filter_map(|(id, at)| {
            let recorded = self.shared.table.get(id).map(|record| &record.attributes.name);
            Some((self.shared.lost.kept(id).map(Member::name).or(recorded)?, at))
        })
    }

    /// The members of [`Engine::missing`] as they were last shown, with their accusers and
    /// evidence.
    pub fn missing_members(&self) -> impl Iterator<Item = Arc<Member>> {
        self.shared.lost.latest().filter_map(|(id, _)| Some(self.missing_member(id)?.0))
    }

    /// One of [`Engine::missing_members`], and when it was lost.
    pub fn missing_member(&self, id: MemberId) -> Option<(Arc<Member>, Time)> {
        let lost_at = self.shared.lost.lost_at(id)?;
        Some((self.shared.lost.shared(id).or_else(|| self.member(id).map(Arc::new))?, lost_at))
    }

    /// The name of the member that has taken the place of a missing member.
    pub fn successor_of(&self, missing: MemberId) -> Option<&Name> {
        let successor = self.view.replacements.successor_of(missing)?;
        Some(&self.shared.table.get(successor)?.attributes.name)
    }

    /// The number of live members that are no HTTP sessions.
    pub fn independent_live_len(&self) -> usize {
        self.shared.independent_members().0
    }

    /// Whether several hosts are live. Sessions belong to the host of their agent.
    pub fn is_other_host_live(&self) -> bool {
        self.shared.is_other_host_live()
    }

    /// Whether this node hears no other member, although some are live or missing, or although a
    /// seed has stopped answering.
    pub fn is_isolated(&self) -> bool {
        self.shared.isolated
    }

    /// By how many milliseconds the clocks of most peers with which this node exchanged tables
    /// lately are ahead of its own. 0 if by less than a minute.
    pub fn clock_difference_ms(&self) -> i64 {
        self.view.wall_clock.difference_ms()
    }

    /// The counters of this engine.
    pub fn stats(&self) -> &Stats {
        &self.shared.stats
    }

    fn to_member(&self, record: Record<'_>) -> Member {
        let id = record.id();
        let damped_until = match id == self.shared.own.id {
            true => self.detector.damped_until(),
            false => self.view.recovery.damped_until(id).filter(|at| *at > self.shared.last_heard),
        };
        let flaps_until = match id == self.shared.own.id {
            true => self.detector.flaps_until(),
            false => self.view.recovery.flaps_until(id),
        };
        let observed = Observed {
            damped_until,
            flaps_until,
            proven_dead: self.wills.proofs.of(&record.claim).is_some(),
            recovering_until: self.view.recovery.until(id),
            namesake: self.view.strangers.namesake(id).filter(|_| record.is_live()),
            heard_from: self.view.strangers.failed(id).filter(|_| !record.is_live()),
            accusations: self.view.accusations.of(id).cloned(),
            ..self.detector.observed(record.claim, self.shared.own.id)
        };
        Member::new(Record { since: self.view.renewals.since(&record), ..record }, observed)
    }

    /// Every bounded part, with how full it is.
    pub fn occupancy(&self) -> Vec<Part> {
        self.size().parts
    }

    /// About the bytes on the heap for what this engine knows of members, without their attributes,
    /// which engines may share.
    pub fn heap_bytes(&self) -> usize {
        self.size().heap_bytes
    }

    fn size(&self) -> Size {
        let mut size = Size::new(self.shared.config.limits.records);
        self.measure(&mut size);
        size
    }
}

#[cfg(test)]
mod tests {
    use headcount_state::Attributes;
    use headcount_wire::ClusterId;

    use super::*;
    use crate::engine::Identity;
    use crate::shared::fixture::{START, attributes, life};

    #[test]
    fn the_documented_bounds_are_reported() {
        let Attributes { name, address, tags, zone, serving, keys, .. } = attributes(0, 1);
        let own = Identity { name, address, life: life(0), tags, zone, serving, keys };
        let parts =
            Engine::new(Config::new(ClusterId::of("test")), own, 1, START).unwrap().occupancy();
        for (name, bound) in [
            ("records", 262_144),
            ("graveyard", 65_536),
            ("roster", 1_024),
            ("dissemination", 16_384),
            ("outbox", 8_192),
            ("pings", 2_048),
            ("streams", 1_024),
            ("sketches", 16),
            ("losses", 16_384),
        ] {
            assert!(parts.iter().any(|part| (part.name, part.bound) == (name, bound)), "{name}");
        }
    }
}
