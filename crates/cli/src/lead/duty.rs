//! What `headcount lead` must know after a restart of its host, even if no arbiter answers.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use headcount::files::{self, Draft};
use headcount_failover::Duty;
use headcount_lead::Token;

/// Far more than any duty takes.
const FILE_BYTES_MAX: u64 = 4096;

fn read(path: &Path) -> io::Result<Duty> {
    let refusal = |why| io::Error::other(format!("{why}; give --state a file of its own"));
    // Opening a pipe would block, and the next write would replace a device.
    if !fs::metadata(path)?.is_file() {
        return Err(refusal("this is not a regular file"));
    }
    let mut text = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut text)?;
    let duty =
        parse(&String::from_utf8_lossy(&text)).filter(|_| text.len() as u64 <= FILE_BYTES_MAX);
    duty.ok_or_else(|| refusal("`headcount lead` has not written this"))
}

fn parse(text: &str) -> Option<Duty> {
    match text.split_whitespace().collect::<Vec<_>>()[..] {
        [] => Some(Duty::New),
        ["active"] => Some(Duty::Active),
        ["paused"] => Some(Duty::Paused(None)),
        ["paused", term, token] => {
            Some(Duty::Paused(Some((term.parse().ok()?, Token(token.parse().ok()?)))))
        }
        _ => None,
    }
}

/// The file of `--state`.
#[derive(Debug)]
pub(super) struct DutyFile {
    path: PathBuf,
    /// See [`files::resolve_with_owner`].
    owner: Option<u32>,
    /// True without `--state`. The default file is in a world-writable folder, and exists only
    /// during a pause. It follows no symbolic link.
    is_default: bool,
    pub(super) saved: Duty,
}

impl DutyFile {
    /// # Errors
    /// The file cannot be read or has other contents.
    pub(super) fn open(path: &Path, is_default: bool) -> io::Result<DutyFile> {
        let (target, owner) =
            if is_default { (path.to_owned(), None) } else { files::resolve_with_owner(path)? };
        let user = rustix::process::geteuid().as_raw();
        let is_trusted = !is_default
            || fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.uid() == user);
        let saved = if is_trusted && path.try_exists()? { read(path)? } else { Duty::New };
        Ok(DutyFile { path: target, owner, is_default, saved })
    }

    /// # Errors
    /// The user has named a file that cannot be written.
    pub(super) fn check_writable(&self) -> io::Result<()> {
        if self.is_default { Ok(()) } else { self.draft().map(drop) }
    }

    /// Returns once the duty is on the disk.
    pub(super) fn save(&mut self, duty: Duty) -> io::Result<()> {
        let duty = if self.is_default && !duty.is_paused() { Duty::New } else { duty };
        match duty {
            _ if duty == self.saved => return Ok(()),
            // Without a target of that owner, the next start would refuse the link.
            Duty::New if self.owner.is_some() => self.replace("")?,
            Duty::New => files::remove_if_present(&self.path)?,
            Duty::Active => self.replace("active")?,
            Duty::Paused(None) => self.replace("paused")?,
            Duty::Paused(Some((term, token))) => self.replace(&format!("paused {term} {token}"))?,
        }
        files::sync_folder_of(&self.path)?;
        self.saved = duty;
        Ok(())
    }

    fn replace(&self, line: &str) -> io::Result<()> {
        let mut draft = self.draft()?;
        writeln!(draft.file, "{line}")?;
        draft.set_owner(self.owner);
        draft
            .commit()
            .map(drop)
            .map_err(|error| files::mount_remedy(&error).map_or(error, io::Error::other))
    }

    fn draft(&self) -> io::Result<Draft> {
        Draft::with_fixed_name(&self.path, Draft::SHARED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_the_user_has_named_follows_a_link() {
        let folder = tempfile::tempdir().unwrap();
        let [link, target] = ["link", "target"].map(|name| folder.path().join(name));
        std::os::unix::fs::symlink("target", &link).unwrap();
        let mut named = DutyFile::open(&link, false).unwrap();
        for (duty, exists) in [(Duty::Active, true), (Duty::New, false), (Duty::Active, true)] {
            named.save(duty).unwrap();
            assert_eq!((link.is_symlink(), target.exists()), (true, exists));
        }
        let mut default = DutyFile::open(&link, true).unwrap();
        assert_eq!(default.saved, Duty::New);
        default.save(Duty::Paused(None)).unwrap();
        assert_eq!(fs::read_to_string(target).unwrap(), "active\n");
    }
}
