//! Replaces files so that a crash leaves the old or the new contents. All functions may block.
//!
//! Errors have the system's message and no path. This module also serves the `headcount` program. It is no stable
//! interface.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use tempfile::{Builder, TempPath};

/// As in Linux.
const LINKS_MAX: usize = 40;

/// The target of symbolic links, which need not exist yet.
///
/// # Errors
/// The system would not follow a link: it is part of a cycle, or another user has put it into a folder such as `/tmp`.
pub fn resolve(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..=LINKS_MAX {
        let Ok(target) = fs::read_link(&path) else { return Ok(path) };
        path.try_exists()?;
        path.pop();
        path.push(target);
    }
    Err(io::Error::other("too many levels of symbolic links"))
}

/// Makes it durable that this file was replaced or removed.
///
/// # Errors
/// Also if the file system cannot sync a folder.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    File::open(folder_of(path))?.sync_all()
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A new file beside the file that it will replace. It follows no link, and is removed if it is dropped.
#[derive(Debug)]
pub struct Draft {
    pub file: File,
    path: TempPath,
    target: PathBuf,
}

impl Draft {
    /// Permissions for the owner alone, and those that the umask leaves.
    pub const PRIVATE: u32 = 0o600;
    pub const SHARED: u32 = 0o666;

    /// A draft with a random name. It is hidden and has no extension, so that `include *.conf` does not match it.
    ///
    /// # Errors
    /// The folder takes no new file.
    pub fn new(target: &Path, mode: u32) -> io::Result<Draft> {
        Draft::create(Builder::new().prefix(".headcount-"), target, mode)
    }

    /// A draft named `TARGET.new`, for a single writer that may be killed often. It replaces an earlier draft.
    ///
    /// # Errors
    /// The folder takes no new file.
    pub fn with_fixed_name(target: &Path, mode: u32) -> io::Result<Draft> {
        let mut name = target.file_name().ok_or(ErrorKind::IsADirectory)?.to_owned();
        name.push(".new");
        remove_if_present(&target.with_file_name(&name))?;
        Draft::create(Builder::new().prefix(&name).rand_bytes(0), target, mode)
    }

    fn create(name: &Builder<'_, '_>, target: &Path, mode: u32) -> io::Result<Draft> {
        let mut options = File::options();
        options.read(true).write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
        #[cfg(not(unix))]
        let _ = mode;
        // `tempfile_in` would add the path to errors.
        let (file, path) = name.make_in(folder_of(target), |path| options.open(path))?.into_parts();
        Ok(Draft { file, path, target: target.to_owned() })
    }

    /// Syncs the draft and renames it. Returns the open file, with any lock. See also [`sync_folder_of`].
    ///
    /// # Errors
    /// The target is unchanged then.
    pub fn commit(self) -> io::Result<File> {
        self.file.sync_all()?;
        self.path.persist(self.target)?;
        Ok(self.file)
    }
}

/// # Errors
/// The file exists, and cannot be removed.
pub fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn a_draft_that_cannot_be_synced_does_not_replace_the_file() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        fs::write(&path, "old").unwrap();
        // Syncing a pipe fails.
        let file = File::from(std::os::fd::OwnedFd::from(io::pipe().unwrap().1));
        assert!(Draft { file, ..Draft::new(&path, Draft::PRIVATE).unwrap() }.commit().is_err());
        assert_eq!(fs::read(&path).unwrap(), b"old");
    }

    #[test]
    fn an_error_is_that_of_the_system() {
        let path = tempfile::tempdir().unwrap().path().join("file");
        for draft in [Draft::new, Draft::with_fixed_name] {
            assert_eq!(
                draft(&path, Draft::PRIVATE).unwrap_err().to_string(),
                File::create(&path).unwrap_err().to_string()
            );
        }
    }
}
