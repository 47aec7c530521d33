//! Asks before a change that cannot be undone.

use std::io::{self, IsTerminal, Write};

use crate::failure::Failure;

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
        stdin.read_line(&mut answer)?;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Failure::Unmet("nothing was changed".to_owned())),
        }
    }
}
