//! What `headcount lead` must know after a restart of its host, even if no arbiter answers.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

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
    /// True without `--state`. The default file is in a world-writable folder, and exists only during a pause.
    is_default: bool,
    pub(super) saved: Duty,
}

impl DutyFile {
    /// # Errors
    /// The file cannot be read or has other contents.
    pub(super) fn open(path: &Path, is_default: bool) -> io::Result<DutyFile> {
        let user = rustix::process::geteuid().as_raw();
        let is_trusted = !is_default || fs::symlink_metadata(path).is_ok_and(|it| it.uid() == user);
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
        if self.is_default { Ok(()) } else { remove(&self.draft()?.0) }
    }

    /// Returns once the duty is on the disk.
    pub(super) fn save(&mut self, duty: Duty) -> io::Result<()> {
        let duty = if self.is_default && !duty.is_paused() { Duty::New } else { duty };
        match duty {
            _ if duty == self.saved => return Ok(()),
            Duty::New => remove(&self.path)?,
            Duty::Active => self.replace("active")?,
            Duty::Paused(None) => self.replace("paused")?,
            Duty::Paused(Some((term, token))) => self.replace(&format!("paused {term} {token}"))?,
        }
        let folder = self.path.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()?;
        self.saved = duty;
        Ok(())
    }

    fn replace(&self, line: &str) -> io::Result<()> {
        let (path, mut file) = self.draft()?;
        let written = writeln!(file, "{line}").and_then(|()| file.sync_all());
        written.and_then(|()| fs::rename(&path, &self.path)).inspect_err(|_| _ = remove(&path))
    }

    fn draft(&self) -> io::Result<(PathBuf, File)> {
        let path = self.path.with_added_extension("new");
        remove(&path)?;
        File::create_new(&path).map(|file| (path, file))
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
