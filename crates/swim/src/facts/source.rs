//! Which peers a new process asks for the facts that it has missed.
//!
//! A peer that restarted at the same time may know as little as this process. So the process asks
//! the first member on another host, and later each one that has been running longer than all that
//! it has asked. Comparing hashes cannot replace this, because a node must also know when it has
//! caught up.

use headcount_state::{MemberId, Table, Time};
use headcount_wire::{Heartbeat, PROTOCOL};

use crate::shared::hosts::other_hosts;

/// A peer must have started this much earlier to count as running longer. Heartbeats have uptimes
/// in whole seconds.
const LEAD_MIN_MS: i64 = 2_000;

/// The longest-running member on another host whose facts this process has merged completely.
#[derive(Debug, Default)]
pub(crate) struct FactsSource {
    /// When that member started, by this node's clock. It may be before the clock's zero.
    started_ms: Option<i64>,
}

impl FactsSource {
    /// The source of a node that was given the members of a running cluster. No peer is better.
    pub(crate) const BEST: FactsSource = FactsSource { started_ms: Some(i64::MIN) };

    pub(crate) fn is_known(&self) -> bool {
        self.started_ms.is_some()
    }

    /// Whether the sender of a heartbeat may know more than the source.
    pub(crate) fn is_surpassed_by(&self, now: Time, heartbeat: &Heartbeat) -> bool {
        self.started_ms.is_none_or(|source| started_ms(now, heartbeat) + LEAD_MIN_MS < source)
    }

    /// This node has merged all facts of the sender of a heartbeat.
    pub(crate) fn record(&mut self, now: Time, heartbeat: &Heartbeat) {
        let sender = started_ms(now, heartbeat);
        self.started_ms = Some(self.started_ms.map_or(sender, |source| source.min(sender)));
    }
}

/// Whether a member has no protocol version in common with this node. Its record can arrive in a
/// datagram, but it cannot exchange facts with this node.
pub(crate) fn is_incompatible(table: &Table, id: MemberId) -> bool {
    table.get(id).is_some_and(|record| record.attributes.protocol.common(PROTOCOL).is_none())
}

/// The live members that can become the [`FactsSource`].
pub(crate) fn possible_sources(table: &Table) -> impl Iterator<Item = MemberId> {
    other_hosts(table).filter(|id| !is_incompatible(table, *id))
}

fn started_ms(now: Time, heartbeat: &Heartbeat) -> i64 {
    let uptime_ms = heartbeat.vitals.map_or(0, |vitals| vitals.uptime.as_millis());
    now.as_millis() as i64 - uptime_ms as i64
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use headcount_wire::Vitals;

    use super::*;
    use crate::shared::fixture::heartbeat;

    fn running_for(seconds: u64) -> Heartbeat {
        let vitals = Vitals { load: None, uptime: Duration::from_secs(seconds), warning: 0 };
        Heartbeat { vitals: Some(vitals), ..heartbeat(1) }
    }

    #[test]
    fn only_a_peer_that_started_clearly_earlier_is_a_better_source_of_facts() {
        let (mut source, later) = (FactsSource::default(), Time::from_millis(60_000));
        assert!(source.is_surpassed_by(Time::ZERO, &running_for(0)));
        source.record(Time::ZERO, &running_for(100));
        source.record(Time::ZERO, &running_for(1));
        let surpasses = |seconds| source.is_surpassed_by(later, &running_for(seconds));
        assert_eq!([100, 161, 163].map(surpasses), [false, false, true]);
        assert!(!FactsSource::BEST.is_surpassed_by(later, &running_for(u32::MAX.into())));
    }
}
