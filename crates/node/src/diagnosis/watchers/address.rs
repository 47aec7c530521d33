//! Warns in the log that members cannot reach this node's advertised address. A link may fail again
//! and again, so each address gets one warning.

use std::collections::VecDeque;
use std::net::SocketAddr;

use headcount_state::Time;
use headcount_swim::{Engine, Members};

use crate::diagnosis::LogFields;
use crate::diagnosis::rules::of_own_address;

/// A peer reports a member after this many periods without contact. So an earlier report is about
/// the previous address or process.
const REPORT_PERIODS: u32 = 15;

/// A member changes its report only every ten periods. So for this long after its return from a
/// partition, its report may be outdated, and must not use up the only warning.
const RETURN_PERIODS: u32 = 12;

/// At most this many addresses are remembered, the latest ones.
const ADDRESSES_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct AddressWarning {
    /// The advertised address, and since when this process has it.
    current: Option<(SocketAddr, Time)>,
    warned: VecDeque<SocketAddr>,
}

impl AddressWarning {
    pub(super) fn check(&mut self, now: Time, engine: &Engine, members: &Members) {
        let address = engine.table().own_attributes().address;
        self.current.take_if(|(known, _)| *known != address);
        let (_, since) = *self.current.get_or_insert((address, now));
        let is_new = now.since(since) < engine.config().period * REPORT_PERIODS;
        // `Event::NotReached` has its own warning about the address.
        if is_new || engine.is_not_reached() || self.warned.contains(&address) {
            return;
        }

        let Some(own) = members.shared(engine.table().own_id()) else { return };
        let mut reporters = own.unreachable_from().iter().filter_map(|id| engine.table().get(*id));
        let return_time = engine.config().period * RETURN_PERIODS;
        if reporters.any(|reporter| now.since(reporter.since) >= return_time)
            && let Some(problem) = of_own_address(own, members)
        {
            problem.log(LogFields::default());
            self.warned.truncate(ADDRESSES_MAX - 1);
            self.warned.push_front(address);
        }
    }
}
