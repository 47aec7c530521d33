//! A network in memory whose cuts and delays also affect open connections, which is where the voters' traffic goes.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use headcount::testing::Memory;
use headcount::transport::Transport;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::watch;
use tokio::time::sleep;

const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Default)]
pub(super) struct Faults {
    /// Pairs of a sender and a receiver.
    pub(super) cut: BTreeSet<(SocketAddr, SocketAddr)>,
    /// The time that data on a connection takes, in each direction.
    pub(super) delay: Duration,
}

pub(super) struct Faulty {
    pub(super) memory: Memory,
    pub(super) faults: watch::Receiver<Faults>,
}

impl Transport for Faulty {
    type Stream = DuplexStream;
    type Incoming = <Memory as Transport>::Incoming;

    fn local(&self) -> SocketAddr {
        self.memory.local()
    }

    async fn readable(&self) {
        self.memory.readable().await;
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.memory.receive(buffer)
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        let is_cut = self.faults.borrow().cut.contains(&(self.local(), to));
        if is_cut { Ok(()) } else { self.memory.send(to, datagram) }
    }

    async fn accept(&self) -> io::Result<(Self::Incoming, SocketAddr)> {
        self.memory.accept().await
    }

    fn connect(
        &self,
        to: SocketAddr,
    ) -> impl Future<Output = io::Result<DuplexStream>> + Send + 'static {
        let (from, connect, mut faults) =
            (self.local(), self.memory.connect(to), self.faults.clone());
        async move {
            let is_open =
                |it: &Faults| !it.cut.contains(&(from, to)) && !it.cut.contains(&(to, from));
            faults.wait_for(is_open).await.map_err(io::Error::other)?;
            let (far_reader, far_writer) = split(connect.await?);
            let (near, relay) = duplex(BUFFER_BYTES);
            let (near_reader, near_writer) = split(relay);
            tokio::spawn(carry(near_reader, far_writer, (from, to), faults.clone()));
            tokio::spawn(carry(far_reader, near_writer, (to, from), faults));
            Ok(near)
        }
    }
}

/// Carries one direction of a connection. As with TCP, data that was sent during a cut arrives after it.
async fn carry(
    mut reader: ReadHalf<DuplexStream>,
    mut writer: WriteHalf<DuplexStream>,
    link: (SocketAddr, SocketAddr),
    mut faults: watch::Receiver<Faults>,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = reader.read(&mut buffer).await?;
        let open = faults.wait_for(|it| !it.cut.contains(&link));
        let delay = open.await.map_err(io::Error::other)?.delay;
        sleep(delay).await;
        if length == 0 {
            return writer.shutdown().await;
        }
        writer.write_all(&buffer[..length]).await?;
    }
}
