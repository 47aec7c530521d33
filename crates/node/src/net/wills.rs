//! The streams that carry wills, and the port probes of a process that may have died.
//!
//! The engine and the presence decide everything, and bound the number of streams. They have no
//! time limit.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_swim::{Will, WillId};
use headcount_wire::ClusterId;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::base::task::boxed;
use crate::transport::Transport;
use crate::transport::connection::{Connection, StreamKeys};

/// Any byte takes a will back.
const TAKE_BACK: [u8; 1] = [0];

/// What the engine or the presence must know.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum WillInput {
    Ended { id: WillId, in_order: bool },
    PortProbeRefused(WillId),
    ConnectionRefused(SocketAddr),
}

/// The tasks. Dropping this ends their streams and takes no will back, so others see the node fail.
#[derive(Debug)]
pub(crate) struct Wills {
    cluster: ClusterId,
    /// The timeout for opening a stream, and for a port probe.
    dial: Duration,
    tasks: JoinSet<Option<WillInput>>,
    /// Tells the task of each stream to close it.
    close: BTreeMap<WillId, oneshot::Sender<()>>,
}

impl Wills {
    pub(crate) fn new(cluster: ClusterId, dial: Duration) -> Wills {
        Wills { cluster, dial, tasks: JoinSet::new(), close: BTreeMap::new() }
    }

    /// The next input; `None` if no task runs. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<WillInput> {
        loop {
            let Ok(Some(input)) = self.tasks.join_next().await? else { continue };
            if let WillInput::Ended { id, .. } = &input {
                self.close.remove(id);
            }
            return Some(input);
        }
    }

    pub(crate) fn close(&mut self, id: WillId) {
        // The task may have ended.
        _ = self.close.remove(&id).map(|close| close.send(()));
    }

    /// Watches the stream on which another member gave its will.
    pub(crate) fn keep<S>(&mut self, id: WillId, mut connection: Connection<S>)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let closed = self.closed(id);
        self.tasks.spawn(boxed(async move {
            let in_order = wait_for_end(&mut connection, closed).await;
            Some(WillInput::Ended { id, in_order })
        }));
    }

    pub(crate) fn give(
        &mut self,
        id: WillId,
        to: SocketAddr,
        will: Will,
        keys: StreamKeys,
        transport: &impl Transport,
    ) {
        let request = will.encode_request(self.cluster);
        let closed = self.closed(id);
        let dial = self.dial;
        let attempts: Vec<_> = keys.order().iter().map(|_| transport.connect(to)).collect();
        self.tasks.spawn(boxed(async move {
            // Boxed, so that a task which waits for months does not keep the memory of its
            // handshake.
            let open = Box::pin(Connection::open(&keys, attempts));
            if let Ok(Ok(mut connection)) = timeout(dial, open).await
                && connection.write_all(&request).await.is_ok()
            {
                wait_for_end(&mut connection, closed).await;
                // Fails only if the stream is gone.
                let _ = connection.write_all(&TAKE_BACK).await;
            }
            Some(WillInput::Ended { id, in_order: false })
        }));
    }

    pub(crate) fn probe_ports(&mut self, id: WillId, to: SocketAddr, transport: &impl Transport) {
        let datagram = transport.refuses_datagrams(to);
        let stream = transport.connect(to);
        let refused =
            timeout(
                self.dial,
                async move { datagram.await && stream.await.is_err_and(is_refusal) },
            );
        self.tasks.spawn(boxed(async move {
            (refused.await == Ok(true)).then_some(WillInput::PortProbeRefused(id))
        }));
    }

    pub(crate) fn probe_listener(&mut self, to: SocketAddr, transport: &impl Transport) {
        let stream = timeout(self.dial, transport.connect(to));
        self.tasks.spawn(boxed(async move {
            stream.await.ok()?.is_err_and(is_refusal).then_some(WillInput::ConnectionRefused(to))
        }));
    }

    fn closed(&mut self, id: WillId) -> oneshot::Receiver<()> {
        let (close, closed) = oneshot::channel();
        self.close.insert(id, close);
        closed
    }
}

fn is_refusal(error: io::Error) -> bool {
    error.kind() == io::ErrorKind::ConnectionRefused
}

/// Waits until either side is done with the stream. True if the other has ended it in order,
/// without another byte.
async fn wait_for_end<S>(connection: &mut Connection<S>, closed: oneshot::Receiver<()>) -> bool
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut byte = [0];
    tokio::select! {
        biased;
        Ok(()) = closed => false,
        read = connection.read_exact(&mut byte) => matches!(read, Ok(false)),
    }
}
