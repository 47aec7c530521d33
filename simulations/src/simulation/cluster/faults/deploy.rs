//! A rolling deploy: nodes leave gracefully in turn, stay down, and return.

use std::collections::VecDeque;
use std::time::Duration;

use super::{OngoingFault, Simulation};
use crate::scenario::Fault;

/// As the default of a `leave` fault.
const LEAVE_DEADLINE: Duration = Duration::from_secs(10);

impl Simulation {
    /// Starts the node that is `down`, or lets the next node leave.
    pub(super) fn continue_deploy(
        &mut self,
        number: usize,
        down: Option<usize>,
        mut left: VecDeque<usize>,
    ) {
        let Some(Fault::Extra(fault)) = self.world.scenario.faults.get(number) else { return };
        let [down_for, wait] = fault.deploy_times();
        let memory = fault.memory;
        let now = self.world.now;

        if let Some(node) = down {
            if self.world.nodes[node].running.as_ref().is_some_and(|running| running.leaving) {
                self.stop(node);
            }
            self.world.nodes[node].uses_kept = memory;
            self.start(node);
            if !left.is_empty() {
                self.continue_at(now + wait, number, OngoingFault::Deploy { down: None, left });
            }
            return;
        }

        // A node that is down has yet to start, or belongs to another fault.
        while let Some(node) = left.pop_front() {
            if self.apply_to(number, &[node], |sim, node| sim.begin_leave(node, LEAVE_DEADLINE)) {
                return self.continue_at(
                    now + down_for,
                    number,
                    OngoingFault::Deploy { down: Some(node), left },
                );
            }
            self.fault_log.deploy_skipped(number, node);
        }
    }
}
