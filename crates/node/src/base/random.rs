//! Randomness for keys and ids.

use rand::TryRng;
use rand::rngs::SysRng;

use crate::base::error::NodeError;

/// Random bytes from the operating system.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], NodeError> {
    let mut bytes = [0; N];
    match SysRng.try_fill_bytes(&mut bytes) {
        Ok(()) => Ok(bytes),
        Err(error) => Err(NodeError::Randomness(error.to_string())),
    }
}
