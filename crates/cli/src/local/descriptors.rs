//! Keeps low file descriptors for the line editor.
//!
//! Rustyline opens a pipe for each line and waits for it with `select`, which panics on a
//! descriptor above 1023. The sockets of a hundred nodes would take all lower ones.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

/// The editor needs four. Other threads may take some while all are released.
const RESERVED: usize = 32;

/// Placeholders that hold the numbers.
pub(crate) struct LowDescriptors(Vec<OwnedFd>);

impl LowDescriptors {
    /// Takes the lowest free descriptors, as far as the limit of open files allows.
    pub(crate) fn reserve() -> LowDescriptors {
        let copies = (0..RESERVED).map_while(|_| io::stdin().as_fd().try_clone_to_owned().ok());
        LowDescriptors(copies.collect())
    }

    /// Frees the descriptors for the next files that this process opens.
    pub(crate) fn release(&mut self) {
        self.0.clear();
    }

    /// Reserves again what is still free after a release.
    pub(crate) fn reclaim(&mut self) {
        if self.0.is_empty() {
            *self = LowDescriptors::reserve();
        }
    }
}
