//! Bootstrap: a new engine starts with a given member list, instead of joining through a seed.

use std::time::Duration;

use headcount_fanout::Peers;
use headcount_state::{Outcome, Time, Trust, Update};

use crate::detector::FailureDetector;
use crate::engine::Engine;

impl Engine {
    /// Starts with a given list of members. Call it on a new engine, in place of a join.
    ///
    /// The members are not gossiped, and cause no events. So a driver can start many engines as a
    /// cluster that has already converged. The bounds of the table apply as usual. An update about
    /// this node itself is ignored. A configured seed counts as contacted if it is among the
    /// members.
    pub fn bootstrap_with<'a>(&mut self, now: Time, updates: impl IntoIterator<Item = &'a Update>) {
        let own = self.shared.table.own_id();
        let updates = updates.into_iter();
        let (at_least, _) = updates.size_hint();
        self.shared.table.reserve(at_least.min(self.shared.config.limits.records));
        self.shared.peers.reserve(at_least.min(self.shared.config.limits.records));
        for update in updates.filter(|update| update.claim.id != own) {
            let merged = self.shared.table.merge(now, update, Trust::Accept);
            let Outcome::Changed(change) = merged.outcome else { continue };
            let Some(record) = self.shared.table.get(change.id) else { continue };
            let (claim, address) = (record.claim, record.attributes.address);
            self.update_peers(now, claim);
            self.reconnect.seed_answered(address, change.id);
        }
        self.detect(now, FailureDetector::resume_judging);
        self.facts.set_established(now);
        self.update_timers(now);
    }

    /// Starts with the same members as `other`, including `other` itself. Call it on a new engine
    /// with the same configuration and driver. Much cheaper than [`Engine::bootstrap_with`]. Seeds
    /// that `other` has contacted count as contacted.
    pub fn bootstrap_from(&mut self, now: Time, other: &Engine) {
        let own = self.shared.table.own_id();
        self.shared.table.bootstrap_from(now, &other.shared.table);
        self.shared.peers = Peers::copied_for(&other.shared.peers, own, &mut self.shared.rng);
        self.detect(now, FailureDetector::resume_judging);
        self.facts.set_established(now);
        let answered = other.reconnect.answered();
        let other = (other.shared.table.own_attributes().address, other.shared.table.own_id());
        for (address, member) in answered.chain([other]) {
            self.reconnect.seed_answered(address, member);
        }
        self.update_timers(now);
    }

    /// Shifts the times at which members are probed. For the simulator.
    pub fn advance_probe_schedule(&mut self, now: Time, by: Duration) {
        self.detector.advance_clock(now, by);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use headcount_state::{
        Attributes, AttributesVersion, Claim, Instance, KeyIds, Life, Name, Serving, Status, Tags,
        Version,
    };
    use headcount_wire::ClusterId;

    use super::*;
    use crate::config::Config;
    use crate::engine::commands::own::Identity;
    use crate::shared::context::own_record;

    const MEMBERS: u64 = 10_000;

    fn member(number: u64) -> Update {
        let life = Life { generation: 1, instance: Instance::from_u64(number + 1).unwrap() };
        let attributes = Attributes {
            version: AttributesVersion::new(life, 0),
            name: Name::new(&format!("n{number}")).unwrap(),
            address: ([10, 0, 0, 1], 7_946).into(),
            serving: Serving::Serving,
            zone: String::new(),
            tags: Tags::new(),
            protocol: headcount_wire::PROTOCOL,
            unreachable: Vec::new(),
            keys: KeyIds::PLAIN,
        };
        let version = Version::new(life, 0, Status::Alive);
        let claim = Claim { id: attributes.name.id(), version, over: None };
        Update { attributes: Some(Arc::new(attributes)), ..Update::claim(claim) }
    }

    fn config() -> Config {
        Config::new(ClusterId::of("test"))
    }

    fn identity(number: u16) -> Identity {
        Identity {
            name: Name::new(&format!("own {number}")).unwrap(),
            address: ([10, 0, 0, 2], number + 1).into(),
            life: Life { generation: 1, instance: Instance::from_u64(1).unwrap() },
            tags: Tags::new(),
            zone: String::new(),
            serving: Serving::Serving,
            keys: KeyIds::PLAIN,
        }
    }

    fn engine() -> Engine {
        Engine::new(config(), identity(0), 1, Time::ZERO).unwrap()
    }

    #[test]
    fn bootstrap_from_an_engine_gives_the_same_state_as_bootstrap_with_its_members() {
        let mut all: Vec<Update> = (0..50).map(member).collect();
        let suspect = all[7].claim.with_status(Status::Suspect);
        all[7] = Update { claim: suspect, ..all[7].clone() };
        let mut source = engine();
        source.bootstrap_with(Time::ZERO, &all);
        let Identity { name, address, life, .. } = identity(1_000);
        let mut listed = Engine::new(config(), identity(1_000), 1, Time::ZERO).unwrap();
        let mut copied = Engine::new(config(), identity(1_000), 1, Time::ZERO).unwrap();
        let own = source
            .shared
            .table
            .get(source.shared.table.own_id())
            .map(|record| record.update(Time::ZERO));
        copied.set_seeds(vec![source.shared.table.own_attributes().address]);
        listed.bootstrap_with(Time::ZERO, all.iter().chain(&own));
        copied.bootstrap_from(Time::ZERO, &source);
        assert_eq!(copied.shared.table.version_vector(), listed.shared.table.version_vector());
        assert_eq!(copied.shared.table.summary(), listed.shared.table.summary());
        assert!(copied.shared.peers.iter().eq(listed.shared.peers.iter()));
        assert_eq!((copied.detector.suspects(), listed.detector.suspects()), (1, 1));
        assert_eq!(
            copied.reconnect.answered().next().map(|(_, member)| member),
            Some(source.shared.table.own_id())
        );
        let record =
            own_record(&copied.shared.table).map(|record| (record.claim.life(), record.attributes));
        assert!(record.is_some_and(|(l, a)| l == life && a.name == name && a.address == address));
    }

    /// A simulation of ten thousand nodes holds ten thousand members in each engine, so each byte
    /// per member costs it 100 MB.
    #[test]
    fn a_member_takes_little_memory_even_after_a_tenth_of_all_has_crashed() {
        let all: Vec<Update> = (0..MEMBERS).map(member).collect();
        let mut engine = engine();
        engine.bootstrap_with(Time::ZERO, &all);
        assert_eq!(engine.shared.table.len() as u64, MEMBERS + 1);
        let bytes_per_member = |engine: &Engine| engine.heap_bytes() as f64 / MEMBERS as f64;
        assert!(
            bytes_per_member(&engine) < 68.0,
            "{} bytes without failures",
            bytes_per_member(&engine)
        );

        for (number, update) in all.iter().enumerate().step_by(10) {
            let accuser = Some(all[number + 1].claim.id);
            let claim = update.claim.with_status(Status::Suspect);
            engine.apply_or_verify(Time::ZERO, &Update { accuser, ..Update::claim(claim) });
        }
        assert_eq!(engine.spread.queued() as u64, MEMBERS / 10);
        assert!(
            bytes_per_member(&engine) < 105.0,
            "{} bytes with suspects",
            bytes_per_member(&engine)
        );

        engine.spread.clear();
        for update in all.iter().step_by(10) {
            let failed = update.claim.with_status(Status::Failed);
            engine.apply_unless_forbidden(Time::ZERO, &Update::claim(failed), Trust::Accept);
        }
        assert_eq!(engine.shared.table.occupancy().tombstones as u64, MEMBERS / 10);
        assert!(
            bytes_per_member(&engine) < 107.0,
            "{} bytes with failed members",
            bytes_per_member(&engine)
        );
    }
}
