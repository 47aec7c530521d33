//! The file of `--write`. Its readers see the old contents or the new ones, never a part.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::log::{Condition, say};
use super::selection::Selection;
use super::template::Template;
use crate::failure::Failure;
use crate::show::format::plural;

/// What a selection did to the file.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Update {
    Changed,
    Equal,
    /// The selection is empty, so the file keeps an earlier one.
    Withheld,
    Failed,
}

pub(super) struct RenderedFile {
    template: Template,
    path: PathBuf,
    allow_empty: bool,
    problem: Condition,
}

impl RenderedFile {
    /// # Errors
    /// The path cannot be replaced.
    pub(super) fn new(
        template: Template,
        path: &Path,
        allow_empty: bool,
    ) -> Result<RenderedFile, Failure> {
        let invalid = |problem| Failure::input(format!("--write {}", path.display()), problem);
        if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(invalid("is not a regular file; name a file".to_owned()));
        }
        draft(&resolve(path)).map_err(|error| {
            invalid(format!("{}; name a file in a directory that you may write to", error.kind()))
        })?;
        let (path, problem) = (path.to_owned(), Condition::default());
        Ok(RenderedFile { template, path, allow_empty, problem })
    }

    pub(super) async fn update(&mut self, selection: &Selection) -> Update {
        let (path, count) = (self.path.display(), selection.members.len());
        if count == 0 && !self.allow_empty {
            self.problem.report(format!(
                "{path} is left as it is, because no member is selected; --allow-empty would write it"
            ));
            return Update::Withheld;
        }
        match self.write(selection).await {
            Ok(is_changed) => {
                if is_changed {
                    say(&format!("wrote {path} with {}", plural(count as u64, "member")));
                }
                self.problem.clear(&format!("{path} is up to date again"));
                if is_changed { Update::Changed } else { Update::Equal }
            }
            Err(problem) => {
                self.problem.report(format!("{path} is left as it is: {problem}"));
                Update::Failed
            }
        }
    }

    async fn write(&self, selection: &Selection) -> Result<bool, String> {
        let stem = self.path.file_stem().unwrap_or_default().to_string_lossy();
        let text = self.template.render(&selection.members, &stem);
        let text = text.map_err(|error| format!("the template failed: {error}"))?;
        if text.trim().is_empty() && !self.allow_empty {
            return Err("the template gives no text; --allow-empty would write it".to_owned());
        }
        let path = self.path.clone();
        let replaced = tokio::task::spawn_blocking(move || replace(&resolve(&path), &text)).await;
        // The kind alone, because the whole error has the random name of the draft and would be logged each time.
        let replaced = replaced.map_err(|error| error.to_string())?;
        replaced.map_err(|error| format!("it cannot be written: {}", error.kind()))
    }
}

/// The target of a symbolic link, so that the link itself stays.
fn resolve(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// A new file beside `path`. It is hidden and has no extension, so that `include *.conf` does not match it.
fn draft(path: &Path) -> io::Result<NamedTempFile> {
    let folder = path.parent().ok_or(io::ErrorKind::InvalidFilename)?;
    let mut builder = tempfile::Builder::new();
    builder.prefix(".headcount-").permissions(Permissions::from_mode(0o666)).tempfile_in(folder)
}

/// Returns whether the contents were different.
fn replace(path: &Path, text: &str) -> io::Result<bool> {
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(false);
    }
    let mut draft = draft(path)?;
    if let Ok(old) = fs::metadata(path) {
        // Only root may choose the owner. Other users can at least keep a group of their own.
        let _ = fchown(&draft, Some(old.uid()), Some(old.gid()))
            .or_else(|_| fchown(&draft, None, Some(old.gid())));
        draft.as_file().set_permissions(old.permissions())?;
    }
    draft.write_all(text.as_bytes())?;
    draft.as_file().sync_all()?;
    draft.persist(path)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_its_mode_and_its_link_and_is_untouched_if_equal() {
        let folder = tempfile::tempdir().unwrap();
        let (path, link) = (folder.path().join("file"), folder.path().join("link"));
        assert!(replace(&path, "one").unwrap());
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let reader = fs::File::open(&path).unwrap();

        assert!(!replace(&resolve(&link), "one").unwrap());
        assert_eq!(path.metadata().unwrap().ino(), reader.metadata().unwrap().ino());
        assert!(replace(&resolve(&link), "two").unwrap());
        assert_eq!(io::read_to_string(reader).unwrap(), "one");
        assert_eq!(fs::read_to_string(&path).unwrap(), "two");
        assert!(link.is_symlink() && path.metadata().unwrap().mode() & 0o777 == 0o640);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 2);
    }
}
