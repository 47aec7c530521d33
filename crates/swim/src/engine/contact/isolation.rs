//! Whether this node is isolated: it expects other members, and is in contact with none.
//!
//! ```text
//!   no heartbeat for 3 periods ──> Isolated ─┬─ a heartbeat ──────────────────> Reconnected
//!                                            └─ no member or seed is missing ─> alone, but not isolated
//! ```
//! With `swim` and `lifeguard`, the periods are the longest adaptive ones, and a probe must have
//! failed in the silence. An agent that hears its own sessions is not isolated, because it still
//! judges members.

use headcount_state::Time;

use crate::detector::FailureDetector;
use crate::engine::Engine;
use crate::event::Event;
use crate::view::partition::IsolationEnd;

#[derive(Debug, Default)]
pub(in crate::engine) struct Isolation {
    /// [`Event::Isolated`] has not been followed by [`Event::Reconnected`] yet.
    is_reported: bool,
    /// Until then the current silence is no isolation, because this node stood still itself.
    grace: Option<Time>,
}

impl Engine {
    /// After a stall of this node. The peers may have been paused too, so they get a period to
    /// answer. That happens once in each silence, so that a node that keeps stalling still reports
    /// its isolation.
    pub(in crate::engine) fn postpone_isolation(&mut self, now: Time) {
        if !self.shared.isolated {
            self.isolation.grace.get_or_insert(now + self.shared.config.period);
        }
    }

    /// Once per period. `is_silent`: this node has heard nobody for too long.
    pub(in crate::engine) fn check_isolation(&mut self, now: Time, is_silent: bool) {
        let is_silent = is_silent && self.isolation.grace < Some(now);
        let expects_others = !self.shared.peers.is_empty()
            || (self.shared.table.occupancy().roster > 0
                && (self.shared.independent_members().1 > 0
                    || self.reconnect.misses_seed(&self.shared.at(now))));
        self.shared.isolated = self.shared.table.is_member() && is_silent && expects_others;
        if self.shared.isolated && !std::mem::replace(&mut self.isolation.is_reported, true) {
            self.events.push_back(Event::Isolated);
        }
        if !self.shared.isolated {
            self.detect(now, FailureDetector::end_isolation);
        }
    }

    /// A frame of another process has arrived.
    pub(in crate::engine) fn end_silence(&mut self, now: Time) {
        let silence = now.since(self.shared.last_heard);
        self.detect(now, FailureDetector::silence_ends);
        self.shared.last_heard = now;
        self.isolation.grace = None;
        if std::mem::take(&mut self.isolation.is_reported) {
            self.events.push_back(Event::Reconnected);
        }
        if std::mem::take(&mut self.shared.isolated) {
            if silence > self.shared.config.detection_time {
                self.view.isolation_end = IsolationEnd::at(now);
            }
            self.detect(now, FailureDetector::end_isolation);
        }
    }
}
