//! Sealed datagrams.
//!
//! ```text
//!     0     1       2        3          11         19          25                  n-16
//!   | 'H' | 2 | key id | member id | instance | number | sealed compact datagram | tag |
//!   |  1  | 1 |   1    |  8, LE    |  8, LE   | 6, LE  |                         | 16  |
//! ```
//! The cipher is AES-256-GCM-SIV (RFC 8452). The header is authenticated, the rest encrypted. The
//! encrypted payload does not repeat the sender and the number, so encryption adds only 10 bytes to
//! a ping.
//!
//! - The key id is the first nonzero byte of the SHA-256 hash of the cluster's key.
//! - The cipher's key is
//!   `HKDF-SHA256(key, salt = cluster id, info = "headcount datagram 2" | member id | instance)`,
//!   with each id as 8 bytes, little endian. So a process needs neither random nonces nor a counter
//!   that survives restarts.
//! - The nonce is 4 zero bytes followed by `number` as 8 bytes, big endian. That counter never
//!   repeats within a process. Two processes that resume from one snapshot reuse nonces, but this
//!   cipher then reveals only whether two datagrams are identical.
//! - To prevent replays, a node rejects the last 32 numbers that it has received from a process,
//!   and all older ones. It stores nothing about a process until it has decrypted one of its
//!   datagrams.
//!
//! Each process has its own key, because random nonces under a shared key are safe for only 2^32
//! datagrams, which a large cluster sends in days.

use std::collections::BTreeMap;

use aes_gcm_siv::aead::{AeadInOut, KeyInit, Nonce, Tag};
use aes_gcm_siv::{Aes256GcmSiv, aead};
use headcount_state::{Instance, KeyId, MemberId, Time};
use headcount_wire::{MAGIC, Process, Target, from_compact, to_compact};

use crate::key::Key;
use crate::keyring::{KeyList, Keyring};
use crate::replay::ReplayWindow;

/// The second byte of a sealed frame.
pub(crate) const FORMAT_SEALED: u8 = 2;

const HEADER_BYTES: usize = 25;
const TAG_BYTES: usize = 16;
const NUMBER_BYTES: usize = 6;

/// A sealed datagram is at most this many bytes longer than the plain one.
pub const SEAL_BYTES_MAX: usize = 18;

/// The capacity of each of the two maps in [`Senders`], `young` and `old`. An entry takes about 350
/// bytes.
const SENDERS_MAX: usize = 1 << 15;

/// Seals and opens the datagrams of one process.
#[derive(Debug)]
pub struct Sealer {
    keyring: Keyring,
    member: MemberId,
    /// The key for outgoing datagrams.
    key: KeyId,
    /// The cached cipher for outgoing datagrams, with the instance and the key that it was derived
    /// from.
    own_cipher: Option<(Instance, KeyId, Box<Aes256GcmSiv>)>,
    /// The number of the last sealed datagram.
    number: u64,
    senders: Senders,
    /// This buffer and the next two are reused to avoid an allocation per datagram.
    sealed: Vec<u8>,
    opened: Vec<u8>,
    scratch: Vec<u8>,
}

/// Why a received datagram is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The datagram is not sealed, and this node has a key.
    #[error("it is not encrypted; give the sender the cluster's key")]
    Plain,
    /// The datagram is sealed with a key that this node does not have.
    #[error("it is encrypted with the key {0}, which this node does not have")]
    Key(KeyId),
    /// Authentication failed: the datagram was altered, uses a different key with the same id, or
    /// belongs to another cluster.
    #[error("it does not open with the key {0}: damaged, forged, or of another cluster")]
    Altered(KeyId),
    /// The datagram is a duplicate, or older than the replay window.
    #[error("it is a copy of an earlier one")]
    Replayed,
}

/// The state of each authenticated sender, by member id and instance.
///
/// Two generations approximate an LRU cache. Each authenticated datagram puts its sender into
/// `young`. When `young` is full, it replaces `old`, whose entries are dropped.
#[derive(Debug, Default)]
struct Senders {
    young: BTreeMap<Sender, SenderState>,
    old: BTreeMap<Sender, SenderState>,
}

type Sender = (u64, u64);

#[derive(Debug)]
struct SenderState {
    /// The key that opened the latest datagram, and the cipher's key derived from it.
    derived: Option<(KeyId, [u8; Key::BYTES])>,
    window: ReplayWindow,
}

/// The header of a sealed datagram.
struct Header {
    key: KeyId,
    sender: Sender,
    number: u64,
}

impl Sealer {
    /// A sealer for the datagrams of `member`, with the preferred key of `keyring`.
    pub fn new(keyring: Keyring, member: MemberId) -> Sealer {
        let key = keyring.ids().preferred();
        Sealer {
            keyring,
            member,
            key,
            own_cipher: None,
            number: 0,
            senders: Senders::default(),
            sealed: Vec::new(),
            opened: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// The keys.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Replaces the keys, as [`Keyring::replace`] does. Call [`Sealer::seal_with`] afterwards.
    pub fn replace_keys(&mut self, now: Time, list: &KeyList) {
        self.keyring.replace(now, list);
        self.forget_derived_keys();
    }

    /// Drops the removed keys whose [grace period](crate::RETIRED_FOR) has ended.
    pub fn expire_keys(&mut self, now: Time) {
        if self.keyring.expire(now) {
            self.forget_derived_keys();
        }
    }

    /// The key for outgoing datagrams, or [`KeyId::PLAIN`] if they are sent unencrypted.
    pub fn key(&self) -> KeyId {
        self.key
    }

    /// Selects the key for outgoing datagrams. Has no effect unless the key is in the key list.
    pub fn seal_with(&mut self, key: KeyId) {
        if self.keyring.ids().contains(key) {
            self.key = key;
        }
    }

    /// Clears the cached keys, so that a revoked or expired key stops working for known senders
    /// too.
    fn forget_derived_keys(&mut self) {
        self.own_cipher = None;
        let Senders { young, old } = &mut self.senders;
        young.values_mut().chain(old.values_mut()).for_each(|state| state.derived = None);
    }

    /// Seals a datagram that this process sends as `instance`. `None` if that is impossible: then
    /// the datagram must not be sent.
    pub fn seal<'a>(&'a mut self, instance: Instance, datagram: &'a [u8]) -> Option<&'a [u8]> {
        if self.key == KeyId::PLAIN {
            return Some(datagram);
        }
        let sender = (self.member.as_u64(), instance.as_u64());
        if self.own_cipher.as_ref().is_none_or(|(own, key, _)| (*own, *key) != (instance, self.key))
        {
            let derived = derive(&self.keyring, self.key, sender)?;
            self.own_cipher = Some((instance, self.key, Box::new(cipher(&derived))));
        }
        let (_, _, cipher) = self.own_cipher.as_ref()?;
        self.sealed.clear();
        self.sealed.resize(HEADER_BYTES, 0);
        let seq = to_compact(datagram, &mut self.sealed).ok()?;
        self.number = next_number(self.number, seq)?;
        let header = Header { key: self.key, sender, number: self.number }.encode();
        let (space, compact) = self.sealed.split_at_mut(HEADER_BYTES);
        space.copy_from_slice(&header);
        let nonce = nonce(self.number);
        let tag = cipher.encrypt_inout_detached(&nonce, &header, compact.into()).ok()?;
        self.sealed.extend_from_slice(&tag);
        Some(&self.sealed)
    }

    /// Opens a received datagram.
    ///
    /// # Errors
    /// [`Refused`]: the datagram must be ignored.
    pub fn open<'a>(&'a mut self, datagram: &'a [u8]) -> Result<&'a [u8], Refused> {
        if !datagram.starts_with(&[MAGIC, FORMAT_SEALED]) {
            let plain = self.keyring.accepts_plain();
            return if plain { Ok(datagram) } else { Err(Refused::Plain) };
        }

        let (header, header_bytes, sealed) = Header::decode(datagram).ok_or_else(|| {
            Refused::Altered(datagram.get(2).map_or(KeyId::PLAIN, |id| KeyId::from_u8(*id)))
        })?;
        let Header { key, sender, number } = header;
        let derived = match self.senders.get(sender).map(|state| state.derived) {
            Some(Some((known, derived))) if known == key => derived,
            // A removed key works only for known senders, so that no new process can join with it.
            None if !self.keyring.ids().contains(key) => return Err(Refused::Key(key)),
            _ => derive(&self.keyring, key, sender).ok_or(Refused::Key(key))?,
        };

        let (compact, tag) = sealed.split_at(sealed.len() - TAG_BYTES);
        self.scratch.clear();
        self.scratch.extend_from_slice(compact);
        let altered = Refused::Altered(key);
        let tag = Tag::<Aes256GcmSiv>::try_from(tag).map_err(|_| altered)?;
        cipher(&derived)
            .decrypt_inout_detached(
                &nonce(number),
                header_bytes,
                self.scratch.as_mut_slice().into(),
                &tag,
            )
            .map_err(|_: aead::Error| altered)?;

        // Only an authenticated datagram may create or change a sender's state.
        if !self.senders.record(sender, key, derived).window.accept(number) {
            return Err(Refused::Replayed);
        }

        let (id, instance) = sender;
        let sender = MemberId::from_u64(id).zip(Instance::from_u64(instance)).ok_or(altered)?;
        let target = Target { id: sender.0, process: Process::of(sender.0, sender.1) };
        let cluster = self.keyring.cluster();
        from_compact(cluster, target, number as u32, &self.scratch, &mut self.opened)
            .map_err(|_| altered)?;
        Ok(&self.opened)
    }
}

impl Header {
    fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..3].copy_from_slice(&[MAGIC, FORMAT_SEALED, self.key.as_u8()]);
        bytes[3..11].copy_from_slice(&self.sender.0.to_le_bytes());
        bytes[11..19].copy_from_slice(&self.sender.1.to_le_bytes());
        bytes[19..].copy_from_slice(&self.number.to_le_bytes()[..NUMBER_BYTES]);
        bytes
    }

    /// Returns the parsed header, the raw header, and the ciphertext with its tag.
    fn decode(datagram: &[u8]) -> Option<(Header, &[u8; HEADER_BYTES], &[u8])> {
        let (bytes, sealed) = datagram.split_first_chunk::<HEADER_BYTES>()?;
        let u64_at = |at: usize| Some(u64::from_le_bytes(*bytes[at..].first_chunk()?));
        let mut number = [0; 8];
        number[..NUMBER_BYTES].copy_from_slice(&bytes[19..]);
        let header = Header {
            key: KeyId::from_u8(bytes[2]),
            sender: (u64_at(3)?, u64_at(11)?),
            number: u64::from_le_bytes(number),
        };
        (sealed.len() >= TAG_BYTES).then_some((header, bytes, sealed))
    }
}

impl Senders {
    fn get(&self, sender: Sender) -> Option<&SenderState> {
        self.young.get(&sender).or_else(|| self.old.get(&sender))
    }

    /// Records that a sender's datagram was authenticated with `key`, and returns the sender's
    /// state.
    fn record(
        &mut self,
        sender: Sender,
        key: KeyId,
        derived: [u8; Key::BYTES],
    ) -> &mut SenderState {
        let mut earlier = None;
        if !self.young.contains_key(&sender) {
            // The rotation drops the old map, so the sender's window is taken out first.
            earlier = self.old.remove(&sender);
            if self.young.len() >= SENDERS_MAX {
                self.old = std::mem::take(&mut self.young);
            }
        }
        let state = self.young.entry(sender).or_insert_with(|| {
            let window = earlier.map(|state| state.window).unwrap_or_default();
            SenderState { derived: None, window }
        });
        state.derived = Some((key, derived));
        state
    }
}

/// The cipher's key for the datagrams of one process.
fn derive(keyring: &Keyring, key: KeyId, sender: Sender) -> Option<[u8; Key::BYTES]> {
    let (member, instance) = (sender.0.to_le_bytes(), sender.1.to_le_bytes());
    keyring.derive(key, &[b"headcount datagram 2", &member, &instance])
}

fn cipher(derived: &[u8; Key::BYTES]) -> Aes256GcmSiv {
    Aes256GcmSiv::new(derived.into())
}

fn nonce(number: u64) -> Nonce<Aes256GcmSiv> {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&number.to_be_bytes());
    nonce.into()
}

/// The smallest number above `last` whose low 32 bits are `seq`. `None` if it exceeds 48 bits.
fn next_number(last: u64, seq: u32) -> Option<u64> {
    let wraps = u64::from(seq <= last as u32);
    let number = ((last >> 32) + wraps) << 32 | u64::from(seq);
    (number >> (8 * NUMBER_BYTES) == 0).then_some(number)
}

#[cfg(test)]
mod tests {
    use headcount_wire::ClusterId;

    use super::*;
    use crate::keyring::tests::{key, list};

    /// Whether a sender's first datagram is accepted.
    fn accepts(senders: &mut Senders, sender: usize) -> bool {
        senders.record((sender as u64, 1), KeyId::PLAIN, [0; Key::BYTES]).window.accept(1)
    }

    #[test]
    fn the_number_of_replay_windows_levels_off() {
        let mut senders = Senders::default();
        assert!((0..SENDERS_MAX * 3).all(|sender| accepts(&mut senders, sender)));
        assert_eq!(senders.young.len() + senders.old.len(), SENDERS_MAX * 2);
    }

    #[test]
    fn a_replay_that_rotates_the_maps_is_refused() {
        let mut senders = Senders::default();
        assert!((0..SENDERS_MAX * 2).all(|sender| accepts(&mut senders, sender)));
        assert!(senders.get((0, 1)).is_some(), "an old sender is still known");
        assert!(!accepts(&mut senders, 0));
    }

    #[test]
    fn each_process_has_its_own_key() {
        let keyring = Keyring::new(ClusterId::of("c"), &list(&[1]));
        let [first, others @ ..] =
            [(1, 1), (1, 2), (2, 1)].map(|sender| derive(&keyring, key(1).id(), sender));
        assert!(!others.contains(&first));
    }

    #[test]
    fn a_nonce_never_repeats() {
        assert_eq!(
            [8, 7, 6].map(|seq| next_number(7, seq).unwrap()),
            [8, (1 << 32) + 7, (1 << 32) + 6]
        );
        assert_ne!(nonce(7), nonce((1 << 32) + 7));
        let last = (1 << 48) - 1;
        assert_eq!((next_number(last - 1, u32::MAX), next_number(last, 0)), (Some(last), None));
    }

    #[test]
    fn only_a_listed_key_can_be_selected() {
        let keyring = Keyring::new(ClusterId::of("c"), &list(&[1, 2]));
        let mut sealer = Sealer::new(keyring, MemberId::of("a"));
        for (selected, used) in [(1, 1), (2, 2), (3, 2)] {
            sealer.seal_with(key(selected).id());
            assert_eq!(sealer.key(), key(used).id());
        }
    }
}
