//! Asks the driver for new connections, which only the driver can open.

use std::sync::Arc;

use headcount_state::MemberId;
use headcount_wire::EncodedRequest;
use tokio::sync::{Notify, mpsc};

use crate::rpc::admission::{Lane, Slots};
use crate::rpc::attempt::Attempt;
use crate::rpc::pool::Destination;
use crate::rpc::request::PING_SERVICE;
use crate::transport::meter::Meter;

/// At most this many connections to one member are replaced at once. Connections from one burst
/// expire together, and replacing them all would take the slots that calls need.
const SUCCESSORS_MAX: usize = 16;

/// At most this many connections to one member stay idle for callers whose deadlines are too short
/// for a handshake. With a single idle connection, their concurrent calls would fail.
const IDLE_FOR_IMPATIENT_MAX: usize = 8;

/// A request that needs a new connection.
#[derive(Debug)]
pub(crate) struct Dial {
    pub(crate) to: Destination,
    pub(crate) attempt: Attempt,
    /// Set for calls, whose connections are pooled. Other requests are rare and are answered at
    /// once, so their timeouts indicate a network fault.
    pub(crate) keep_alive: Option<KeepAlive>,
    /// Set for a transfer, whose timeout is extended while this meter shows progress.
    pub(crate) transfer: Option<Meter>,
}

/// The state with which a pooled connection keeps itself open, and opens its successor.
#[derive(Clone, Debug)]
pub(crate) struct KeepAlive {
    /// A call to [`PING_SERVICE`].
    pub(crate) ping: EncodedRequest,
    pub(crate) member: MemberId,
    pub(crate) slots: Slots,
    pub(crate) dials: mpsc::WeakUnboundedSender<Dial>,
    /// Notified once this connection is ready, to close the connection that it replaces.
    pub(crate) predecessor: Option<Arc<Notify>>,
    /// The caller that opened this connection gave up before the first reply. Successors inherit
    /// this flag.
    pub(crate) has_impatient_callers: bool,
    /// This node's share of the peer's limit on idle connections: half of that limit, divided by
    /// the cluster size.
    pub(crate) idle_share: usize,
}

impl KeepAlive {
    /// The number of connections to the member that may stay idle.
    pub(crate) fn idle_max(&self) -> usize {
        if self.has_impatient_callers {
            self.idle_share.clamp(1, IDLE_FOR_IMPATIENT_MAX)
        } else {
            1
        }
    }

    /// Requests a new connection, which notifies `replaced` once it can carry calls. Returns false
    /// if no slot is available, or the node has stopped.
    pub(crate) fn open_successor(&self, to: Destination, replaced: &Arc<Notify>) -> bool {
        let lane = Lane { service: PING_SERVICE.into(), peer: Some(self.member), depth: 0 };
        let slot = self.slots.try_take(lane, 1).filter(|it| it.held_by_lane() <= SUCCESSORS_MAX);
        let (Some(slot), Some(dials)) = (slot, self.dials.upgrade()) else { return false };
        let (mut attempt, ..) = Attempt::new(self.ping.clone(), Arc::new(slot));
        attempt.is_ping = true;
        let keep_alive = KeepAlive { predecessor: Some(Arc::clone(replaced)), ..self.clone() };
        dials.send(Dial { to, attempt, keep_alive: Some(keep_alive), transfer: None }).is_ok()
    }
}
