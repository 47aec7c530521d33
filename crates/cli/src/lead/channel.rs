//! A copy of the guard's record that a full or cleared `/dev/shm` does not affect.
//!
//! `headcount lead` creates a nameless file in memory, and each of its guards inherits that file as
//! its standard output. Unlike a pipe, the file never fills up while `headcount lead` stalls, and
//! keeps the last record for the next guard.
//!
//! Only Linux has such files. There, all guards of a `headcount lead` are of its own release, even
//! after an upgrade.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Stdio;

use headcount_failover::Written;

use super::lock;

/// Each record is padded to this length, so that one write replaces the last record.
const RECORD_BYTES: usize = 128;

/// How often a read is repeated if it overlaps with a write.
const REREADS_MAX: usize = 100;

/// Without a file, only the lock file has the record.
pub(super) struct Channel(Option<File>);

impl Channel {
    #[cfg(target_os = "linux")]
    pub(super) fn create(group: &str) -> Channel {
        let file = rustix::fs::memfd_create("lease", rustix::fs::MemfdFlags::CLOEXEC);
        if let Err(error) = &file {
            super::say(group, &format!("memfd_create: {error}; do not let /dev/shm fill up"));
        }
        Channel(file.ok().map(File::from))
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn create(_group: &str) -> Channel {
        Channel(None)
    }

    /// The standard output for a guard.
    pub(super) fn share(&self) -> io::Result<Stdio> {
        let Some(file) = &self.0 else { return Ok(Stdio::null()) };
        file.try_clone().map(Stdio::from)
    }

    /// The guard's side. It is `/dev/null` if `headcount lead` has no channel.
    pub(super) fn inherit() -> io::Result<Channel> {
        Ok(Channel(Some(io::stdout().as_fd().try_clone_to_owned()?.into())))
    }

    pub(super) fn write(&self, written: Option<Written>) -> io::Result<()> {
        let Some(file) = &self.0 else { return Ok(()) };
        let text = written.map(|it| it.to_string()).unwrap_or_default();
        file.write_all_at(format!("{text:RECORD_BYTES$}").as_bytes(), 0)
    }

    /// The newer of this record and the lock file's, which the guard of another `headcount lead`
    /// may have written.
    pub(super) fn latest(&self, lock_file: &Path) -> Option<Written> {
        lock::read(lock_file).into_iter().chain(self.read()).max_by_key(|written| written.at)
    }

    fn read(&self) -> Option<Written> {
        let file = self.0.as_ref()?;
        let mut last = [0; RECORD_BYTES];
        for _ in 0..REREADS_MAX {
            let mut bytes = [0; RECORD_BYTES];
            file.read_exact_at(&mut bytes, 0).ok()?;
            if bytes == last {
                return str::from_utf8(&bytes).ok()?.parse().ok();
            }
            last = bytes;
        }
        None
    }
}
