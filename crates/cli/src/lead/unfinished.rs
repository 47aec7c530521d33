//! The file that identifies the processes of the running hook. If all processes of `headcount lead`
//! are killed, the next guard reads it, and kills what is left of the hook.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use crate::child::{Descendants, Survivors};

/// Records a hook that is about to start.
pub(super) fn record(path: &Path, hook: &Descendants) -> io::Result<()> {
    forget(path);
    // A new file, because other users may put a link or a FIFO there.
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(&serde_json::to_vec(hook)?).inspect_err(|_| forget(path))
}

/// From now on, whatever the hook has started survives.
pub(super) fn forget(path: &Path) {
    // The file is missing if no hook runs.
    let _ = std::fs::remove_file(path);
}

/// Kills the processes of the recorded hook. The caller has the lock, so nobody waits for that
/// hook.
pub(super) fn kill(path: &Path) -> Survivors {
    // Others may create files in that folder, too.
    let user = rustix::process::geteuid().as_raw();
    let is_own = path.symlink_metadata().is_ok_and(|file| file.is_file() && file.uid() == user);
    let text = if is_own { std::fs::read(path).unwrap_or_default() } else { Vec::new() };
    let survivors = serde_json::from_slice(&text).map(Descendants::kill).unwrap_or_default();
    forget(path);
    survivors
}
