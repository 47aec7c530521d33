//! A connection to a peer: encrypted with a key of the cluster, or plain if it has none.

use std::fmt;
use std::io;
use std::time::Duration;

use bytes::{Buf, Bytes};
use headcount_seal::stream::{
    Channel, HANDSHAKE_BYTES, LENGTH_BYTES, NotOpened, PREAMBLE_BYTES, Preamble, TAG_BYTES, answer,
    call, refusal,
};
use headcount_seal::{Keyring, Sealer};
use headcount_state::{KeyId, KeyIds};
use headcount_wire::is_request;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::transport::meter::{Meter, Metered};
use crate::transport::received::Received;

/// After its last frame, a stream waits at most this long for the peer to read it.
const LINGER: Duration = Duration::from_secs(1);

/// At most this many bytes are read and discarded meanwhile.
const LINGER_BYTES: u64 = 256 * 1024;

/// Copying the parts of a shorter message together is cheaper than a vectored write.
const VECTORED_BYTES_MIN: usize = 4_096;

/// The keys with which this node opens streams, and accepts those of others.
#[derive(Clone, Debug)]
pub(crate) struct StreamKeys {
    keyring: Keyring,
    /// The keys to try, in this order.
    order: Vec<KeyId>,
}

/// An open connection. The bytes of the engine go through it as they are.
#[derive(Debug)]
pub(crate) struct Connection<S> {
    stream: Metered<S>,
    /// `None`: the connection is plain.
    channel: Option<Channel>,
    /// Bytes that are not decrypted yet.
    sealed: Received,
    /// Decrypted or plain bytes.
    opened: Received,
    own_keys: KeyIds,
}

/// Why a connection cannot be used.
#[derive(Debug)]
pub(crate) enum ConnectionError {
    Io(io::Error),
    Keys(KeyMismatch),
    /// The peer is no node.
    OtherProtocol,
}

/// The keys of two processes that have none in common.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyMismatch {
    pub(crate) own: KeyIds,
    pub(crate) theirs: KeyIds,
}

impl KeyMismatch {
    pub(crate) const SAME_IDS: &str = "these are different keys with the same id, or the clusters have different names, so use the same --cluster \
         and the same ticket or key file";
    pub(crate) const OTHER_IDS: &str = "the peer may belong to another cluster, so check its address first; if both belong to one cluster, start both \
         with the same ticket or key file";

    /// Whether both have a key of some id. A handshake also depends on the name of the cluster.
    pub(crate) fn has_same_id(self) -> bool {
        self.own.as_slice().iter().any(|id| *id != KeyId::PLAIN && self.theirs.contains(*id))
    }

    pub(crate) fn message(self) -> String {
        format!("it has {}, and this node has {}", key_names(self.theirs), key_names(self.own))
    }

    pub(crate) fn remedy(self) -> &'static str {
        if self.has_same_id() { KeyMismatch::SAME_IDS } else { KeyMismatch::OTHER_IDS }
    }
}

impl fmt::Display for KeyMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.message(), self.remedy())
    }
}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> ConnectionError {
        ConnectionError::Io(error)
    }
}

impl From<NotOpened> for ConnectionError {
    fn from(error: NotOpened) -> ConnectionError {
        ConnectionError::Io(io::Error::new(io::ErrorKind::InvalidData, error))
    }
}

impl StreamKeys {
    /// Tries the key of the datagrams first, then the others of the list. So a node joins members
    /// that do not have its preferred key yet.
    pub(crate) fn of(sealer: &Sealer) -> StreamKeys {
        let keyring = sealer.keyring().clone();
        let ids = keyring.ids();
        let others = ids.as_slice().iter().filter(|id| **id != sealer.key());
        let order = std::iter::once(sealer.key()).chain(others.copied()).collect();
        StreamKeys { keyring, order }
    }

    /// The keys to try, one connection each.
    pub(crate) fn order(&self) -> &[KeyId] {
        &self.order
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Connects to a peer. `connect` opens a stream, once for each key that the peer refuses.
    pub(crate) async fn open(
        keys: &StreamKeys,
        connect: impl IntoIterator<Item = impl Future<Output = io::Result<S>>>,
    ) -> Result<Connection<S>, ConnectionError> {
        let mut refused = KeyMismatch { own: keys.keyring.ids(), theirs: KeyIds::PLAIN };
        for (key, connecting) in keys.order.iter().zip(connect) {
            match Connection::call(keys, *key, connecting.await?).await {
                Err(ConnectionError::Keys(keys)) => refused = keys,
                result => return result,
            }
        }
        Err(ConnectionError::Keys(refused))
    }

    fn new(stream: S, channel: Option<Channel>, own_keys: KeyIds) -> Connection<S> {
        let stream = Metered { stream, meter: Meter::default() };
        Connection {
            stream,
            channel,
            sealed: Received::default(),
            opened: Received::default(),
            own_keys,
        }
    }

    /// Whether the other end has proven that it has a key of this node.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.channel.is_some()
    }

    pub(crate) fn meter(&self) -> &Meter {
        &self.stream.meter
    }

    pub(crate) fn set_meter(&mut self, meter: Meter) {
        self.stream.meter = meter;
    }

    async fn call(
        keys: &StreamKeys,
        key: KeyId,
        mut stream: S,
    ) -> Result<Connection<S>, ConnectionError> {
        let own_keys = keys.keyring.ids();
        if key == KeyId::PLAIN {
            return Ok(Connection::new(stream, None, own_keys));
        }
        let (caller, hello) = call(&keys.keyring, key)?;
        stream.write_all(&hello).await?;
        let mut preamble = [0; PREAMBLE_BYTES];
        stream.read_exact(&mut preamble).await?;
        match Preamble::decode(preamble) {
            Some(Preamble::Handshake(_)) => {
                let mut message = [0; HANDSHAKE_BYTES];
                stream.read_exact(&mut message).await?;
                Ok(Connection::new(stream, Some(caller.finish(&message)?), own_keys))
            }
            Some(Preamble::Refusal(count)) => {
                Err(Connection::new(stream, None, own_keys).refused(count).await)
            }
            None => Err(ConnectionError::OtherProtocol),
        }
    }

    /// Takes a connection from a peer. A peer without a key of this node is told which keys this
    /// node has.
    pub(crate) async fn accept(
        keys: &StreamKeys,
        mut stream: S,
    ) -> Result<Connection<S>, ConnectionError> {
        let own_keys = keys.keyring.ids();
        // A plain frame begins with its length, whose first byte is 0.
        let mut preamble = [0; PREAMBLE_BYTES];
        stream.read_exact(&mut preamble).await?;

        let is_plain = preamble[0] == 0 || is_request(preamble);
        if is_plain && keys.keyring.accepts_plain() {
            let opened = Received::new(&preamble);
            return Ok(Connection { opened, ..Connection::new(stream, None, own_keys) });
        }

        let mismatch = |theirs| ConnectionError::Keys(KeyMismatch { own: own_keys, theirs });
        let error = match Preamble::decode(preamble) {
            Some(Preamble::Handshake(key)) => {
                let mut message = [0; HANDSHAKE_BYTES];
                stream.read_exact(&mut message).await?;
                if let Ok((channel, reply)) = answer(&keys.keyring, key, &message) {
                    stream.write_all(&reply).await?;
                    return Ok(Connection::new(stream, Some(channel), own_keys));
                }
                mismatch(KeyIds::new([key]))
            }
            _ if is_plain => mismatch(KeyIds::PLAIN),
            _ => return Err(ConnectionError::OtherProtocol),
        };

        stream.write_all(&refusal(own_keys)).await?;
        linger(stream).await;
        Err(error)
    }

    pub(crate) async fn write_all(&mut self, bytes: &[u8]) -> Result<(), ConnectionError> {
        self.write_parts(&[], bytes).await
    }

    /// Writes a short `head` and then `body`, and avoids a copy of a long body.
    pub(crate) async fn write_parts(
        &mut self,
        head: &[u8],
        body: &[u8],
    ) -> Result<(), ConnectionError> {
        let stream = &mut self.stream;
        match &mut self.channel {
            Some(channel) => stream.write_all(&channel.seal(head, body)?).await?,
            None if head.is_empty() => stream.write_all(body).await?,
            None if body.len() >= VECTORED_BYTES_MIN && stream.is_write_vectored() => {
                stream.write_all_buf(&mut Buf::chain(head, body)).await?;
            }
            None => stream.write_all(&[head, body].concat()).await?,
        }
        Ok(())
    }

    /// Waits for the next bytes of the peer. They are still to be read.
    pub(crate) async fn first_bytes(&mut self) -> Result<[u8; PREAMBLE_BYTES], ConnectionError> {
        self.fill(PREAMBLE_BYTES).await?;
        self.opened.bytes().first_chunk().copied().ok_or_else(ended_early)
    }

    /// Reads until `buffer` is full. Returns false if the peer closed the connection before the
    /// first byte.
    pub(crate) async fn read_exact(&mut self, buffer: &mut [u8]) -> Result<bool, ConnectionError> {
        let is_filled = self.fill(buffer.len()).await?;
        if is_filled {
            buffer.copy_from_slice(&self.opened.bytes()[..buffer.len()]);
            self.opened.discard(buffer.len());
        }
        Ok(is_filled)
    }

    /// Reads `length` bytes.
    pub(crate) async fn read(&mut self, length: usize) -> Result<Bytes, ConnectionError> {
        if self.fill(length).await? { Ok(self.opened.take(length)) } else { Err(ended_early()) }
    }

    /// Reads and decrypts until `length` bytes are available. Returns false if the peer closed the
    /// connection before the first byte. Cancel safe.
    async fn fill(&mut self, length: usize) -> Result<bool, ConnectionError> {
        let Connection { stream, channel, sealed, opened, .. } = self;
        let Some(channel) = channel else { return Ok(opened.fill(stream, length).await?) };
        while opened.bytes().len() < length {
            sealed.fill(stream, LENGTH_BYTES).await?;
            let Some(prefix) = sealed.bytes().first_chunk() else { return Ok(opened.ended()?) };
            let end = LENGTH_BYTES + usize::from(u16::from_be_bytes(*prefix));
            sealed.fill(stream, end).await?;
            let message = &sealed.bytes()[LENGTH_BYTES..end];
            opened.reserve(length);
            let content_bytes = message.len().saturating_sub(TAG_BYTES);
            opened.append(content_bytes, |content| channel.open(message, content))?;
            sealed.discard(end);
        }
        Ok(true)
    }

    /// The error of a plain connection on which the peer answered that it has keys. The preamble of
    /// the refusal must have been read.
    pub(crate) async fn refused(&mut self, count: usize) -> ConnectionError {
        match self.read(count).await {
            Ok(ids) => {
                let theirs = KeyIds::new(ids.into_iter().map(KeyId::from_u8));
                ConnectionError::Keys(KeyMismatch { own: self.own_keys, theirs })
            }
            Err(error) => error,
        }
    }

    /// Closes the connection after the peer has read the last frame.
    pub(crate) async fn close(self) {
        linger(self.stream).await;
    }

    /// Closes the connection without waiting for the peer.
    pub(crate) async fn close_at_once(mut self) {
        // The stream is complete, so errors no longer matter.
        let _ = timeout(LINGER, self.stream.shutdown()).await;
    }
}

fn ended_early() -> ConnectionError {
    ConnectionError::Io(io::ErrorKind::UnexpectedEof.into())
}

/// The ids of keys, as part of a sentence.
pub(crate) fn key_names(keys: KeyIds) -> String {
    let sealed = keys.as_slice().iter().filter(|id| **id != KeyId::PLAIN);
    let names: Vec<String> = sealed.map(ToString::to_string).collect();
    match &names[..] {
        [] => "no key".to_owned(),
        [one] => format!("the key {one}"),
        _ => format!("the keys {}", names.join(", ")),
    }
}

/// Closes a connection after the peer has read the last bytes. Dropping it with unread bytes would
/// reset it and lose them.
async fn linger(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    let rest = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(LINGER_BYTES), &mut tokio::io::sink()).await
    };
    // The stream is complete, so errors no longer matter.
    let _ = timeout(LINGER, rest).await;
}

#[cfg(test)]
mod tests;
