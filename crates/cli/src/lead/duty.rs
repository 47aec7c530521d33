//! What `headcount lead` must know after a restart of its host, even if no arbiter answers.

use std::fs::{self};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use headcount::files::{self, Draft};
use headcount_failover::Duty;
use headcount_lead::Token;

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
    /// True without `--state`. The default file is in a world-writable folder, and exists only during a pause. It follows no
    /// symbolic link.
    is_default: bool,
    pub(super) saved: Duty,
}

impl DutyFile {
    /// # Errors
    /// The file cannot be read or has other contents.
    pub(super) fn open(path: &Path, is_default: bool) -> io::Result<DutyFile> {
        let path = &if is_default { path.to_owned() } else { files::resolve(path)? };
        let user = rustix::process::geteuid().as_raw();
        let is_trusted = !is_default
            || fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.uid() == user);
        let text = if is_trusted && path.try_exists()? {
            fs::read_to_string(path)?
        } else {
            String::new()
        };
        let foreign = || {
            io::Error::other(
                "`headcount lead` has not written this; give --state a file of its own",
            )
        };
        let saved = parse(&text).ok_or_else(foreign)?;
        Ok(DutyFile { path: path.to_owned(), is_default, saved })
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
        draft.commit().map(drop)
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
