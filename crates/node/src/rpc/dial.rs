//! Orders for new connections, which only the driver can open.

use std::sync::Arc;

use bytes::Bytes;
use headcount_state::MemberId;
use tokio::sync::{Notify, mpsc};

use crate::rpc::admission::{Lane, Slots};
use crate::rpc::pool::Destination;
use crate::rpc::request::PING_SERVICE;
use crate::rpc::turn::Turn;
use crate::transport::meter::Meter;

/// At most this many connections to one member are being replaced at once. The connections of a burst grow old
/// together, and their successors must leave the slots to the calls.
const SUCCESSORS_MAX: usize = 16;

/// At most this many connections to one member stay idle for callers that cannot wait for a handshake. With only one,
/// each peak of their load would fail.
const IDLE_FOR_IMPATIENT_MAX: usize = 8;

/// A request that needs a new connection.
#[derive(Debug)]
pub(crate) struct Dial {
    pub(crate) to: Destination,
    pub(crate) turn: Turn,
    /// Only a call's connection is kept. Other requests are rare, and the member answers them at once, so that a
    /// timeout is the fault of the network.
    pub(crate) upkeep: Option<Upkeep>,
    /// Set for a request that may go on while it makes progress.
    pub(crate) transfer: Option<Meter>,
}

/// What the connection of a call needs to stay available without a caller.
#[derive(Clone, Debug)]
pub(crate) struct Upkeep {
    /// An encoded call to [`PING_SERVICE`].
    pub(crate) ping: Bytes,
    pub(crate) member: MemberId,
    pub(crate) slots: Slots,
    pub(crate) dials: mpsc::WeakUnboundedSender<Dial>,
    /// Tells the connection that this one replaces to close.
    pub(crate) predecessor: Option<Arc<Notify>>,
    /// The caller that opened this connection could not wait for the handshake and the answer. Successors inherit this.
    pub(crate) has_impatient_callers: bool,
    /// If every member keeps this many idle connections to the member, half of its room for them stays free.
    pub(crate) idle_share: usize,
}

impl Upkeep {
    /// The number of connections to the member that may stay idle.
    pub(crate) fn idle_max(&self) -> usize {
        if self.has_impatient_callers {
            self.idle_share.clamp(1, IDLE_FOR_IMPATIENT_MAX)
        } else {
            1
        }
    }

    /// Orders a connection that notifies `replaced` once it can carry calls. Returns false if there is no room.
    pub(crate) fn open_successor(&self, to: Destination, replaced: &Arc<Notify>) -> bool {
        let lane = Lane { service: PING_SERVICE.into(), peer: Some(self.member), depth: 0 };
        let slot = self.slots.try_take(lane, 1).filter(|it| it.held_by_lane() <= SUCCESSORS_MAX);
        let (Some(slot), Some(dials)) = (slot, self.dials.upgrade()) else { return false };
        let (mut turn, ..) = Turn::new(self.ping.clone(), Arc::new(slot));
        turn.is_ping = true;
        let upkeep = Upkeep { predecessor: Some(Arc::clone(replaced)), ..self.clone() };
        dials.send(Dial { to, turn, upkeep: Some(upkeep), transfer: None }).is_ok()
    }
}
