//! Reads typed lines with a line editor, but only once this process is in the foreground of its
//! terminal: a read in the background would stop the whole process.

use std::time::Duration;
use std::{io, thread};

use rustix::termios::{
    OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcsetattr,
};
use rustyline::error::ReadlineError;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::sleep;

use crate::local::descriptors::LowDescriptors;
use crate::local::editor::Editor;
use crate::output;
use crate::show::terminal::Terminal;

/// Interval between two checks for the foreground.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// At most this many texts wait for a terminal that takes no output.
const TEXTS_MAX: usize = 256;

/// A byte that UTF-8 never uses.
const NO_KEY: u8 = 0xff;

/// The line editor. It runs on a thread of its own.
pub(crate) struct Keyboard {
    requests: mpsc::Sender<oneshot::Sender<rustyline::Result<String>>>,
    texts: mpsc::Sender<String>,
    /// The settings of the terminal without the editor.
    settings: Termios,
}

/// Whether the standard input is a terminal that has this process in the foreground.
fn is_foreground() -> bool {
    tcgetpgrp(io::stdin()).is_ok_and(|group| group == rustix::process::getpgrp())
}

impl Keyboard {
    /// Waits until this process is in the foreground. Tab completes `names`.
    pub(crate) async fn open(
        names: watch::Receiver<Vec<String>>,
        descriptors: LowDescriptors,
    ) -> io::Result<Keyboard> {
        while !is_foreground() {
            sleep(CHECK_EVERY).await;
        }

        let (mut editor, mut printer) =
            Editor::new(names, descriptors).map_err(io::Error::other)?;
        let (requests, mut waiting) = mpsc::channel::<oneshot::Sender<_>>(1);
        thread::Builder::new().name("keyboard".to_owned()).spawn(move || {
            while let Some(reply) = waiting.blocking_recv() {
                // Nobody waits for it if the program is ending.
                let _ = reply.send(editor.read());
            }
        })?;

        // The printer can block until the next line is requested.
        let (texts, mut unprinted) = mpsc::channel::<String>(TEXTS_MAX);
        thread::Builder::new().name("printer".to_owned()).spawn(move || {
            while let Some(text) = unprinted.blocking_recv() {
                // If the terminal is gone, the editor reports that.
                match &mut printer {
                    Some(printer) => _ = printer.print(text),
                    None => _ = output::raw(&text),
                }
            }
        })?;

        // Turns Ctrl-Z off. The editor's thread would enter raw mode again before the process has
        // stopped, so that `fg` would return to a broken prompt.
        let settings = tcgetattr(io::stdin())?;
        let mut without_suspend = settings.clone();
        without_suspend.special_codes[SpecialCodeIndex::VSUSP] = NO_KEY;
        tcsetattr(io::stdin(), OptionalActions::Now, &without_suspend)?;
        Ok(Keyboard { requests, texts, settings })
    }

    /// Shows the prompt, and reads one line. `None` after Ctrl-C or SIGINT, which the editor
    /// handles while it reads.
    pub(crate) async fn line(&self) -> io::Result<Option<String>> {
        let (reply, line) = oneshot::channel();
        self.requests.send(reply).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        match line.await.map_err(io::Error::other)? {
            Ok(line) => Ok(Some(line)),
            Err(ReadlineError::Interrupted) => Ok(None),
            // Ctrl-D.
            Err(ReadlineError::Eof) if is_foreground() => {
                // If the terminal is gone, the next read reports that.
                let _ = output::line("To stop the cluster, type quit or press Ctrl-C.");
                Ok(Some(String::new()))
            }
            // Bytes that are not UTF-8.
            Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                Ok(Some(String::new()))
            }
            Err(error) => Err(io::Error::other(error)),
        }
    }

    /// Prints whole lines above the prompt, so that half a command stays as the user has typed it.
    pub(crate) fn print(&self, text: String) {
        if !text.is_empty() && is_foreground() {
            // A stuck terminal must not stop the cluster.
            let _ = self.texts.try_send(text);
        }
    }
}

impl Drop for Keyboard {
    /// A signal can end the program while the editor has the terminal in raw mode.
    fn drop(&mut self) {
        if is_foreground() {
            // These fail only if the terminal is gone.
            let _ = output::raw(if Terminal::now().can_redraw() { "\r\x1b[K" } else { "\r" });
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.settings);
        }
    }
}
