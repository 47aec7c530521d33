//! Files that tell which processes own a service. The kernel frees their locks when a process dies.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use headcount_failover::{Record, Written};
use headcount_state::Time;
use rustix::fs::{FlockOperation, OFlags, flock};
use xxhash_rust::xxh3::xxh3_128;

/// Where all users may create files that are gone after a restart of the host. Units and containers
/// often have a `/tmp` of their own.
const FOLDERS: [&str; 2] = ["/dev/shm", "/tmp"];

/// The files of an agent and a group.
#[derive(Clone, Debug)]
pub(super) struct Paths {
    /// Locked by `headcount lead`, whoever runs it.
    pub(super) program: PathBuf,
    /// Locked by the processes that run commands. Records the lease that the service may still
    /// hold. Each user has a separate file, because other users must not write it.
    pub(super) commands: PathBuf,
    /// Records the agent's last known member.
    pub(super) member: PathBuf,
    /// Identifies the processes of the running hook.
    pub(super) hook: PathBuf,
    /// The default of `--state`. It outlasts a restart of the host.
    pub(super) state: PathBuf,
}

impl Paths {
    pub(super) fn new(agent: &str, group: &str) -> Paths {
        let folder = FOLDERS.into_iter().map(Path::new).find(|folder| folder.is_dir());
        let folder = folder.unwrap_or(Path::new("."));
        let key = xxh3_128(format!("{agent}\n{group}").as_bytes());
        let user = rustix::process::geteuid().as_raw();
        Paths {
            program: folder.join(format!("headcount-lead-{key:032x}")),
            commands: folder.join(format!("headcount-lead-{key:032x}-{user}")),
            member: folder.join(format!("headcount-member-{key:032x}-{user}")),
            hook: folder.join(format!("headcount-hook-{key:032x}-{user}")),
            state: format!("/var/tmp/headcount-lead-{key:032x}-{user}").into(),
        }
    }
}

/// A locked file.
#[derive(Debug)]
pub(super) struct Lock {
    file: File,
    path: PathBuf,
}

impl Lock {
    /// Locks a file, unless another process has it.
    ///
    /// # Errors
    /// It cannot be opened.
    pub(super) fn take(path: &Path) -> io::Result<Option<Lock>> {
        loop {
            let file = open(path)?;
            match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                // Its last owner has removed it meanwhile.
                Ok(()) if file.metadata()?.nlink() == 0 => {}
                Ok(()) => return Ok(Some(Lock { file, path: path.to_owned() })),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Creates and locks the file again if it was removed, as logind does at a user's last logout.
    /// Returns false if another process was faster.
    pub(super) fn restore(&mut self) -> io::Result<bool> {
        if self.is_removed() {
            let Some(lock) = Lock::take(&self.path)? else { return Ok(false) };
            *self = lock;
        }
        Ok(true)
    }

    pub(super) fn is_removed(&self) -> bool {
        self.file.metadata().is_ok_and(|file| file.nlink() == 0)
    }

    /// The same lock, for another process. It lasts until both are dropped.
    pub(super) fn share(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    /// Records the lease that the service may still hold.
    pub(super) fn write(&self, at: Time, record: Option<Record>) -> io::Result<()> {
        let text = record.map(|record| Written { at, record }.to_string()).unwrap_or_default();
        self.write_text(&text)
    }

    pub(super) fn write_text(&self, text: &str) -> io::Result<()> {
        self.file.write_all_at(text.as_bytes(), 0)?;
        self.file.set_len(text.len() as u64)
    }

    /// Changes the time of the file, unless another user owns it.
    pub(super) fn touch(&self) {
        let _ = self.file.set_modified(SystemTime::now());
    }

    /// Removes the file, once the next process needs nothing from it.
    pub(super) fn remove(self) {
        if self.is_removed() {
            // A file at this path belongs to another process.
            return;
        }
        // Fails if another user owns the file. A leftover file is harmless.
        let _ = fs::remove_file(&self.path);
    }
}

/// What [`Lock::write`] has written.
pub(super) fn read(path: &Path) -> Option<Written> {
    read_text(path)?.parse().ok()
}

/// What a process of this user has written into its locked file. The process may write at the same
/// time.
pub(super) fn read_text(path: &Path) -> Option<String> {
    // Others may create files in that folder, too.
    if fs::symlink_metadata(path).ok()?.uid() != rustix::process::geteuid().as_raw() {
        return None;
    }
    let mut last = fs::read_to_string(path).ok()?;
    loop {
        let text = fs::read_to_string(path).ok()?;
        if text == last {
            return Some(text);
        }
        last = text;
    }
}

fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    // Other users may put a link or a FIFO there.
    options.read(true).custom_flags((OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed());
    // In a sticky folder, Linux may refuse to open another user's file with `O_CREAT`.
    match options.clone().write(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return options.open(path),
        opened => return opened,
    }
    match options.write(true).create_new(true).open(path) {
        Ok(file) => {
            // Other users must be able to lock the file, whatever the umask of this process.
            file.set_permissions(Permissions::from_mode(0o644))?;
            Ok(file)
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => open(path),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use headcount_lead::Token;

    use super::*;

    #[test]
    fn a_lock_is_exclusive_and_its_record_outlives_its_owner() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("lock");
        let lock = Lock::take(&path).expect("a file").expect("it is free");
        let time = Time::from_millis;
        let record = Record {
            term: u64::MAX,
            token: Token(7),
            until: time(8),
            free_at: time(10),
            is_promoted: true,
        };
        lock.write(time(3), Some(record)).expect("it is open");
        assert!(Lock::take(&path).expect("a file").is_none());
        let shared = lock.share().expect("it is open");
        drop(lock);
        assert!(Lock::take(&path).expect("a file").is_none(), "another process has it");
        drop(shared);
        // A child of another test shares the lock between its fork and its exec.
        let lock = (0..60_000).find_map(|_| {
            std::thread::sleep(std::time::Duration::from_millis(1));
            Lock::take(&path).expect("a file")
        });
        let lock = lock.expect("it is free");
        assert_eq!(read(&path), Some(Written { at: time(3), record }));
        lock.write(time(4), None).expect("it is open");
        assert_eq!(read(&path), None);
        lock.remove();
        assert!(!path.exists());
    }
}
