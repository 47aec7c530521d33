//! Datagrams that arrive through a tunnel, and the answers that go back on the same stream.

use std::net::SocketAddr;

use bytes::Bytes;
use headcount_state::{MemberId, Time};
use headcount_wire::{Body, DatagramMessage, TUNNEL_BYTES};

use crate::engine::Engine;
use crate::engine::incoming::receive::Source;

impl Engine {
    /// Handles the datagrams in a frame of `peer`.
    pub(in crate::engine) fn receive_tunneled(
        &mut self,
        now: Time,
        source: Source,
        peer: MemberId,
        datagrams: &[Bytes],
    ) {
        for bytes in datagrams {
            match DatagramMessage::decode(self.shared.config.cluster, bytes, Some(&self.attributes))
            {
                Ok(datagram) if datagram.heartbeat.sender.id == peer => {
                    self.receive_datagram(now, source, datagram);
                }
                Ok(_) => self.shared.stats.malformed_rejected += 1,
                Err(error) => self.count_refused(&error),
            }
        }
    }

    /// Handles the datagrams of a caller, and returns the answers. They need no trust in any
    /// address, because they use the caller's connection.
    pub(in crate::engine) fn answer_tunneled(
        &mut self,
        now: Time,
        address: SocketAddr,
        peer: MemberId,
        datagrams: &[Bytes],
    ) -> Vec<Bytes> {
        let mut others = std::mem::take(&mut self.shared.outbox);
        self.receive_tunneled(now, Source::Caller(address), peer, datagrams);
        let mut answers = Vec::new();
        let mut room = TUNNEL_BYTES;
        while let Some(mut outgoing) = self.shared.outbox.pop() {
            // A ping must test the peer's recorded address.
            if outgoing.peer != Some(peer) || matches!(outgoing.body, Body::Ping { .. }) {
                others.push(outgoing, &mut self.shared.stats);
            } else if let Some(datagram) = self.pack(now, &mut outgoing) {
                match room.checked_sub(datagram.len()) {
                    Some(left) => {
                        room = left;
                        answers.push(datagram.finish());
                    }
                    None => self.shared.stats.tunnel_dropped += 1,
                }
            }
        }
        self.shared.outbox = others;
        self.shared.stats.datagrams_tunneled += answers.len() as u64;
        answers
    }
}
