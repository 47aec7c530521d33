//! Member names, member ids and process instances.

use std::fmt;
use std::num::NonZeroU64;
use std::ops::Deref;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::text::is_control;

/// A member's name. It stays the same when the member restarts or moves to another address.
///
/// 1 to [`Name::MAX_BYTES`] bytes of UTF-8 without control characters. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

/// An error from validating a member name.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The text is empty.
    #[error("the member name is empty; use 1 to 255 bytes")]
    Empty,
    /// The member name is longer than 255 bytes. The value is the name's length in bytes.
    #[error("the member name has {0} bytes; at most 255 are allowed")]
    TooLong(usize),
    /// The member name contains a control character. The value is the byte offset of that
    /// character.
    #[error("the member name has a control character at byte {0}; use printable text")]
    Control(usize),
}

/// Shows the message, because `?` in `main` prints this form.
impl fmt::Debug for NameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Name {
    /// The maximum length of a name, in bytes. A fully qualified host name fits.
    pub const MAX_BYTES: usize = 255;

    /// Validates `text` and converts it into a member name.
    ///
    /// # Errors
    /// [`NameError`] if the text is empty, too long or contains control characters.
    pub fn new(text: &str) -> Result<Name, NameError> {
        if text.is_empty() {
            return Err(NameError::Empty);
        }
        if text.len() > Name::MAX_BYTES {
            return Err(NameError::TooLong(text.len()));
        }
        if let Some((at, _)) = text.char_indices().find(|(_, c)| is_control(*c)) {
            return Err(NameError::Control(at));
        }
        Ok(Name(Arc::from(text)))
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The id of the member with this name.
    pub fn id(&self) -> MemberId {
        MemberId::of(self.as_str())
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl AsRef<str> for Name {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl PartialEq<str> for Name {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Name {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// A member's id: the 64-bit hash (XXH3) of its name. A name has the same id on every node and in
/// every release.
///
/// Among 100,000 names, the probability of any collision is 3e-10. A node refuses a member whose id
/// already belongs to another name, and counts the refusal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(NonZeroU64);

impl MemberId {
    /// The smallest id.
    pub const MIN: MemberId = MemberId(NonZeroU64::MIN);

    /// The id of the member with this name.
    pub fn of(name: &str) -> MemberId {
        MemberId::from_u64(xxh3_64(name.as_bytes())).unwrap_or(MemberId::MIN)
    }

    /// Converts a number into an id. Returns `None` for zero, which is not a valid id.
    pub fn from_u64(raw: u64) -> Option<MemberId> {
        NonZeroU64::new(raw).map(MemberId)
    }

    /// The id as a number, never zero.
    pub fn as_u64(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Debug for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A random, non-zero 64-bit id that identifies one start of a process.
///
/// The id distinguishes two processes even if they have the same member name and the same
/// generation (a number that increases with each restart or rejoin).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instance(NonZeroU64);

impl Instance {
    /// The smallest valid instance id. An instance id is a random number that identifies one start
    /// of a process.
    pub const MIN: Instance = Instance(NonZeroU64::MIN);

    /// Converts a number into an id. Returns `None` for zero, which is not a valid id.
    pub fn from_u64(raw: u64) -> Option<Instance> {
        NonZeroU64::new(raw).map(Instance)
    }

    /// The instance id as a number, never zero.
    pub fn as_u64(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
