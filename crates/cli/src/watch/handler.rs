//! Brings the file and the command up to date with a selection.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;
use tokio::sync::watch;

use super::file::{RenderedFile, Update};
use super::schedule::Outcome;
use super::selection::{Difference, Member, Members, Selection};
use super::serf;
use crate::failure::Failure;
use crate::output;
use crate::runner::Command;
use crate::runner::log::say;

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
    handled_names: watch::Sender<BTreeSet<String>>,
    /// True until the first run has succeeded.
    is_initial: bool,
    /// The last selection that was accepted. If there is a file, the file shows this selection.
    current: Option<Arc<Selection>>,
    /// Whether the command has yet to handle that selection. A failed run may have had an effect,
    /// so it is repeated even if the change has been undone since.
    is_due: bool,
}

impl Handler {
    pub(super) fn new(
        file: Option<RenderedFile>,
        command: Option<Command>,
        format: Format,
    ) -> Handler {
        let handled = Members::new();
        let handled_names = watch::Sender::default();
        Handler {
            file,
            command,
            format,
            handled,
            handled_names,
            is_initial: true,
            current: None,
            is_due: true,
        }
    }

    /// The members that the command knows. It must learn how each of them has ended, however late.
    pub(super) fn handled_names(&self) -> watch::Receiver<BTreeSet<String>> {
        self.handled_names.subscribe()
    }

    pub(super) fn read_template_again(&mut self) {
        match &mut self.file {
            Some(file) => file.read_template_again(),
            None => say("SIGHUP: there is no template to read again"),
        }
    }

    /// `selection` is `None` until the agent has given a view that can be trusted. Logs the
    /// failures that a later attempt may overcome.
    ///
    /// # Errors
    /// The standard output cannot be written.
    pub(super) async fn handle(
        &mut self,
        selection: Option<Arc<Selection>>,
    ) -> Result<Outcome, Failure> {
        let update = match (&mut self.file, &selection) {
            (_, None) => Update::Withheld,
            (Some(file), Some(selection)) => file.update(selection).await,
            (None, Some(it)) if it.difference_from(&self.handled).is_empty() => Update::Equal,
            (None, Some(_)) => Update::Changed,
        };
        if let Update::Changed | Update::Equal = update {
            // After an empty selection, the file may still list members.
            let listed = self.file.as_ref().and_then(RenderedFile::listed);
            self.current = selection.map(|selection| match listed {
                Some(listed) if selection.members.len() != listed.len() => {
                    Arc::new(Selection { members: listed.clone(), ..Selection::clone(&selection) })
                }
                _ => selection,
            });
            self.is_due |= update == Update::Changed;
        } else {
            self.is_due |= self.file.as_ref().is_some_and(RenderedFile::repair);
        }
        let mut outcome = Outcome::Unchanged;
        if let Some(selection) = self.current.as_ref().filter(|_| self.is_due) {
            if let Err(problem) = self.deliver(selection).await? {
                say(&problem);
                return Ok(Outcome::Failed);
            }
            outcome = if self.is_initial { Outcome::Initialized } else { Outcome::Applied };
            (self.handled, self.is_initial, self.is_due) =
                (selection.members.clone(), false, false);
            self.handled_names.send_replace(self.handled.keys().cloned().collect());
        }
        Ok(if update == Update::Failed { Outcome::Failed } else { outcome })
    }

    /// The inner error is that of the command.
    async fn deliver(&self, selection: &Selection) -> Result<Result<(), String>, Failure> {
        let Some(command) = &self.command else {
            if self.file.is_none() {
                output::raw(&self.document(selection)?)?;
                output::stop_if_closed()?;
            }
            return Ok(Ok(()));
        };
        Ok(match self.format {
            Format::Json => command.run(Vec::new(), self.document(selection)?).await,
            Format::Serf => {
                serf::run(command, selection, &self.handled).await;
                Ok(())
            }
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
