//! Answers the commands of operators. They have slots of their own, so that they keep out neither
//! members nor inspectors.

use std::time::Duration;

use headcount_wire::{CALL_FAILURE_BIT, Operation, Refusal, encode_refusal};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;

use crate::handle::WeakNode;
use crate::rpc::CallState;
use crate::rpc::request::write_reply;
use crate::status::operation::{Answer, Command, Outcome, Turns, carry_out, without_entries};
use crate::transport::connection::Connection;

/// At most this many commands run at once, of those that need a key and of the others. Each list holds
/// a copy of its keys.
const COMMANDS_MAX: usize = 8;

/// A page ends with the entry that reaches this size.
const PAGE_BYTES: usize = 64 << 10;

/// A caller that reads nothing for this long loses its connection.
const STALL_TIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Operations {
    with_key: Semaphore,
    without_key: Semaphore,
    turns: Turns,
}

impl Default for Operations {
    fn default() -> Operations {
        let [with_key, without_key] = [(); 2].map(|()| Semaphore::new(COMMANDS_MAX));
        Operations { with_key, without_key, turns: Turns::default() }
    }
}

impl Operations {
    /// Returns `None` if the caller has stalled or gone, or the node has.
    pub(super) async fn answer<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        connection: &mut Connection<S>,
        Operation { document, entries }: Operation,
        node: &WeakNode,
        calls: &CallState,
    ) -> Option<()> {
        connection.meter().set_patience(STALL_TIME);
        let invalid = |text: &str| without_entries(Outcome::Invalid(text.to_owned()));
        let Ok(command) = serde_json::from_str::<Command>(&document) else {
            let answer = invalid("this node does not know this command; upgrade it");
            return self.send(connection, answer).await;
        };
        // Also from this host, whose users may have no right to the agent's store.
        if command.needs_key() && !connection.is_encrypted() {
            let answer =
                invalid("this command needs an encrypted connection; pass the cluster's key");
            return self.send(connection, answer).await;
        }
        let slots = if command.needs_key() { &self.with_key } else { &self.without_key };
        let Ok(_slot) = slots.try_acquire() else {
            calls.overload.refused_inspector();
            return write(connection, CALL_FAILURE_BIT, &encode_refusal(&Refusal::Overloaded))
                .await;
        };
        let answer = carry_out(&node.upgrade()?, command, entries, &self.turns).await;
        self.send(connection, answer).await
    }

    async fn send<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        connection: &mut Connection<S>,
        (outcome, mut entries): Answer,
    ) -> Option<()> {
        let document = serde_json::to_string(&outcome).ok()?;
        write(connection, 0, &Operation { document, entries: Vec::new() }.encode_reply()).await?;
        let mut has_more = matches!(outcome, Outcome::List { .. });
        while has_more {
            let (mut page, mut bytes) = (Operation::default(), 0);
            while bytes < PAGE_BYTES
                && let Some(entry) = entries.next()
            {
                bytes += entry.member.len() + entry.map.len() + entry.key.len() + entry.value.len();
                page.entries.push(entry);
            }
            has_more = !page.entries.is_empty();
            write(connection, 0, &page.encode_reply()).await?;
            self.turns.take().await;
        }
        Some(())
    }
}

async fn write<S: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<S>,
    flags: u32,
    reply: &[u8],
) -> Option<()> {
    let meter = connection.meter().clone();
    meter.timeout(STALL_TIME, write_reply(connection, flags, reply)).await?.ok()
}
