//! Freezes and clock drifts, of which a node can have several at once.

use super::{OngoingFault, Simulation};
use crate::scenario::{Fault, FreezeFault};

impl Simulation {
    /// Returns whether the node has a process.
    pub(super) fn freeze_for(&mut self, fault: usize, node: usize, freeze: &FreezeFault) -> bool {
        self.freeze(node, freeze.timers, freeze.drain);
        self.world.nodes[node].freeze.as_mut().is_some_and(|freeze| freeze.faults.insert(fault))
    }

    /// The process continues, unless another fault keeps it frozen.
    pub(super) fn thaw_for(&mut self, fault: usize, node: usize) {
        let Some(freeze) = &mut self.world.nodes[node].freeze else { return };
        if freeze.faults.remove(&fault) && freeze.faults.is_empty() {
            self.thaw(node);
        }
    }

    /// The wall clocks of these hosts jump, and each monotonic clock gets the latest of its lasting
    /// drifts.
    pub(super) fn set_clocks(&mut self, nodes: &[usize], jump_us: i64) {
        for node in nodes {
            let drifts = self.ongoing.iter().filter_map(|(number, ongoing)| {
                match (ongoing, self.world.scenario.faults.get(*number)?) {
                    (OngoingFault::Drift(nodes), Fault::Clock(clock))
                        if clock.drift != 0.0 && nodes.contains(node) =>
                    {
                        Some(clock)
                    }
                    _ => None,
                }
            });
            let drift = drifts.max_by_key(|clock| clock.at).map_or(0.0, |clock| clock.drift);
            self.world.nodes[*node].set_clocks(
                self.world.now,
                jump_us,
                (drift * 1e6).round() as i64,
            );
            self.drain_engine(*node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scenario;
    use crate::ground_truth::fixture::at;

    /// A measure that grows while the fault with this number has an effect.
    fn effect(simulation: &mut Simulation, number: usize) -> f64 {
        let is_own =
            |name: &str| name.contains(&format!("fault_{number}_")) && name.ends_with("_messages");
        simulation
            .report()
            .metrics
            .iter()
            .filter(|(name, _)| is_own(name))
            .map(|(_, count)| count)
            .sum()
    }

    #[test]
    fn each_lasting_fault_outlasts_another_of_its_kind_and_ends_at_its_own_time() {
        let kinds = "'partition'; 'cut', to = ['n1']; 'delay', by = '5ms'; 'loss', rate = 0.5; 'duplicate', rate = 0.5; \
            'corrupt', rate = 0.5; 'gilbert', enter = 0.5, leave = 0.5; 'reorder', rate = 0.5, by = '5ms'; \
            'latency', latency = '5ms'; 'mtu', bytes = 68; 'block', protocol = 'udp'; 'streams', how = 'cut'; \
            'slow', per_message = '1ms'; 'freeze'; 'clock', drift = 0.01; 'port_mapping'; 'second_address'; 'sidecar'; \
            'reject'; 'reject_new_flows'; 'load_balancer'; 'bandwidth', kbit_per_s = 99, queue = '1s'; \
            'loss', rate = 0.5, to = ['n1']; 'latency', latency = '5ms', to = ['n1']";
        let mut wrong = Vec::new();
        for (kind, (longer, ends)) in
            kinds.split("; ").flat_map(|kind| [(kind, (0, [50, 30])), (kind, (1, [30, 50]))])
        {
            let nodes = if kind.contains("to =") { "" } else { ", nodes = ['n1']" };
            let fault =
                |at, until| format!("{{ kind = {kind}{nodes}, at = '{at}s', until = '{until}s' }}");
            // A join opens streams.
            let faults =
                [fault(10, ends[0]), fault(20, ends[1]), "{ kind = 'add', at = '40s' }".to_owned()]
                    .join(", ");
            let text = format!(
                "name = 'x'\nnodes = 4\nstart.seeds = 2\nduration = '70s'\nfaults = [{faults}]"
            );
            let mut simulation = Simulation::new(&Scenario::from_toml(&text).unwrap(), 1).unwrap();
            let acts = [(31, 49), (51, 69)].map(|(from, to)| {
                simulation.run_until(at(from));
                let before = effect(&mut simulation, longer);
                simulation.run_until(at(to));
                let node = &simulation.world.nodes[1];
                node.freeze.is_some()
                    || node.fast_ppm != 0
                    || effect(&mut simulation, longer) > before
            });
            wrong.extend((acts != [true, false]).then_some((kind, ends, acts)));
        }
        assert_eq!(wrong, []);
    }
}
