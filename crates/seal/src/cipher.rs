//! The AES-GCM of streams from graviola, which takes half the time of snow's own for large messages.
//! Both give the same bytes, so a CPU that graviola does not support uses snow's.

use graviola::aead::AesGcm;
use snow::Error;
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, DefaultResolver};
use snow::types::{Cipher, Dh, Hash, Random};

use crate::stream::TAG_BYTES;

/// snow's own primitives, except for the cipher.
pub(crate) struct Resolver;

impl CryptoResolver for Resolver {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        DefaultResolver.resolve_rng()
    }

    fn resolve_dh(&self, choice: &DHChoice) -> Option<Box<dyn Dh>> {
        DefaultResolver.resolve_dh(choice)
    }

    fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn Hash>> {
        DefaultResolver.resolve_hash(choice)
    }

    fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn Cipher>> {
        match *choice == CipherChoice::AESGCM && graviola::util::is_cpu_supported() {
            true => Some(Box::new(FastAesGcm(AesGcm::new(&[0; 32])))),
            false => DefaultResolver.resolve_cipher(choice),
        }
    }
}

/// snow sets the key before the first use.
struct FastAesGcm(AesGcm);

/// As in section 12.4 of the Noise specification.
fn nonce_bytes(nonce: u64) -> [u8; 12] {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&nonce.to_be_bytes());
    bytes
}

/// snow has checked that `out` is long enough.
impl Cipher for FastAesGcm {
    fn name(&self) -> &'static str {
        "AESGCM"
    }

    fn set(&mut self, key: &[u8; 32]) {
        self.0 = AesGcm::new(key);
    }

    fn encrypt(&self, nonce: u64, associated: &[u8], plaintext: &[u8], out: &mut [u8]) -> usize {
        let (message, rest) = out.split_at_mut(plaintext.len());
        message.copy_from_slice(plaintext);
        let mut tag = [0; TAG_BYTES];
        self.0.encrypt(&nonce_bytes(nonce), associated, message, &mut tag);
        rest[..TAG_BYTES].copy_from_slice(&tag);
        plaintext.len() + TAG_BYTES
    }

    fn decrypt(
        &self,
        nonce: u64,
        associated: &[u8],
        ciphertext: &[u8],
        out: &mut [u8],
    ) -> Result<usize, Error> {
        let (sealed, tag) = ciphertext.split_last_chunk::<TAG_BYTES>().ok_or(Error::Decrypt)?;
        let message = &mut out[..sealed.len()];
        message.copy_from_slice(sealed);
        self.0
            .decrypt(&nonce_bytes(nonce), associated, message, tag)
            .map_err(|_| Error::Decrypt)?;
        Ok(sealed.len())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn both_ciphers_give_the_same_bytes_and_refuse_an_altered_bit(
            key: [u8; 32],
            nonce: u64,
            associated in vec(any::<u8>(), 0..70),
            length in prop_oneof![0..600_usize, 0..=65_519_usize],
            altered: prop::sample::Index,
        ) {
            let plaintext = Vec::from_iter(key.into_iter().chain(0..=250).cycle().take(length));
            let [ours, snows] = [&Resolver as &dyn CryptoResolver, &DefaultResolver].map(|resolver| {
                let mut cipher = resolver.resolve_cipher(&CipherChoice::AESGCM).expect("a cipher");
                cipher.set(&key);
                let mut sealed = vec![0; length + TAG_BYTES];
                assert_eq!(cipher.encrypt(nonce, &associated, &plaintext, &mut sealed), sealed.len());
                (cipher, sealed)
            });
            prop_assert_eq!((ours.0.name(), &ours.1), (snows.0.name(), &snows.1));

            let (cipher, mut sealed) = ours;
            let mut opened = vec![0; length];
            prop_assert_eq!(cipher.decrypt(nonce, &associated, &sealed, &mut opened), Ok(length));
            prop_assert_eq!(&opened, &plaintext);
            let bit = altered.index(sealed.len() * 8);
            sealed[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(cipher.decrypt(nonce, &associated, &sealed, &mut opened), Err(Error::Decrypt));
        }
    }
}
