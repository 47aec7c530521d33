//! Replaces the contents of a file, and keeps what else belongs to it: links, mounts, owner, mode
//! and ACL.
//!
//! The replacement is atomic, with four exceptions. The file is overwritten in place if it is a
//! bind mount, has hard links, is in a directory that `watch` cannot write to, or would be closed to
//! its readers by another owner or group. The ACL is kept only on Linux.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use headcount::internal::replace::{Draft, open_resolved, resolve};
use rustix::fs::{Access, access};

const READABLE_BY_ALL: u32 = 0o444;

/// Fails if [`replace`] would.
pub(super) fn check(path: &Path) -> io::Result<()> {
    let path = resolve(path)?;
    let may_overwrite = || access(&path, Access::WRITE_OK).is_ok();
    match Draft::new(&path, Draft::SHARED) {
        Ok(draft) if keeps_readers(&path, &draft)? => Ok(()),
        _ if may_overwrite() => Ok(()),
        Ok(_) => Err(io::Error::other(
            "this user may neither write to it nor give a new file its owner and group; make this user its owner",
        )),
        Err(error) => Err(error),
    }
}

/// `None` if there is no file.
pub(super) fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(resolve(path)?) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        contents => contents.map(Some),
    }
}

/// Removes the file, but not a symbolic link to it.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(resolve(path)?)
}

/// Atomic, unless the file must keep its inode. Returns whether the contents were different.
pub(super) fn replace(path: &Path, contents: &[u8]) -> io::Result<bool> {
    use ErrorKind::{PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    let path = &resolve(path)?;
    if fs::read(path).is_ok_and(|old| old == contents) {
        return Ok(false);
    }
    let has_hard_links = fs::metadata(path).is_ok_and(|old| old.nlink() > 1);
    if !has_hard_links || overwrite(path, contents).is_err() {
        rename_draft(path, contents).or_else(|error| match error.kind() {
            // A bind mount cannot be renamed over, and its directory is often read-only.
            ResourceBusy | ReadOnlyFilesystem | PermissionDenied if path.exists() => {
                overwrite(path, contents)
            }
            _ => Err(error),
        })?;
    }
    Ok(true)
}

fn rename_draft(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut draft = Draft::new(path, Draft::SHARED)?;
    if !keeps_readers(path, &draft)? {
        return Err(ErrorKind::PermissionDenied.into());
    }
    if let Ok(old) = fs::metadata(path) {
        #[cfg(target_os = "linux")]
        copy_extended_attributes(path, &draft.file);
        draft.file.set_permissions(old.permissions())?;
    }
    draft.file.write_all(contents)?;
    draft.commit().map(drop)
}

/// Gives the draft the owner and group of the old file, as far as this user may. Returns whether the
/// readers of that file could read the draft.
fn keeps_readers(path: &Path, draft: &Draft) -> io::Result<bool> {
    let Ok(old) = fs::metadata(path) else { return Ok(true) };
    // Only root may choose the owner. Other users can at least keep a group of their own.
    let _ = fchown(&draft.file, Some(old.uid()), Some(old.gid()))
        .or_else(|_| fchown(&draft.file, None, Some(old.gid())));
    let new = draft.file.metadata()?;
    Ok((new.uid(), new.gid()) == (old.uid(), old.gid())
        || old.mode() & READABLE_BY_ALL == READABLE_BY_ALL)
}

fn overwrite(path: &Path, contents: &[u8]) -> io::Result<()> {
    // Truncated last, so that no reader finds the file empty.
    let mut file = open_resolved(path, File::options().write(true))?;
    file.write_all(contents)?;
    file.set_len(contents.len() as u64)?;
    file.sync_all()
}

/// Extended attributes hold the ACL and the SELinux label. Those that this user may not set are
/// left out.
#[cfg(target_os = "linux")]
fn copy_extended_attributes(from: &Path, to: &File) {
    use rustix::fs::{XattrFlags, fsetxattr, getxattr, listxattr};
    /// The kernel's limit for the list of names, and for each value.
    const BYTES_MAX: usize = 64 << 10;
    let (mut names, mut value) = (vec![0; BYTES_MAX], vec![0; BYTES_MAX]);
    let length = listxattr(from, &mut names[..]).unwrap_or(0);
    for name in names[..length].split(|byte| *byte == 0) {
        if let Ok(length) = getxattr(from, name, &mut value[..]) {
            let _ = fsetxattr(to, name, &value[..length], XattrFlags::empty());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_file_keeps_its_mode_and_its_link_and_is_untouched_if_equal() {
        let folder = tempfile::tempdir().unwrap();
        let (path, link) = (folder.path().join("file"), folder.path().join("link"));
        symlink("file", &link).unwrap();
        assert!(replace(&link, b"one").unwrap());
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        let reader = File::open(&path).unwrap();

        assert!(!replace(&link, b"one").unwrap());
        assert_eq!(path.metadata().unwrap().ino(), reader.metadata().unwrap().ino());
        assert!(replace(&link, b"two").unwrap());
        assert_eq!(io::read_to_string(reader).unwrap(), "one");
        assert_eq!(fs::read_to_string(&path).unwrap(), "two");
        assert!(link.is_symlink() && path.metadata().unwrap().mode() & 0o777 == 0o640);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 2);
    }

    #[test]
    fn a_hard_link_gets_the_new_contents_and_a_loop_of_links_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let [path, link, cycle] = ["file", "link", "cycle"].map(|name| folder.path().join(name));
        fs::write(&path, "longer").unwrap();
        fs::hard_link(&path, &link).unwrap();
        assert!(replace(&path, b"new").unwrap());
        assert_eq!(fs::read_to_string(link).unwrap(), "new");
        symlink("cycle", &cycle).unwrap();
        assert!(check(&cycle).is_err());
    }
}
