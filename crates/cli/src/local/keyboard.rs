//! Reads typed lines with a line editor, but only once this process is in the foreground of its terminal: a read in
//! the background would stop the whole process.

use std::time::Duration;
use std::{fmt, io, thread};

use dialoguer::console::Term;
use dialoguer::theme::Theme;
use dialoguer::{BasicHistory, Input};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

const PROMPT: &str = "local> ";

/// Interval between two checks for the foreground.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// The arrow keys recall this many lines.
const HISTORY_LINES: usize = 200;

/// The line editor. It runs on a thread of its own.
pub(crate) struct Keyboard {
    requests: mpsc::Sender<oneshot::Sender<io::Result<String>>>,
    /// The settings of the terminal without the editor.
    settings: Termios,
}

/// Whether the standard input is a terminal that has this process in the foreground.
pub(crate) fn is_foreground() -> bool {
    tcgetpgrp(io::stdin()).is_ok_and(|group| group == rustix::process::getpgrp())
}

impl Keyboard {
    /// Waits until this process is in the foreground.
    pub(crate) async fn open() -> io::Result<Keyboard> {
        while !is_foreground() {
            sleep(CHECK_EVERY).await;
        }
        let (requests, mut waiting) = mpsc::channel::<oneshot::Sender<_>>(1);
        thread::Builder::new().name("keyboard".to_owned()).spawn(move || {
            let mut history = BasicHistory::new().max_entries(HISTORY_LINES).no_duplicates(true);
            while let Some(reply) = waiting.blocking_recv() {
                let editor = Input::with_theme(&Prompt).allow_empty(true);
                let line = editor.history_with(&mut history).interact_text_on(&Term::stdout());
                // Nobody waits for it if the program is ending.
                let _ = reply.send(line.map_err(io::Error::from));
            }
        })?;
        Ok(Keyboard { requests, settings: tcgetattr(io::stdin())? })
    }

    /// Shows the prompt, and reads one line. Ctrl-C raises SIGINT.
    pub(crate) async fn line(&self) -> io::Result<String> {
        let (reply, line) = oneshot::channel();
        self.requests.send(reply).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        line.await.map_err(io::Error::other)?
    }
}

impl Drop for Keyboard {
    /// A signal can end the program while the editor has the terminal in raw mode.
    fn drop(&mut self) {
        if is_foreground() {
            // These fail only if the terminal is gone.
            let _ = Term::stdout().clear_line();
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.settings);
        }
    }
}

struct Prompt;

impl Theme for Prompt {
    fn format_input_prompt(&self, f: &mut dyn fmt::Write, _: &str, _: Option<&str>) -> fmt::Result {
        f.write_str(PROMPT)
    }

    fn format_input_prompt_selection(
        &self,
        f: &mut dyn fmt::Write,
        _: &str,
        line: &str,
    ) -> fmt::Result {
        write!(f, "{PROMPT}{line}")
    }
}
