//! Brings the file and the command up to date with a selection.

use std::sync::Arc;

use serde::Serialize;

use super::command::Command;
use super::file::{RenderedFile, Update};
use super::log::say;
use super::schedule::Outcome;
use super::selection::{Difference, Member, Members, Selection};
use super::serf;
use crate::failure::Failure;
use crate::output;

/// What the command gets.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub(super) enum Format {
    Json,
    Serf,
}

/// The input of the command in the format `json`.
#[derive(Serialize)]
struct Document<'a> {
    initial: bool,
    members: Vec<&'a Member>,
    #[serde(flatten)]
    difference: Difference,
}

pub(super) struct Handler {
    file: Option<RenderedFile>,
    command: Option<Command>,
    format: Format,
    /// The members as the command knows them from its successful runs.
    handled: Members,
    /// True until the first run has succeeded.
    is_initial: bool,
    /// The selection that the command has yet to handle. If there is a file, the file shows this selection.
    pending: Option<Arc<Selection>>,
}

impl Handler {
    pub(super) fn new(
        file: Option<RenderedFile>,
        command: Option<Command>,
        format: Format,
    ) -> Handler {
        Handler { file, command, format, handled: Members::new(), is_initial: true, pending: None }
    }

    /// Logs the failures that a later attempt may overcome.
    ///
    /// # Errors
    /// The standard output cannot be written.
    pub(super) async fn handle(&mut self, selection: Arc<Selection>) -> Result<Outcome, Failure> {
        let update = match &mut self.file {
            Some(file) => file.update(&selection).await,
            None if selection.difference_from(&self.handled).is_empty() => Update::Equal,
            None => Update::Changed,
        };
        // A failed run may have had an effect, so it is repeated even if the change has been undone since.
        let is_due = self.is_initial || self.pending.is_some();
        if update == Update::Changed || (update == Update::Equal && is_due) {
            self.pending = Some(selection);
        }
        let mut outcome = Outcome::Unchanged;
        if let Some(selection) = self.pending.clone() {
            if let Err(problem) = self.deliver(&selection).await? {
                say(&format!("{problem}; trying again later"));
                return Ok(Outcome::Failed);
            }
            outcome = if self.is_initial { Outcome::Initialized } else { Outcome::Applied };
            (self.handled, self.is_initial, self.pending) =
                (selection.members.clone(), false, None);
        }
        Ok(if update == Update::Failed { Outcome::Failed } else { outcome })
    }

    /// The inner error is that of the command.
    async fn deliver(&mut self, selection: &Selection) -> Result<Result<(), String>, Failure> {
        let Some(command) = &self.command else {
            if self.file.is_none() {
                output::raw(&self.document(selection)?)?;
            }
            return Ok(Ok(()));
        };
        Ok(match self.format {
            Format::Json => command.run(Vec::new(), self.document(selection)?).await,
            Format::Serf => serf::run(command, selection, &mut self.handled).await,
        })
    }

    fn document(&self, selection: &Selection) -> Result<String, Failure> {
        let document = Document {
            initial: self.is_initial,
            members: selection.members.values().collect(),
            difference: selection.difference_from(&self.handled),
        };
        let line = serde_json::to_string(&document).map_err(|it| Failure::input("members", it))?;
        Ok(line + "\n")
    }
}
