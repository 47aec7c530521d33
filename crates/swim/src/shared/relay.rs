//! Pings relayed for other members.
//!
//! ```text
//!   sender ── ping-req ──> relay ── ping ──> subject
//!          <───── ack ────       <── ack ───          in time
//!          <──── nack ────                            at 80 % of the probe timeout (Lifeguard)
//! ```

use std::time::Duration;

use headcount_wire::{Body, Target};

use crate::config::Config;
use crate::shared::context::Context;
use crate::shared::outbox::Outgoing;
use crate::shared::pings::{Ack, Purpose, RelayFor};

impl Context<'_> {
    /// Pings `target` for another member. Both must be members, and the ping goes where the table
    /// has the target, so that nobody can aim this node's pings. A process may ask for a ping to
    /// itself, even if it has failed, to learn whether its address is right.
    pub(crate) fn relay_ping(&mut self, sender: RelayFor, target: Target, want_nack: bool) {
        let itself = sender.id == target.id;
        if !itself && !self.table.is_peer(sender.id) {
            return;
        }
        let record = self.table.get(target.id).filter(|record| itself || record.is_live());
        let known = record.map(|record| Target::of(target.id, record.claim.life()));
        if target.id == self.table.own_id() || known != Some(target) {
            // There is no target, but the sender learns that this node hears it.
            if want_nack {
                self.send_nack(sender);
            }
            return;
        }
        let period = self.config.period;
        let timeout = if want_nack { nack_delay(self.config) } else { period };
        if !self.ping(target.id, Purpose::Relay(sender, want_nack), timeout, period) {
            self.stats.relays_dropped += 1;
        }
    }

    /// The target of a relayed ping answered.
    pub(crate) fn forward_ack(&mut self, sender: RelayFor, ack: &Ack) {
        let responder = Some(ack.responder);
        let not_me = ack.not_me;
        let body = Body::Ack { nonce: sender.nonce, responder, not_me };
        self.send(Outgoing::new(sender.address, Some(sender.id), body));
    }

    pub(crate) fn send_nack(&mut self, sender: RelayFor) {
        let nack = Body::Nack { nonce: sender.nonce };
        self.send(Outgoing::new(sender.address, Some(sender.id), nack));
    }
}

/// 80 % of the probe timeout, or of the rest of the sender's period if that is shorter: the nack
/// must arrive before the sender judges its probe.
fn nack_delay(config: &Config) -> Duration {
    let left = config.period.saturating_sub(config.probe_timeout);
    config.probe_timeout.min(left).mul_f64(0.8)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use headcount_state::Status;

    use super::*;
    use crate::lifecycle::LifeCycle;
    use crate::shared::SharedState;
    use crate::shared::fixture::{
        START, address, after, bodies, id, life, set_status, shared_state,
    };

    fn relay(shared: &mut SharedState, sender: usize, target: usize, want_nack: bool) {
        let sender = RelayFor { id: id(sender), address: address(sender), nonce: 7 };
        shared.at(START).relay_ping(sender, Target::of(id(target), life(target)), want_nack);
    }

    #[test]
    fn pings_are_relayed_between_live_peers_or_back_to_the_sender() {
        let mut shared = shared_state(4);
        set_status(&mut shared, 3, Status::Failed);
        let mut sent = |sender, target, want_nack| {
            relay(&mut shared, sender, target, want_nack);
            bodies(&mut shared)
        };
        assert_matches!(sent(1, 2, true)[..], [Body::Ping { .. }]);
        assert_matches!(sent(3, 3, true)[..], [Body::Ping { .. }]);
        assert_eq!(sent(3, 2, true), []);
        for target in [0, 3, 9] {
            assert_eq!(sent(1, target, true), [Body::Nack { nonce: 7 }]);
            assert_eq!(sent(1, target, false), []);
        }
    }

    #[test]
    fn a_nack_is_due_at_80_percent_of_the_probe_timeout() {
        let mut shared = shared_state(3);
        relay(&mut shared, 1, 2, true);
        assert_eq!(shared.pings.due(), Some(after(400)));
    }

    #[test]
    fn requests_beyond_1024_pending_pings_are_dropped_and_counted() {
        let mut shared = shared_state(3);
        (0..1_026).for_each(|_| relay(&mut shared, 1, 2, false));
        assert_eq!((bodies(&mut shared).len(), shared.stats.relays_dropped), (1_024, 2));
    }
}
