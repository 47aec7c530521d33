//! Keeps the maps from filling a disk, which the state file and a voter's log may share.

use std::fs::File;
use std::io::{self, ErrorKind};

/// A file leaves as much room free as it takes, up to this. A fixed reserve would keep a few bytes
/// from being saved on a small disk.
const RESERVE_BYTES_MAX: u64 = 4 << 20;

/// Fails unless the disk of `beside` has room for `more_bytes` of a file that then has `file_bytes`.
pub(super) fn check(beside: &File, more_bytes: u64, file_bytes: u64) -> io::Result<()> {
    let reserve_bytes = file_bytes.min(RESERVE_BYTES_MAX);
    if free_bytes(beside).is_some_and(|free| free < more_bytes + reserve_bytes) {
        let text = format!(
            "they would leave less than {} KiB of its disk free",
            reserve_bytes.div_ceil(1024)
        );
        return Err(io::Error::new(ErrorKind::StorageFull, text));
    }
    Ok(())
}

/// `None` if the file system does not tell.
#[cfg(unix)]
fn free_bytes(file: &File) -> Option<u64> {
    let disk = rustix::fs::fstatvfs(file).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

#[cfg(not(unix))]
fn free_bytes(_: &File) -> Option<u64> {
    None
}
