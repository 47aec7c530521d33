//! Takes the output of engines, and carries datagrams between them.
//!
//! ```text
//!   deliver_datagram ─> engine ─> drain_engine ─┬─> send_datagram ─> fate ─> queue, or dropped
//!                                               ├─> streams to open, steps of wills
//!                                               ├─> events: checkers, trace, recorder
//!                                               └─> schedule_wake
//! ```

use headcount_swim::{Event, Transmit};

use super::Simulation;
use crate::checkers::corruption::TableState;
use crate::checkers::traffic::PacketKind;
use crate::network::{Delivery, DropReason, Fate, flip};
use crate::record::ObservedEvent;
use crate::scenario::Protocol;
use crate::simulation::action::{Action, Arriving};
use crate::simulation::addresses::address;
use crate::simulation::node::Node;
use crate::simulation::stores;

impl Simulation {
    pub(super) fn deliver_datagram(&mut self, arriving: &Arriving) {
        let Arriving { from, to, source, bytes, corrupt } = arriving;
        let owners = (self.world.addresses.owner(*from), self.world.addresses.owner(*to));
        let (Some(sender), Some(node)) = owners else { return };
        let listening = self.world.nodes[node].is_open(address(*to), self.world.now);
        let Some(running) = self.world.nodes[node].running.as_mut().filter(|_| listening) else {
            self.counters.dropped(DropReason::NobodyThere);
            return;
        };

        self.counters.delivered();
        self.world.trace.add(b'd', self.world.now, sender as u64, node as u64, bytes);
        let opened = running.sealer.as_mut().map_or(Ok(&bytes[..]), |sealer| sealer.open(bytes));
        // The engine refuses a datagram that is still sealed, and counts it.
        let bytes = opened.unwrap_or(bytes);

        self.world.recorder.datagram_received(self.world.now, node, sender, bytes, *corrupt);
        if let Some(checker) = self.world.checkers.completeness.as_mut().filter(|_| !corrupt) {
            checker.probes.datagram_received(self.world.now, running.process, bytes);
        }
        if let Some(marks) = &mut self.world.checkers.marks {
            marks.datagram_received(running.engine.config().cluster, running.process, bytes);
        }

        let now = running.clock.local(self.world.now);
        let from = source.address(address(*from));
        if *corrupt {
            // Due timers go first, so that all later changes come from the datagram.
            running.engine.tick(now);
            let before = TableState::of(&running.engine);
            running.engine.receive(now, from, bytes);
            let after = TableState::of(&running.engine);
            self.world.checkers.corruption.received(self.world.now, node, before, after);
        } else {
            running.engine.receive(now, from, bytes);
        }
        self.drain_engine(node);
    }

    /// Takes all output of a node's engine, and schedules its next wake-up.
    pub(super) fn drain_engine(&mut self, node: usize) {
        let now = self.world.now;
        let mut departed = false;

        loop {
            let Node { running, freeze, .. } = &mut self.world.nodes[node];
            let Some(running) = running.as_mut() else { return };
            let frozen = freeze.as_mut().filter(|freeze| freeze.is_frozen());
            let may_open = frozen.is_none();
            if let Some(transmit) = running.engine.poll_transmit(running.clock.local(now)) {
                match frozen {
                    Some(freeze) => freeze.hold_back(transmit),
                    None => self.send_datagram(node, transmit),
                }
            } else if let Some(open) = may_open.then(|| running.engine.poll_stream()).flatten() {
                self.streams.connect(&mut self.world, node, open);
            } else if let Some(step) = may_open.then(|| running.engine.poll_will()).flatten() {
                let process = running.process;
                self.wills.carry_out(&mut self.world, node, process, step);
            } else if let Some(event) = running.engine.poll_event() {
                if matches!(event, Event::Seed { result: Ok(_), .. }) {
                    self.fault_log.joined_through_seed(running.process);
                }

                departed |= matches!(event, Event::Departed { .. });
                let observed =
                    ObservedEvent::of(&event, &running.engine, now, node, running.process);
                self.world.recorder.event(now, node, &event);
                let truth = &self.world.ground_truth;
                let table = running.engine.table();
                self.world.recorder.attributes_seen(truth, &observed, table);

                self.world.checkers.false_failures.judge_verdict(truth, &observed, &running.engine);
                if let Some(alarms) = &mut self.world.checkers.alarms {
                    alarms.observe(now, node, &event, running.engine.table().live_len());
                }
                self.world.checkers.events.observe(&observed);
                self.record_event(observed);
                if let Some(mirrors) = &mut self.world.checkers.mirrors {
                    mirrors.observe(node, &event);
                }
                if matches!(&event, Event::Failed(member) if member.is_proven_dead()) {
                    self.world.checkers.false_failures.proven(&self.world.ground_truth, &observed);
                }
                stores::follow_member(&mut self.world, node, &event);
            } else if !may_open || !self.stores.drive(&mut self.world, node) {
                break;
            }
        }

        if departed {
            self.stop(node);
            return;
        }

        let Some(running) = self.world.nodes[node].running.as_ref() else { return };
        self.view_sampler.note_view(node, running.engine.table().summary().view_id);
        self.inspect(node);
        self.schedule_wake(node);
    }

    /// Schedules the next wake-up of a node, unless an earlier one is queued.
    pub(super) fn schedule_wake(&mut self, node: usize) {
        let Node { running, freeze, .. } = &mut self.world.nodes[node];
        let Some(running) = running.as_mut() else { return };
        let now = self.world.now;
        // A frozen process writes and sends no keys.
        let store =
            running.store.as_ref().filter(|_| freeze.as_ref().is_none_or(|it| !it.is_frozen()));
        let store = store.and_then(|store| store.poll_timeout());
        let wanted = [running.engine.poll_timeout(), store].into_iter().flatten().min();
        let wanted = wanted.map(|at| running.clock.global(at).max(now));
        if let Some(at) = wanted.filter(|at| running.wake.is_none_or(|wake| *at < wake)) {
            running.wake = Some(at);
            self.world.queue.push(at, Action::Wake(node));
        }
    }

    fn record_event(&mut self, observed: ObservedEvent) {
        let ObservedEvent { observer, process, .. } = observed;
        self.world.trace.add(
            b'e',
            self.world.now,
            observer as u64,
            process as u64,
            &observed.bytes(),
        );
        self.world.checkers.observe(&self.world.ground_truth, &observed);
        self.hooks.event(&self.world.ground_truth, self.fault_log.faulted(), &observed);
        self.world.recorder.observe(&self.world.ground_truth, &observed);
        self.note_event(&observed);
        self.journal.add(observed);
    }

    pub(super) fn send_datagram(&mut self, node: usize, transmit: Transmit) {
        #[cfg(feature = "lab")]
        let Some(transmit) = self.hooks.divert(&mut self.world, node, transmit) else { return };
        let Transmit { to, bytes } = transmit;
        let Some(sealed) = self.world.nodes[node].seal(&bytes) else {
            return self.world.checkers.traffic.seal_failed(self.world.now, node);
        };

        self.world.checkers.sent(self.world.now, node, PacketKind::Datagram, sealed.len());
        self.world.checkers.fault_traffic.sent(self.world.now, &bytes);
        if let Some(checker) = &mut self.world.checkers.completeness
            && let Some(running) = &self.world.nodes[node].running
        {
            checker.probes.datagram_sent(self.world.now, running.process, &bytes);
        }

        let to = self.world.destination(node, to, Protocol::Udp);
        let numbers = (
            self.world.addresses.number(self.world.nodes[node].address),
            self.world.addresses.number(to),
        );
        let owner = self.world.owner_of(to);
        if let Some(owner) = owner {
            self.hooks.sent(self.world.now, owner, &bytes, self.world.config.cluster);
        }

        let fate =
            self.world.network.datagram_fate(node, owner.unwrap_or(usize::MAX), sealed.len());
        let nobody = Fate::Drop(DropReason::NobodyThere);
        let fate = owner.map_or(nobody, |owner| {
            let now = self.world.now;
            let links = &mut self.world.network.bottlenecks;
            let fate = fate.and_then(|| links.datagram_fate(now, node, owner, sealed.len()));
            self.pass_firewalls(node, owner, fate)
        });
        self.world.recorder.datagram_sent(self.world.now, node, owner, &bytes, fate);

        let (Some(from), Some(to), Some(owner)) = (numbers.0, numbers.1, owner) else {
            self.counters.dropped(DropReason::NobodyThere);
            return;
        };
        let delivery = match fate {
            Fate::Pass => Delivery::default(),
            Fate::Deliver(delivery) => delivery,
            Fate::Drop(reason) => {
                self.counters.dropped(reason);
                return;
            }
        };

        let (bytes, corrupt) = match delivery.flipped {
            Some(bit) => (flip(&sealed, bit).into(), true),
            None => (sealed, false),
        };
        let source = self.world.translations.source(self.world.now, node, owner, Protocol::Udp);
        let arriving = Arriving { from, to, source, bytes, corrupt };
        let first = self.world.now + delivery.after;
        if let Some(later) = delivery.again_after {
            self.counters.duplicated();
            self.world.queue.push(first + later, Action::Datagram(arriving.clone()));
        }
        self.world.queue.push(first, Action::Datagram(arriving));
    }

    /// The fate of a datagram after the firewalls of its sender and its receiver.
    fn pass_firewalls(&mut self, from: usize, to: usize, fate: Fate) -> Fate {
        let now = self.world.now;
        let firewalls = &mut self.world.network.firewalls;
        firewalls.passed(now, from, to);
        if matches!(fate, Fate::Drop(_)) {
            return fate;
        }
        if firewalls.rejects_datagram(now, from, to) {
            return Fate::Drop(DropReason::Blocked);
        }
        firewalls.passed(now, to, from);
        fate
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::scenario::Scenario;

    #[test]
    fn a_datagram_that_cannot_be_sealed_fails_the_run() {
        let scenario = "name = 'x'\nnodes = 2\nduration = '9s'\nsealed = true";
        let mut simulation = Simulation::new(&Scenario::from_toml(scenario).unwrap(), 1).unwrap();
        simulation.run_for(Duration::from_secs(5));
        assert!(simulation.report().passed());
        simulation.send_datagram(0, Transmit { to: address(1), bytes: "no heartbeat".into() });
        assert!(!simulation.report().check("datagrams_sealed").unwrap().pass);
    }
}
