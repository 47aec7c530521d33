//! The file of `--write`: which contents it gets, and which it keeps.
//!
//! - If the template fails, or the agent is absent, isolated or not joined, the last good file
//!   stays. An agent that restarts without seeds gets 30 s to find its cluster.
//! - If the selection is empty, the file keeps its members, except those that are evicted or
//!   drained. If the output is empty, the file stays. `--allow-empty` writes both.
//! - If the file is missing or empty, and there is no member, or no view for 5 s, a shipped
//!   template writes a valid *placeholder* without members. `--once` writes the placeholder first,
//!   and with `--timeout 0s` it does nothing else.
//! - If something else changes or removes the file, `watch` restores it within 5 s, and runs
//!   the command. While the command keeps failing, this takes up to 30 s.
//! - If `--validate` fails with the new file in place, the old file returns, and `watch`
//!   retries as after a failed command.
//!
//! A `watch` that has just started does not know the members of an existing file. It empties the
//! file only if all members with the selected tags and zone are evicted or drained. An unchanged
//! file is never rewritten.

use std::mem::DropGuard;
use std::path::{Path, PathBuf};
use std::{fs, io};

use tokio::task::block_in_place;

use super::disk;
use super::selection::{Members, Selection};
use super::template::Template;
use crate::failure::Failure;
use crate::runner::Command;
use crate::runner::log::{Condition, say};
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
    validator: Option<Command>,
    /// The last contents that were rendered, written and validated.
    last_good: Option<String>,
    /// The members in those contents.
    listed: Option<Members>,
    problem: Condition,
}

impl RenderedFile {
    /// # Errors
    /// The path cannot be replaced.
    pub(super) fn new(
        template: Template,
        path: &Path,
        allow_empty: bool,
        validator: Option<Command>,
    ) -> Result<RenderedFile, Failure> {
        let invalid = |problem| Failure::input(format!("--write {}", path.display()), problem);
        if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(invalid("is not a regular file; name a file".to_owned()));
        }
        headcount::internal::replace::resolve(path).map_err(|error| invalid(error.to_string()))?;
        disk::check(path).map_err(|error| {
            let cause = match error.kind() {
                io::ErrorKind::NotFound => "its directory does not exist".to_owned(),
                io::ErrorKind::Other => return invalid(error.to_string()),
                kind => kind.to_string(),
            };
            invalid(format!("{cause}; name a file in a directory that you may write to"))
        })?;
        let path = path.to_owned();
        let problem = Condition::default();
        Ok(RenderedFile {
            template,
            path,
            allow_empty,
            validator,
            last_good: None,
            listed: None,
            problem,
        })
    }

    /// The members that this process has last written.
    pub(super) fn listed(&self) -> Option<&Members> {
        self.listed.as_ref()
    }

    /// Whether the file has more than a placeholder.
    pub(super) fn has_contents(&self) -> bool {
        let text = disk::read(&self.path).ok().flatten().unwrap_or_default();
        !text.is_empty() && Some(text) != self.template.placeholder().map(String::into_bytes)
    }

    pub(super) fn read_template_again(&mut self) {
        match self.template.read_again() {
            Ok(()) => say("SIGHUP: the template has been read again"),
            Err(problem) => say(&format!("SIGHUP: the old template stays: {problem}")),
        }
    }

    pub(super) async fn update(&mut self, selection: &Selection) -> Update {
        let path = self.path.display().to_string();
        let Some(members) = self.members_for(selection) else {
            self.problem.report(format!(
                "{path} is left as it is, because no member is selected; --allow-empty would write it"
            ));
            return Update::Withheld;
        };
        let count = members.len();
        match self.write(&members).await {
            Ok(is_changed) => {
                self.listed = Some(members);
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

    /// The members that the file must list. `None` if it stays as it is.
    fn members_for(&self, selection: &Selection) -> Option<Members> {
        if !selection.members.is_empty() || self.allow_empty {
            return Some(selection.members.clone());
        }
        let Some(listed) = &self.listed else {
            return selection.are_all_withdrawn.then(Members::new);
        };
        let mut kept = listed.clone();
        kept.retain(|name, _| !selection.is_withdrawn(name));
        (kept.is_empty() || kept.len() < listed.len()).then_some(kept)
    }

    /// For when no selection can be written. Restores the last good contents. Before there are any,
    /// it puts the template's placeholder in the place of a missing or empty file. Returns whether
    /// it has changed the file.
    pub(super) fn repair(&self) -> bool {
        let is_missing = || !fs::metadata(&self.path).is_ok_and(|file| file.len() > 0);
        let (text, what) = match (&self.last_good, self.template.placeholder()) {
            (Some(text), _) => (text.clone(), "its last good contents"),
            // Not validated: the proxy's configuration may also need a file that another `watch`
            // has yet to write.
            (None, Some(text)) if is_missing() => (text, "a placeholder"),
            _ => return false,
        };
        let path = self.path.display();
        let result = replace(&self.path, &text);
        match &result {
            Ok(true) => say(&format!("{path} now has {what}")),
            Ok(false) => {}
            Err(problem) => say(&format!("{path} lacks {what}: {problem}")),
        }
        result == Ok(true)
    }

    async fn write(&mut self, members: &Members) -> Result<bool, String> {
        let text = self.template.render(members);
        let text = text.map_err(|error| format!("the template failed: {error}"))?;
        if text.trim().is_empty() && !self.allow_empty {
            return Err("the template gives no text; --allow-empty would write it".to_owned());
        }
        let is_changed = match &self.validator {
            Some(validator) if self.last_good.as_ref() != Some(&text) => {
                let old =
                    disk::read(&self.path).map_err(|it| format!("it cannot be read: {it}"))?;
                let is_changed = replace(&self.path, &text)?;
                // A guard, because `watch` may also stop during the validation.
                let rollback =
                    is_changed.then(|| DropGuard::new(old, |old| roll_back(&self.path, old)));
                validator.run(Vec::new(), String::new()).await?;
                rollback.map(DropGuard::dismiss);
                is_changed
            }
            _ => replace(&self.path, &text)?,
        };
        self.last_good = Some(text);
        Ok(is_changed)
    }
}

fn replace(path: &Path, text: &str) -> Result<bool, String> {
    let describe = |error: io::Error| format!("it cannot be written: {error}");
    block_in_place(|| disk::replace(path, text.as_bytes())).map_err(describe)
}

/// Brings back the old contents of the file, or removes a file that did not exist.
fn roll_back(path: &Path, old: Option<Vec<u8>>) {
    let result = match old {
        Some(old) => disk::replace(path, &old).map(drop),
        None => disk::remove(path),
    };
    if let Err(error) = result {
        say(&format!("{} keeps contents that are not validated: {error}", path.display()));
    }
}
