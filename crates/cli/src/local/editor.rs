//! The line editor of the prompt, with history and completion. Its calls block.

use std::cell::RefCell;

use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, ExternalPrinter, Helper, Result};
use tokio::sync::watch;

use crate::local::command::completions;
use crate::local::descriptors::LowDescriptors;

const PROMPT: &str = "local> ";

/// The arrow keys recall this many lines.
const HISTORY_LINES: usize = 200;

/// Prints above the prompt, and draws the typed text again.
pub(crate) type Printer = Box<dyn ExternalPrinter + Send>;

pub(crate) struct Editor(rustyline::Editor<Hooks, DefaultHistory>);

struct Hooks {
    names: watch::Receiver<Vec<String>>,
    descriptors: RefCell<LowDescriptors>,
}

impl Editor {
    /// Tab completes `names`. A terminal that cannot move its cursor has no printer.
    pub(crate) fn new(
        names: watch::Receiver<Vec<String>>,
        mut descriptors: LowDescriptors,
    ) -> Result<(Editor, Option<Printer>)> {
        let config = Config::builder()
            .max_history_size(HISTORY_LINES)?
            .auto_add_history(true)
            .completion_type(CompletionType::List)
            // A wait for a second Tab would hold back the events.
            .completion_show_all_if_ambiguous(true)
            // Each pasted line is a command of its own.
            .bracketed_paste(false);
        let mut editor = rustyline::Editor::with_config(config.build())?;
        descriptors.release();
        let printer = editor.create_external_printer().ok().map(|it| Box::new(it) as Printer);
        descriptors.reclaim();
        editor.set_helper(Some(Hooks { names, descriptors: RefCell::new(descriptors) }));
        Ok((Editor(editor), printer))
    }

    /// Shows the prompt, and reads one line.
    pub(crate) fn read(&mut self) -> Result<String> {
        self.with_descriptors(LowDescriptors::release);
        let line = self.0.readline(PROMPT);
        // The pipe of this line is closed, so its descriptors return to the reserve.
        self.with_descriptors(LowDescriptors::release);
        self.with_descriptors(LowDescriptors::reclaim);
        line
    }

    fn with_descriptors(&mut self, change: fn(&mut LowDescriptors)) {
        if let Some(hooks) = self.0.helper_mut() {
            change(hooks.descriptors.get_mut());
        }
    }
}

impl Completer for Hooks {
    type Candidate = String;

    fn complete(&self, line: &str, cursor: usize, _: &Context<'_>) -> Result<(usize, Vec<String>)> {
        Ok(completions(&line[..cursor], &self.names.borrow()))
    }
}

impl Hinter for Hooks {
    type Hint = String;

    /// Rustyline calls this when it draws the prompt, by which time its pipe is open.
    fn hint(&self, _: &str, _: usize, _: &Context<'_>) -> Option<String> {
        self.descriptors.borrow_mut().reclaim();
        None
    }
}

impl Highlighter for Hooks {}
impl Validator for Hooks {}
impl Helper for Hooks {}
