//! The layout of `--help`: commands grouped by task, and lines that fit the terminal.

use std::borrow::Cow;
use std::ffi::OsString;
use std::fmt::Write;
use std::io;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command};

use crate::agent::options::help::with_headings;
use crate::output;
use crate::show::terminal::Terminal;

/// The headings, each with its commands in their order. Commands that are in no group come last.
const GROUPS: [(&str, &str); 6] = [
    ("Commands to run a cluster", "local agent sim"),
    (
        "Commands to inspect a cluster",
        "members health doctor explain view diff ui events rtt report quorum owner",
    ),
    ("Commands for scripts and services", "wait watch state publish subscribe serve call"),
    ("Commands to change a cluster", "join leave drain undrain tag set evict unban bans forget"),
    ("Commands for leader election", "lead leaders resign pause resume value"),
    ("Commands for encryption", "keygen ticket keys"),
];
const REST: &str = "Other commands";

/// Parses the arguments of this process.
///
/// # Errors
/// The arguments are invalid, or ask for help.
pub(crate) fn parse(program: Command) -> Result<ArgMatches, clap::Error> {
    let program = grouped(with_negative_numbers(program)).mut_subcommand("agent", with_headings);
    let terminal = Terminal::now();
    // By this width, clap decides whether a description begins beside its flag or below it.
    let mut program =
        if terminal.height.is_some() { program.term_width(terminal.width) } else { program };
    let matches = program.try_get_matches_from_mut(std::env::args_os());
    matches.map_err(|error| explain_node(suggest_by_meaning(error), &program))
}

/// No flag is a digit, so a negative number is always a value.
fn with_negative_numbers(command: Command) -> Command {
    let command = command.mut_args(|argument| {
        let takes_value = argument.get_action().takes_values();
        argument.allow_negative_numbers(takes_value)
    });
    command.mut_subcommands(with_negative_numbers)
}

/// Replaces clap's suggestion for commands that other programs have. Clap goes by spelling, and
/// would suggest `resign` for `version` and `pause` for `status`.
fn suggest_by_meaning(mut error: clap::Error) -> clap::Error {
    let typed = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let tip = match typed.as_deref() {
        Some("version") => "`headcount --version` prints the version",
        Some("status") => "`headcount health` prints the status of the cluster",
        _ => return error,
    };
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

/// Replaces the error for `--node` in a command that needs an agent. Clap would suggest to pass the
/// flag as a value.
fn explain_node(error: clap::Error, program: &Command) -> clap::Error {
    let typed = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    if error.kind() != ErrorKind::UnknownArgument || typed.as_deref() != Some("--node") {
        return error;
    }
    let (mut command, mut words) = (program, Vec::new());
    for word in std::env::args_os().skip(1) {
        let Some(inner) = command.find_subcommand(word) else { break };
        words.push(inner.get_name());
        command = inner;
    }
    if command.get_arguments().all(|argument| argument.get_long() != Some("agent")) {
        return error;
    }
    let instead = match words[..] {
        ["drain" | "undrain"] => "a service owns its serving state, so let it call `set_serving`",
        ["tag", ..] => "a service owns its tags, so let it call `set_tags`",
        ["join"] => "let the service call `set_seeds`",
        ["leave"] => "stop the service, or use `headcount evict --node`",
        ["state", "watch"] => {
            "repeat `headcount state list --node`, or start an agent in the cluster"
        }
        ["watch"] => "use `headcount events --follow --node`, or start an agent in the cluster",
        _ => "start an agent in the cluster, and pass --agent",
    };
    let text =
        format!("`headcount {}` needs an agent, and takes no --node; {instead}\n", words.join(" "));
    clap::Error::raw(ErrorKind::UnknownArgument, text)
}

/// Prints help or an error about the arguments. Clap's own wrapping would leave out errors and the
/// list of commands.
pub(crate) fn print(error: &clap::Error) -> ExitCode {
    let terminal = if error.use_stderr() { Terminal::of(&io::stderr()) } else { Terminal::now() };
    if terminal.height.is_none() && !error.use_stderr() {
        error.exit();
    }
    let styled = error.render();
    let plain = styled.to_string();
    let text = match headcount::internal::text::redact(&plain) {
        Cow::Borrowed(_) if terminal.colour => styled.ansi().to_string(),
        redacted => redacted.into_owned(),
    };
    let text = text.trim_end();
    let text = if terminal.height.is_some() { terminal.reflow(text, 0) } else { text.into() };
    if !error.use_stderr() {
        return crate::finish(output::line(&text));
    }
    let message = headcount::internal::text::redact(plain.trim_start_matches("error: ").trim_end());
    output::note(&crate::agent::json_error(&message).unwrap_or(text));
    crate::log_queue::flush();
    ExitCode::from(2)
}

/// An error begins with the name of a setting, such as `detection_time`. If the setting was typed
/// as a flag, the result begins with that flag instead. The same applies to the settings that an
/// out-of-range error names as its cause.
pub(crate) fn with_typed_flag(message: &str, arguments: impl Iterator<Item = OsString>) -> String {
    let Some((setting, problem)) = message.split_once(": ") else {
        return message.to_owned();
    };
    let arguments = Vec::from_iter(arguments.take_while(|argument| argument != "--"));
    let as_typed = |setting: &str| {
        let flag = format!("--{}", setting.replace('_', "-"));
        let is_flag = |word: &OsString| word.to_string_lossy().split('=').next() == Some(&flag);
        if arguments.iter().any(is_flag) { flag } else { setting.to_owned() }
    };

    // An out-of-range error may end like `or change period (2s)`.
    let mut problem = problem.to_owned();
    for (before, cause) in
        [("change", "period"), ("change", "detection_time"), ("or", "detection_time")]
    {
        problem = problem
            .replace(&format!("{before} {cause} ("), &format!("{before} {} (", as_typed(cause)));
    }
    format!("{}: {problem}", as_typed(setting))
}

/// Replaces the flat list of commands. Clap has headings only for flags.
fn grouped(program: Command) -> Command {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let mut rest: Vec<&Command> =
        program.get_subcommands().filter(|it| !it.is_hide_set()).collect();
    let width = rest.iter().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    let mut add = |heading: &str, commands: Vec<&Command>| {
        // Writing to a string cannot fail.
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for command in commands {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ =
                writeln!(template, "  {literal}{:width$}{literal:#}  {about}", command.get_name());
        }
    };
    for (heading, names) in GROUPS {
        let take =
            |name: &str| Some(rest.remove(rest.iter().position(|it| it.get_name() == name)?));
        add(heading, names.split(' ').filter_map(take).collect());
    }
    add(REST, rest);
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}");
    program.help_template(template)
}
