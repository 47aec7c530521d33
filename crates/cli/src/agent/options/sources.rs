//! Where the options come from: flags override the environment, and that overrides the file.

use std::path::PathBuf;

use toml::Table;

use crate::agent::options::{Args, Options, environment, file};
use crate::failure::Failure;
use crate::input;

/// The options that are in effect, and what is needed to read them again.
pub(crate) struct Configuration {
    /// The flags and the environment, which stay the same.
    fixed: Options,
    path: Option<PathBuf>,
    file: Table,
    /// A probable mistake in the file, as it was last read.
    pub(crate) warning: Option<String>,
    /// Why `RUST_LOG` is ignored.
    pub(crate) log_warning: Option<String>,
    /// Names of environment variables that have the prefix of options, but match no option.
    pub(crate) unknown: Vec<String>,
}

impl Args {
    /// Reads the environment, and the file if one is given.
    ///
    /// # Errors
    /// A variable is invalid, or the file cannot be read or is invalid.
    pub(crate) fn configuration(self) -> Result<Configuration, Failure> {
        let mut variables = environment::variables();
        let environment = environment::read(&mut variables)?;
        let path = self.config.or(environment.config);
        let (file, warning) = path.as_deref().map(file::read).transpose()?.unwrap_or_default();
        let mut fixed = self.options.over(environment.options);
        let log_warning = environment::inherit_log_level(&mut variables, &mut fixed.log_level);
        Ok(Configuration {
            fixed,
            file,
            warning,
            log_warning,
            path,
            unknown: variables.into_keys().collect(),
        })
    }
}

impl Configuration {
    /// The options from all sources.
    pub(crate) fn options(&self) -> Options {
        self.with(&self.file)
    }

    fn with(&self, file: &Table) -> Options {
        // The file was checked when it was read.
        self.fixed.clone().over(file.clone().try_into().unwrap_or_default())
    }

    /// Reads the file again. `None`: there is none.
    ///
    /// # Errors
    /// It cannot be read or is invalid.
    pub(crate) fn read_again(&mut self) -> Result<Option<Update>, Failure> {
        let Some(path) = &self.path else { return Ok(None) };
        let (file, warning) = file::read(path)?;
        self.warning = warning;
        let old = self.options();
        let options = self.with(&file);
        let mut keys: Vec<String> = self.file.keys().chain(file.keys()).cloned().collect();
        keys.sort_unstable();
        keys.dedup();
        // A key has no effect if a flag or a variable overrides it.
        keys.retain(|key| self.with(&replace(&self.file, key, &file)) != old);
        Ok(Some(Update { keys, options, file }))
    }

    /// Notes that the value of this key is now in effect.
    pub(crate) fn accept(&mut self, key: &str, update: &Update) {
        self.file = replace(&self.file, key, &update.file);
    }
}

/// A changed file.
pub(crate) struct Update {
    /// The keys whose change has an effect.
    pub(crate) keys: Vec<String>,
    /// The options with this file.
    pub(crate) options: Options,
    file: Table,
}

/// The file `old`, with the value that `key` has in `new`.
fn replace(old: &Table, key: &str, new: &Table) -> Table {
    let mut file = old.clone();
    match new.get(key) {
        Some(value) => drop(file.insert(key.to_owned(), value.clone())),
        None => drop(file.remove(key)),
    }
    file
}

impl Options {
    pub(crate) fn has_ticket(&self) -> bool {
        self.ticket.is_some() || self.ticket_file.is_some()
    }

    /// Reads the ticket, if it is in a file.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn read_ticket(&mut self) -> Result<(), Failure> {
        let Some(path) = &self.ticket_file else { return Ok(()) };
        let text = input::read_ticket(path);
        self.ticket = Some(text.map_err(|problem| Failure::input("ticket_file", problem))?);
        Ok(())
    }
}
