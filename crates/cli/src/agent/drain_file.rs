//! The file whose presence keeps a member drained across restarts.
//!
//! It lies beside the state file and is not a field of it. So it is on disk before the command
//! returns, and it survives a damaged state file.
//!
//! If the path in `--state` is a symbolic link, this file lies beside the link.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The path of the state file, with `.drained` appended. The contents do not matter.
#[derive(Clone, Debug)]
pub(crate) struct DrainFile(PathBuf);

impl DrainFile {
    pub(crate) fn beside(state_file: &Path) -> DrainFile {
        DrainFile(state_file.with_added_extension("drained"))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Also true if the file cannot be examined, because a member under maintenance must not get
    /// work.
    pub(crate) fn exists(&self) -> bool {
        !fs::symlink_metadata(&self.0).is_err_and(|error| {
            use ErrorKind::{InvalidFilename, NotADirectory, NotFound};
            matches!(error.kind(), NotFound | NotADirectory | InvalidFilename)
        })
    }

    /// Creates or removes the file, durably. A file that cannot be made durable is not kept.
    /// Blocks.
    pub(crate) fn set(&self, exists: bool) -> io::Result<()> {
        match (self.exists(), exists) {
            (false, true) => {
                let synced =
                    File::create_new(&self.0)?.sync_all().and_then(|()| self.sync_folder());
                synced.inspect_err(|_| _ = fs::remove_file(&self.0))
            }
            (true, false) => fs::remove_file(&self.0).and_then(|()| self.sync_folder()),
            (false, false) => Ok(()),
            // Another program may have created the file.
            (true, true) => self.sync_folder(),
        }
    }

    fn sync_folder(&self) -> io::Result<()> {
        let folder = self.0.parent().filter(|folder| !folder.as_os_str().is_empty());
        match File::open(folder.unwrap_or(Path::new(".")))?.sync_all() {
            // Not every file system can sync a folder.
            Err(error)
                if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) =>
            {
                Ok(())
            }
            result => result,
        }
    }
}
