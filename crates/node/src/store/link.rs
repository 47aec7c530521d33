//! Sends the messages of the store through the driver. A datagram is dropped if the driver has much
//! to do.

use std::sync::Arc;

use headcount_state::{MemberId, Name};
use headcount_store::Message;
use headcount_wire::{Request, decode_store_message, encode_store_message};
use tokio::sync::mpsc;

use crate::rpc::client::{Delivery, Requester};
use crate::shared::command::Command;
use crate::transport::meter::Meter;

/// The way from the store to its peers. It does not keep the node running.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) requester: Arc<Requester>,
    pub(crate) commands: mpsc::WeakSender<Command>,
}

impl Link {
    /// Sends a datagram. Returns false if the driver's queue is full.
    pub(super) fn tell(&self, peer: MemberId, message: &Message) -> bool {
        let command = Command::SendStoreNews(peer, encode_store_message(message).into());
        let Some(commands) = self.commands.upgrade() else { return true };
        !matches!(commands.try_send(command), Err(mpsc::error::TrySendError::Full(_)))
    }

    /// Sends a request, and returns its reply.
    pub(super) async fn ask(&self, peer: &Name, message: Message, meter: Meter) -> Option<Message> {
        let delivery = Delivery { transfer: Some(meter), ..Delivery::default() };
        let reply = self.requester.ask(peer.as_str(), Request::Store(message), delivery);
        decode_store_message(&reply.await.ok()?).ok()
    }
}
