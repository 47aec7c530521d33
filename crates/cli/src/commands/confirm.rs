//! Asks before a change that cannot be undone.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use crate::failure::Failure;

const ANSWER_BYTES_MAX: u64 = 4_096;

/// The flag that answers the question in advance.
#[derive(clap::Args)]
pub(crate) struct Consent {
    /// Does not ask for confirmation. Required if there is no terminal
    #[arg(long, short)]
    yes: bool,
}

impl Consent {
    /// Asks the user to confirm `change`, a sentence that says what will happen.
    ///
    /// # Errors
    /// The user does not agree, or there is no terminal to ask on.
    pub(crate) fn ask(&self, change: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        let stdin = io::stdin();
        if !stdin.is_terminal() || !io::stderr().is_terminal() {
            return Err(Failure::Input(format!("{change}; add --yes if this is meant")));
        }
        let mut stderr = io::stderr().lock();
        write!(stderr, "{change}. Continue? [y/N] ")?;
        let mut answer = String::new();
        if stdin.lock().take(ANSWER_BYTES_MAX + 1).read_line(&mut answer)? as u64 > ANSWER_BYTES_MAX
        {
            return Err(Failure::input(
                "answer",
                format!("exceeds {ANSWER_BYTES_MAX} bytes; type y or n"),
            ));
        }
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Failure::Unmet("nothing was changed".to_owned())),
        }
    }
}
