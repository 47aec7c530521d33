//! `headcount completions` and `headcount man`: files for packages.

use std::path::PathBuf;

use clap::Command;
use clap_complete::Shell;

use crate::failure::Failure;
use crate::output;

/// The flags of `headcount completions`.
#[derive(clap::Args)]
pub(crate) struct CompletionsArgs {
    /// The shell
    shell: Shell,
}

/// The flags of `headcount man`.
#[derive(clap::Args)]
pub(crate) struct ManArgs {
    /// Writes one page for each command to this directory, instead of the main page to the standard
    /// output
    directory: Option<PathBuf>,
}

/// Prints the completions of a shell.
///
/// # Errors
/// The standard output cannot be written.
pub(crate) fn completions(args: CompletionsArgs, program: Command) -> Result<(), Failure> {
    let name = program.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut without_hidden(&program), name, &mut script);
    output::raw(&String::from_utf8_lossy(&script))
}

/// `clap_complete` offers hidden commands too, and clap cannot remove a command.
fn without_hidden(program: &Command) -> Command {
    Command::new("headcount")
        .version(env!("CARGO_PKG_VERSION"))
        .args(program.get_arguments().cloned())
        .subcommands(program.get_subcommands().filter(|command| !command.is_hide_set()).cloned())
}

/// Writes the manual pages.
///
/// # Errors
/// The directory cannot be written.
pub(crate) fn man(args: ManArgs, program: Command) -> Result<(), Failure> {
    let Some(directory) = args.directory else {
        let mut page = Vec::new();
        clap_mangen::Man::new(program).render(&mut page)?;
        return output::raw(&String::from_utf8_lossy(&page));
    };
    clap_mangen::generate_to(program, &directory).map_err(|error| {
        let problem = format!("cannot be written: {error}; name an existing directory");
        Failure::input(directory.display(), problem)
    })
}
