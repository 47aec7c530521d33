//! Sealed streams: a Noise handshake, and the messages after it.
//!
//! ```text
//!   caller   'H' 2 0 key id | handshake message of 48 bytes
//!   server   'H' 2 0 key id | handshake message of 48 bytes
//!   either   length, u16 BE | sealed message              and so on
//!
//!   server   'H' 2 1 count  | its key ids, one byte each    if it cannot open the caller's message
//! ```
//! The handshake is `Noise_NNpsk0_25519_AESGCM_SHA256`. Its pre-shared key is
//! `HKDF-SHA256(key, salt = cluster id, info = "headcount stream 2")`, and its prologue is the
//! caller's preamble. Each stream has keys of its own. So a key that leaks later does not open
//! recorded streams.
//!
//! The refusal is not authenticated, so anybody can forge it. Its key ids serve only for
//! diagnostics, and never change the caller's behaviour. After a refusal the caller tries its next
//! key, and never falls back to less protection than its own key list allows.

use headcount_state::{KeyId, KeyIds};
use headcount_wire::MAGIC;
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
use snow::resolvers::DefaultResolver as Resolver;
use snow::{Builder, HandshakeState, TransportState};

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
use crate::cipher::Resolver;
use crate::datagram::FORMAT_SEALED;
use crate::key::Key;
use crate::keyring::Keyring;

/// The size of the unencrypted preamble before a handshake message or a refusal.
pub const PREAMBLE_BYTES: usize = 4;

/// The size of a handshake message.
pub const HANDSHAKE_BYTES: usize = 48;

/// The size of each message's length prefix.
pub const LENGTH_BYTES: usize = 2;

/// The maximum plaintext size of a message.
const CONTENT_BYTES_MAX: usize = u16::MAX as usize - TAG_BYTES;

/// A sealed message is this much longer than its content.
pub const TAG_BYTES: usize = 16;

const KIND_HANDSHAKE: u8 = 0;
const KIND_REFUSAL: u8 = 1;
const PATTERN: &str = "Noise_NNpsk0_25519_AESGCM_SHA256";

/// The first bytes of a sealed stream, from either side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preamble {
    /// A handshake message with this key follows.
    Handshake(KeyId),
    /// The server refuses the handshake. This many of its key ids follow, one byte each.
    Refusal(usize),
}

/// The peer has another key, or the stream was altered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it does not open: the peer has another key, or the stream was altered")]
pub struct NotOpened;

/// The caller's side of a handshake that waits for the server's message.
#[derive(Debug)]
pub struct Caller(Box<HandshakeState>);

/// Seals and opens the messages of one stream.
#[derive(Debug)]
pub struct Channel(Box<TransportState>);

impl Preamble {
    /// Reads a preamble. `None`: the peer does not speak this format.
    pub fn decode(bytes: [u8; PREAMBLE_BYTES]) -> Option<Preamble> {
        match bytes {
            [MAGIC, FORMAT_SEALED, KIND_HANDSHAKE, key] => {
                Some(Preamble::Handshake(KeyId::from_u8(key)))
            }
            [MAGIC, FORMAT_SEALED, KIND_REFUSAL, count] => Some(Preamble::Refusal(count.into())),
            _ => None,
        }
    }

    fn handshake(key: KeyId) -> [u8; PREAMBLE_BYTES] {
        [MAGIC, FORMAT_SEALED, KIND_HANDSHAKE, key.as_u8()]
    }
}

/// Begins a handshake with this key. Returns the bytes to send.
///
/// # Errors
/// The keyring does not have the key.
pub fn call(keyring: &Keyring, key: KeyId) -> Result<(Caller, Vec<u8>), NotOpened> {
    let secret = secret(keyring, key)?;
    let preamble = Preamble::handshake(key);
    let mut state =
        builder(&secret, &preamble)?.build_initiator().map_err(|_: snow::Error| NotOpened)?;
    let bytes = write_message(&mut state, preamble)?;
    Ok((Caller(Box::new(state)), bytes))
}

/// Answers the handshake message of a caller. Returns the bytes to send.
///
/// # Errors
/// The key is not listed, or the message fails authentication. Reply with a [`refusal`].
pub fn answer(
    keyring: &Keyring,
    key: KeyId,
    message: &[u8; HANDSHAKE_BYTES],
) -> Result<(Channel, Vec<u8>), NotOpened> {
    let secret = secret(keyring, key)?;
    let preamble = Preamble::handshake(key);
    let mut state =
        builder(&secret, &preamble)?.build_responder().map_err(|_: snow::Error| NotOpened)?;
    state.read_message(message, &mut []).map_err(|_| NotOpened)?;
    let bytes = write_message(&mut state, preamble)?;
    Ok((Channel::after(state)?, bytes))
}

/// Encodes a server's refusal of a handshake, which lists the server's key ids.
pub fn refusal(keys: KeyIds) -> Vec<u8> {
    let ids = keys.as_slice();
    let mut bytes = vec![MAGIC, FORMAT_SEALED, KIND_REFUSAL, ids.len() as u8];
    bytes.extend(ids.iter().map(|id| id.as_u8()));
    bytes
}

impl Caller {
    /// Completes the handshake with the server's message.
    ///
    /// # Errors
    /// The message fails authentication.
    pub fn finish(mut self, message: &[u8; HANDSHAKE_BYTES]) -> Result<Channel, NotOpened> {
        self.0.read_message(message, &mut []).map_err(|_| NotOpened)?;
        Channel::after(*self.0)
    }
}

impl Channel {
    fn after(state: HandshakeState) -> Result<Channel, NotOpened> {
        state.into_transport_mode().map(|state| Channel(Box::new(state))).map_err(|_| NotOpened)
    }

    /// Encrypts a short `head` and then `body` into length-prefixed messages. If they do not fit
    /// into one message, the head has a message of its own. So the body is not copied, and the
    /// receiver can learn its length first.
    ///
    /// # Errors
    /// The stream has carried too many messages.
    pub fn seal(&mut self, head: &[u8], body: &[u8]) -> Result<Vec<u8>, NotOpened> {
        let length = head.len() + body.len();
        let joined;
        let (head, body) = if !head.is_empty() && length <= CONTENT_BYTES_MAX {
            joined = [head, body].concat();
            (&[][..], &joined[..])
        } else {
            (head, body)
        };
        let parts = head.chunks(CONTENT_BYTES_MAX).chain(body.chunks(CONTENT_BYTES_MAX));
        let overhead = parts.clone().count() * (LENGTH_BYTES + TAG_BYTES);
        let mut bytes = Vec::with_capacity(length + overhead);
        for part in parts {
            let length = part.len() + TAG_BYTES;
            bytes.extend_from_slice(&(length as u16).to_be_bytes());
            let at = bytes.len();
            bytes.resize(at + length, 0);
            self.0.write_message(part, &mut bytes[at..]).map_err(|_| NotOpened)?;
        }
        Ok(bytes)
    }

    /// Decrypts one message, without its length prefix, into `content`, which is [`TAG_BYTES`]
    /// shorter.
    ///
    /// # Errors
    /// The message was altered or replayed, or an earlier message is missing.
    pub fn open(&mut self, message: &[u8], content: &mut [u8]) -> Result<(), NotOpened> {
        self.0.read_message(message, content).map(drop).map_err(|_| NotOpened)
    }
}

fn secret(keyring: &Keyring, key: KeyId) -> Result<[u8; Key::BYTES], NotOpened> {
    // The grace period of a removed key applies to datagrams, but not to new streams.
    let secret = keyring.derive(key, &[b"headcount stream 2"]);
    secret.filter(|_| keyring.ids().contains(key)).ok_or(NotOpened)
}

fn builder<'a>(
    secret: &'a [u8; Key::BYTES],
    prologue: &'a [u8; PREAMBLE_BYTES],
) -> Result<Builder<'a>, NotOpened> {
    let params = PATTERN.parse().map_err(|_: snow::Error| NotOpened)?;
    let builder = Builder::with_resolver(params, Box::new(Resolver)).psk(0, secret);
    builder.and_then(|builder| builder.prologue(prologue)).map_err(|_| NotOpened)
}

fn write_message(
    state: &mut HandshakeState,
    preamble: [u8; PREAMBLE_BYTES],
) -> Result<Vec<u8>, NotOpened> {
    let mut bytes = Vec::from(preamble);
    bytes.resize(PREAMBLE_BYTES + HANDSHAKE_BYTES, 0);
    state.write_message(&[], &mut bytes[PREAMBLE_BYTES..]).map_err(|_| NotOpened)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyring::tests::{key, list};
    use headcount_wire::ClusterId;

    fn ring(cluster: &str, keys: &[u8]) -> Keyring {
        Keyring::new(ClusterId::of(cluster), &list(keys))
    }

    fn message(bytes: &[u8]) -> (KeyId, [u8; HANDSHAKE_BYTES]) {
        let (preamble, message) = bytes.split_first_chunk().unwrap();
        let Some(Preamble::Handshake(key)) = Preamble::decode(*preamble) else {
            panic!("no handshake")
        };
        (key, message.try_into().unwrap())
    }

    fn channels() -> (Channel, Channel) {
        let (caller, hello) = call(&ring("c", &[1]), key(1).id()).unwrap();
        let (key, first) = message(&hello);
        let (server, reply) = answer(&ring("c", &[2, 1]), key, &first).unwrap();
        (caller.finish(&message(&reply).1).unwrap(), server)
    }

    fn open(channel: &mut Channel, message: &[u8]) -> Result<Vec<u8>, NotOpened> {
        let mut content = vec![0; message.len().saturating_sub(TAG_BYTES)];
        channel.open(message, &mut content).map(|()| content)
    }

    #[test]
    fn two_nodes_with_a_common_key_understand_each_other() {
        let (mut caller, mut server) = channels();
        let most = CONTENT_BYTES_MAX;
        for (length, messages) in [(0, 1), (5, 1), (most - 4, 1), (most - 3, 2), (100_000, 3)] {
            let body = vec![7; length];
            let mut rest = &caller.seal(b"head", &body).unwrap()[..];
            let mut opened = Vec::new();
            while let Some((length, sealed)) = rest.split_first_chunk() {
                let (sealed, next) = sealed.split_at(u16::from_be_bytes(*length).into());
                opened.push(open(&mut server, sealed).unwrap());
                rest = next;
            }
            assert_eq!((opened.len(), opened.concat()), (messages, [b"head", &body[..]].concat()));
        }
    }

    #[test]
    fn another_key_or_cluster_is_refused() {
        let (_, hello) = call(&ring("c", &[1]), key(1).id()).unwrap();
        let (id, first) = message(&hello);
        assert!(answer(&ring("c", &[2]), id, &first).is_err(), "no such key");
        assert!(answer(&ring("other", &[1]), id, &first).is_err(), "another cluster");
        assert!(call(&ring("c", &[1]), key(2).id()).is_err());
        let refused = refusal(ring("c", &[2]).ids());
        let (preamble, ids) = refused.split_first_chunk().unwrap();
        assert_eq!(Preamble::decode(*preamble), Some(Preamble::Refusal(1)));
        assert_eq!(ids, [key(2).id().as_u8()]);
    }

    #[test]
    fn a_removed_key_opens_no_new_stream() {
        let (_, hello) = call(&ring("c", &[1]), key(1).id()).unwrap();
        let ((id, first), mut server) = (message(&hello), ring("c", &[2, 1]));
        server.replace(headcount_state::Time::ZERO, &list(&[2]));
        assert!(answer(&server, id, &first).is_err());
    }

    #[test]
    fn altered_and_repeated_messages_do_not_open() {
        let (mut caller, mut server) = channels();
        let sealed = caller.seal(b"", b"hello").unwrap();
        let mut altered = sealed.clone();
        altered[LENGTH_BYTES] ^= 1;
        assert_eq!(open(&mut server, &altered[LENGTH_BYTES..]), Err(NotOpened));
        assert_eq!(open(&mut server, &sealed[LENGTH_BYTES..]).as_deref(), Ok(&b"hello"[..]));
        assert_eq!(open(&mut server, &sealed[LENGTH_BYTES..]), Err(NotOpened));
        assert_eq!(open(&mut server, &[]), Err(NotOpened));
    }

    #[test]
    fn each_stream_has_its_own_keys() {
        let sealed = channels().0.seal(b"", b"hello").unwrap();
        assert_eq!(open(&mut channels().1, &sealed[LENGTH_BYTES..]), Err(NotOpened));
    }
}
