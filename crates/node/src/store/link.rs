//! Sends the messages of the store through the driver. A message is dropped if the driver has much to do.

use std::net::SocketAddr;

use headcount_state::MemberId;
use headcount_store::Message;
use headcount_wire::{
    ClusterId, Request, decode_store_message, encode_request, encode_store_message,
};
use tokio::sync::{mpsc, oneshot};

use crate::command::{Ask, Command};

/// The way from the store to its peers. It does not keep the node running.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) cluster: ClusterId,
    pub(crate) commands: mpsc::WeakSender<Command>,
}

impl Link {
    /// Sends a datagram.
    pub(super) fn tell(&self, peer: MemberId, message: &Message) {
        self.command(Command::SendStoreNews(peer, encode_store_message(message).into()));
    }

    /// Sends a request, and returns its reply.
    pub(super) async fn ask(&self, to: SocketAddr, message: Message) -> Option<Message> {
        let (reply, answer) = oneshot::channel();
        let request = encode_request(self.cluster, &Request::Store(message));
        self.command(Command::Ask(Ask { to, request, reply, kept: None, is_prompt: true }));
        decode_store_message(&answer.await.ok()?.ok()?.body()?).ok()
    }

    fn command(&self, command: Command) {
        if let Some(commands) = self.commands.upgrade() {
            let _ = commands.try_send(command);
        }
    }
}
