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
    /// Pings `target` for another member. Both must be members, and the ping goes where the table has
    /// the target, so that nobody can aim this node's pings. A process may ask for a ping to itself, even
    /// if it has failed, to learn whether its address is right.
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
        let (responder, not_me) = (Some(ack.responder), ack.not_me);
        let body = Body::Ack { nonce: sender.nonce, responder, not_me };
        self.send(Outgoing::new(sender.address, Some(sender.id), body));
    }

    pub(crate) fn send_nack(&mut self, sender: RelayFor) {
        let nack = Body::Nack { nonce: sender.nonce };
        self.send(Outgoing::new(sender.address, Some(sender.id), nack));
    }
}

/// 80 % of the probe timeout, or of the rest of the sender's period if that is shorter: the nack must
/// arrive before the sender judges its probe.
fn nack_delay(config: &Config) -> Duration {
    let left = config.period.saturating_sub(config.probe_timeout);
    config.probe_timeout.min(left).mul_f64(0.8)
}
