use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use headcount_state::KeyId;
use sha2::{Digest, Sha256};

/// Accepts a key without its trailing `=`, which a double click does not select.
const WITH_OR_WITHOUT_PADDING: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A secret that all members of a cluster share: 32 random bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; Key::BYTES]);

/// An error from parsing an encryption key.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The text is not base64.
    #[error("is not a key in base64; {form}", form = Key::FORM)]
    NotBase64,
    /// The decoded key is not 32 bytes long. Contains the actual length in bytes.
    #[error("has {0} bytes instead of {expected}; {form}", expected = Key::BYTES, form = Key::FORM)]
    Length(usize),
}

/// Shows the message, because `?` in `main` prints this form.
impl fmt::Debug for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Key {
    /// The size of a key, in bytes.
    pub const BYTES: usize = 32;

    /// What every error about the form of a key says.
    #[doc(hidden)]
    pub const FORM: &str = "a key is 44 characters of base64, as `headcount keygen` prints it";

    /// Creates a key from the given bytes. The bytes must come from a cryptographic random number
    /// generator.
    pub fn from_bytes(bytes: [u8; Key::BYTES]) -> Key {
        Key(bytes)
    }

    /// The key as text. This reveals the secret.
    pub fn to_text(&self) -> String {
        STANDARD.encode(self.0)
    }

    /// The id of the key: the first non-zero byte of the key's SHA-256 hash.
    pub fn id(&self) -> KeyId {
        let id = Sha256::digest(self.0).into_iter().find(|byte| *byte != 0);
        KeyId::from_u8(id.unwrap_or(1))
    }

    /// Identifies the key in a state file, without revealing it. Ids are too short for that.
    pub(crate) fn fingerprint(&self) -> String {
        let digest =
            Sha256::new_with_prefix("headcount fingerprint").chain_update(self.0).finalize();
        STANDARD.encode(&digest[..12])
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl FromStr for Key {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Key, KeyError> {
        let bytes = WITH_OR_WITHOUT_PADDING.decode(text).map_err(|_| KeyError::NotBase64)?;
        bytes.try_into().map(Key).map_err(|bytes: Vec<u8>| KeyError::Length(bytes.len()))
    }
}

/// Shows the id, never the secret.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_survives_as_text_and_its_debug_text_hides_it() {
        let key = Key::from_bytes([7; Key::BYTES]);
        assert_eq!(key.to_text().parse(), Ok(key.clone()));
        assert_eq!(key.to_text().trim_end_matches('=').parse(), Ok(key.clone()));
        assert_eq!(format!("{key:?}"), format!("Key({})", key.id()));
    }

    #[test]
    fn an_error_says_what_is_wrong_with_the_text() {
        assert_eq!("no key!".parse::<Key>(), Err(KeyError::NotBase64));
        assert_eq!("AAAA".parse::<Key>(), Err(KeyError::Length(3)));
        assert!(KeyError::Length(3).to_string().contains("3 bytes instead of 32"));
    }
}
