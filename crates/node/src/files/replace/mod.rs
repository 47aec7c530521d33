//! Replaces files so that a crash leaves the old or the new contents. All functions may block.
//!
//! The system's errors get no path.

#[cfg(unix)]
mod links;

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use tempfile::Builder;

use crate::base::simulated;

/// As in Linux.
const LINKS_MAX: usize = 40;

/// At most this many files are set aside beside one path.
const UNUSED_FILES_MAX: u32 = 1_000;

/// The target of symbolic links, which need not exist yet.
///
/// # Errors
/// The system would not follow a link: it is part of a cycle, or another user has put it into a
/// folder such as `/tmp`. Or this process is root, and a link's owner could not change the target.
pub fn resolve(path: &Path) -> io::Result<PathBuf> {
    resolve_with_owner(path).map(|(target, _)| target)
}

/// Also returns the owner that the target must keep, or else the next start would refuse the link.
/// See [`Draft::set_owner`].
///
/// # Errors
/// As for [`resolve`].
pub fn resolve_with_owner(path: &Path) -> io::Result<(PathBuf, Option<u32>)> {
    let mut path = path.to_owned();
    let mut followed = Vec::new();
    while let Some(link) = path.symlink_metadata().ok().filter(fs::Metadata::is_symlink) {
        if followed.len() == LINKS_MAX {
            return Err(io::Error::other("too many levels of symbolic links"));
        }
        followed.push(link);
        let target = fs::read_link(&path)?;
        path.try_exists()?;
        path.pop();
        path.push(target);
    }

    #[cfg(unix)]
    let owner = links::check(&followed, &path)?;
    #[cfg(not(unix))]
    let owner = None;
    Ok((path, owner))
}

/// Opens a result of [`resolve`].
///
/// # Errors
/// On Unix, also if a link has taken the file's place since.
pub fn open_resolved(target: &Path, options: &mut OpenOptions) -> io::Result<File> {
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::custom_flags(
        options,
        rustix::fs::OFlags::NOFOLLOW.bits().cast_signed(),
    );
    options.open(target)
}

/// As [`open_resolved`], but a new file is readable only by its owner.
///
/// # Errors
/// As for [`open_resolved`].
pub fn open_private(target: &Path, options: &mut OpenOptions) -> io::Result<File> {
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(options, Draft::PRIVATE);
    open_resolved(target, options)
}

/// Removes the access of other users, if this process may change the file's mode.
pub fn make_private(file: &File) {
    #[cfg(unix)]
    let _ = file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(Draft::PRIVATE));
    #[cfg(not(unix))]
    let _ = file;
}

/// A path that later changes of linked folders or of the working directory do not affect. There is
/// none below a folder that this user may not search.
pub(crate) fn with_canonical_folder(path: &Path) -> Option<PathBuf> {
    let folder = folder_of(path).canonicalize().ok().filter(|folder| folder.exists())?;
    Some(folder.join(path.file_name()?))
}

/// Windows does not replace an open file. Elsewhere the file stays open, so that its lock has no
/// gap.
pub(crate) fn close_on_windows(file: &mut Option<File>) {
    if cfg!(windows) {
        *file = None;
    }
}

/// The remedy, if a file could not be replaced because it is a mount point.
pub fn mount_remedy(error: &io::Error) -> Option<&'static str> {
    (error.kind() == ErrorKind::ResourceBusy)
        .then_some("a mounted file cannot be replaced, so mount its folder instead")
}

/// Makes it durable that this file was replaced or removed.
///
/// # Errors
/// Also if the file system cannot sync a folder.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    sync(&File::open(folder_of(path))?, File::sync_all)
}

/// Makes a file durable with one of its methods, except in a simulation.
pub(crate) fn sync(file: &File, method: fn(&File) -> io::Result<()>) -> io::Result<()> {
    if simulated::is_active() { Ok(()) } else { method(file) }
}

/// Renames a file to the first free name `PATH.unused-N`, and returns that name.
pub(crate) fn rename_to_unused(path: &Path) -> io::Result<PathBuf> {
    keep_as_unused(path, |unused| fs::rename(path, unused))
}

/// Lets `keep` put a file at the first free name `PATH.unused-N`, and returns that name.
pub(crate) fn keep_as_unused(
    path: &Path,
    keep: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<PathBuf> {
    path.symlink_metadata()?;
    for number in 1..=UNUSED_FILES_MAX {
        let mut unused = path.to_owned();
        unused.as_mut_os_string().push(format!(".unused-{number}"));
        // A rename replaces any file, so an empty file reserves the name first.
        match File::create_new(&unused) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => continue,
            reserved => drop(reserved?),
        }
        keep(&unused).inspect_err(|_| _ = fs::remove_file(&unused))?;
        let _ = sync_folder_of(path);
        return Ok(unused);
    }
    Err(io::Error::other(format!("{UNUSED_FILES_MAX} files are set aside already")))
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A new file beside the file that it will replace. It follows no link, and is removed if it is
/// dropped.
#[derive(Debug)]
pub struct Draft {
    /// Open for writing.
    pub file: File,
    path: DraftPath,
    target: PathBuf,
}

impl Draft {
    /// Permissions for the owner alone.
    pub const PRIVATE: u32 = 0o600;
    /// The permissions that the umask leaves.
    pub const SHARED: u32 = 0o666;

    /// A draft with a random name. It is hidden and has no extension, so that `include *.conf` does
    /// not match it.
    ///
    /// # Errors
    /// The folder takes no new file.
    pub fn new(target: &Path, mode: u32) -> io::Result<Draft> {
        Draft::create(Builder::new().prefix(".headcount-"), target, mode)
    }

    /// A draft named `TARGET.new`, for a single writer that may be killed often. It replaces an
    /// earlier draft.
    ///
    /// # Errors
    /// The folder takes no new file.
    pub fn with_fixed_name(target: &Path, mode: u32) -> io::Result<Draft> {
        let mut name = target.file_name().ok_or(ErrorKind::IsADirectory)?.to_owned();
        name.push(".new");
        remove_if_present(&target.with_file_name(&name))?;
        Draft::create(Builder::new().prefix(&name).rand_bytes(0), target, mode)
    }

    fn create(name: &mut Builder<'_, '_>, target: &Path, mode: u32) -> io::Result<Draft> {
        let mut options = File::options();
        options.read(true).write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
        #[cfg(not(unix))]
        let _ = mode;

        // `tempfile` only picks the name. Its paths are absolute, which fails below a folder that
        // this user may not search.
        let open = |absolute: &Path| {
            let path = folder_of(target).join(absolute.file_name().unwrap_or_default());
            options.open(&path).map(|file| (file, path))
        };
        let (file, path) = name.disable_cleanup(true).make_in(folder_of(target), open)?.into_file();
        Ok(Draft { file, path: DraftPath { path, is_renamed: false }, target: target.to_owned() })
    }

    /// Gives the draft to this user, if the system allows that.
    pub fn set_owner(&self, owner: Option<u32>) {
        #[cfg(unix)]
        if owner.is_some() {
            let _ = std::os::unix::fs::fchown(&self.file, owner, None);
        }
        #[cfg(not(unix))]
        let _ = owner;
    }

    /// Syncs the draft and renames it. Returns the open file, with any lock. See also
    /// [`sync_folder_of`].
    ///
    /// # Errors
    /// The target is unchanged then.
    pub fn commit(mut self) -> io::Result<File> {
        sync(&self.file, File::sync_all)?;
        fs::rename(&self.path.path, &self.target)?;
        self.path.is_renamed = true;
        Ok(self.file)
    }
}

/// Removes a draft that was not committed.
#[derive(Debug)]
struct DraftPath {
    path: PathBuf,
    is_renamed: bool,
}

impl Drop for DraftPath {
    fn drop(&mut self) {
        if !self.is_renamed {
            let _ = fs::remove_file(&self.path);
        }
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
