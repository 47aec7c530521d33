//! Sends the command of an operator to any node, without joining its cluster.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_wire::{ClusterId, Operation};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::inspector::{BUSY_PAUSE, InspectError, Inspector, invalid, replace_controls};
use super::operation::{Command, Entry, Outcome};
use crate::base::release::is_too_old;
use crate::base::task::BoxedCall;
use crate::rpc::request::{Reply, read_reply};
use crate::transport::connection::Connection;

/// A list has broken off after this time without progress.
const STALL_TIME: Duration = Duration::from_secs(10);

/// A request gets the time that it takes at this rate, which is half of 64 kbit/s. Its progress
/// cannot be seen, because the kernel takes it at once.
const UPLOAD_BYTES_PER_SECOND: usize = 4_000;

/// The entries that follow an [`Outcome::List`].
#[derive(Debug)]
pub struct Pages(Connection<TcpStream>);

impl Pages {
    /// The next entries, or none at the end.
    ///
    /// # Errors
    /// The connection has closed or stalled first.
    pub async fn next(&mut self) -> Result<Vec<Entry>, InspectError> {
        let meter = self.0.meter().clone();
        meter.set_patience(STALL_TIME);
        match meter.timeout(STALL_TIME, read_reply(&mut self.0)).await {
            Some(Ok((Reply::Body(page), _))) => {
                Ok(Operation::decode_reply(&page).map_err(invalid)?.entries)
            }
            Some(_) => Err(InspectError::BrokeOff),
            None => Err(InspectError::Silent(STALL_TIME)),
        }
    }
}

impl Inspector {
    /// Has the node at the first of these addresses carry out a command. Sends nothing unencrypted
    /// that [needs a key](Command::needs_key). Large entries extend the deadline.
    ///
    /// # Errors
    /// See [`InspectError`]. After `Silent`, `BrokeOff` and `Io`, a change may have been made.
    pub fn operate<'a>(
        &'a self,
        addresses: &'a [SocketAddr],
        command: &'a Command,
        entries: Vec<Entry>,
        deadline: Duration,
    ) -> BoxedCall<'a, Result<(Outcome, Pages), InspectError>> {
        Box::pin(async move {
            let sender = if command.needs_key() { self.encrypting()? } else { self.clone() };
            let document = serde_json::to_string(command).map_err(invalid)?;
            let request =
                Operation { document, entries }.encode_request(ClusterId::of(&self.cluster));
            let deadline =
                deadline + Duration::from_secs((request.len() / UPLOAD_BYTES_PER_SECOND) as u64);

            let mut too_late = InspectError::Silent(deadline);
            let sending = async {
                loop {
                    match sender.send(addresses, &request).await {
                        Err(InspectError::Busy) => too_late = InspectError::Busy,
                        reply => return reply,
                    }
                    sleep(BUSY_PAUSE).await;
                }
            };
            let sent = timeout(deadline, sending).await;
            let (reply, connection) = match sent.map_err(|_| too_late)? {
                Err(InspectError::Closed(_)) => {
                    return Err(self.why_closed(addresses, deadline).await);
                }
                sent => sent?,
            };

            let document = Operation::decode_reply(&reply).map_err(invalid)?.document;
            let mut outcome = serde_json::from_str(&document).map_err(invalid)?;
            replace_controls(&mut outcome);
            Ok((serde_json::from_value(outcome).map_err(invalid)?, Pages(connection)))
        })
    }

    /// A node also closes the connection if it is of another cluster, or of an unsupported release.
    async fn why_closed(&self, addresses: &[SocketAddr], deadline: Duration) -> InspectError {
        match self.inspect_at(addresses, deadline).await {
            Ok(found) if found.view.release.as_deref().is_some_and(is_too_old) => {
                InspectError::OldRelease(found.view.release)
            }
            Ok(_) | Err(InspectError::Refused) => InspectError::BrokeOff,
            Err(error) => error,
        }
    }
}
