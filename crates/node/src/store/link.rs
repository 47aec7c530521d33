//! Sends the messages of the store through the driver. A datagram is dropped if the driver has much
//! to do.

use std::sync::Arc;

use headcount_state::{MemberId, Name};
use headcount_store::{Message, Update};
use headcount_wire::{Request, decode_store_message, encode_store_message};
use tokio::sync::mpsc;

use crate::published::command::Command;
use crate::rpc::client::{Delivery, Requester};
use crate::transport::meter::Meter;

/// A larger request is a transfer, whose timeout follows its progress.
const POOLED_BYTES_MAX: usize = 128 << 10;
const POOLED_DIGESTS_MAX: usize = 2_048;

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
        self.send(peer, message, Delivery { transfer: Some(meter), ..Delivery::default() }).await
    }

    /// As [`Link::ask`], over a connection that stays open if the request is small.
    pub(super) async fn ask_often(&self, peer: &Name, message: Message) -> Option<Message> {
        let bytes: usize = message.updates.iter().map(Update::len).sum();
        if bytes > POOLED_BYTES_MAX || message.held.len() > POOLED_DIGESTS_MAX {
            return self.ask(peer, message, Meter::default()).await;
        }
        let delivery = Delivery { is_pooled: true, is_repeatable: true, ..Delivery::default() };
        self.send(peer, message, delivery).await
    }

    async fn send(&self, peer: &Name, message: Message, delivery: Delivery) -> Option<Message> {
        let reply = self.requester.ask(peer.as_str(), Request::Store(message), delivery);
        decode_store_message(&reply.await.ok()?).ok()
    }
}
