use std::fmt;
use std::io;
use std::process::ExitCode;

/// Why the program stops early.
#[derive(Debug)]
pub enum Failure {
    /// A check failed, or the cluster did not converge. Exit code 1.
    Unmet(String),
    /// Not all is well, and the output says so. Exit code 1.
    Reported,
    /// The input is invalid. The text says what to change. Exit code 2.
    Input(String),
    /// The agent or the node does not answer. The text says what to change. Exit code 3.
    NoAnswer(String),
    /// The reader of a stream has closed the standard output, as `head` does. This is not an error.
    /// Exit code 0.
    Closed,
}

impl Failure {
    /// Invalid input: `subject` names the option or file, `problem` says what is wrong with it.
    pub fn input(subject: impl fmt::Display, problem: impl fmt::Display) -> Failure {
        Failure::Input(format!("{subject}: {problem}"))
    }

    /// The message for the standard error, if there is one.
    pub fn message(&self) -> Option<&str> {
        match self {
            Failure::Unmet(text) | Failure::Input(text) | Failure::NoAnswer(text) => Some(text),
            Failure::Reported | Failure::Closed => None,
        }
    }

    /// The exit code of the process.
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Failure::Unmet(_) | Failure::Reported => ExitCode::from(1),
            Failure::Input(_) => ExitCode::from(2),
            Failure::NoAnswer(_) => ExitCode::from(3),
            Failure::Closed => ExitCode::SUCCESS,
        }
    }
}

impl From<io::Error> for Failure {
    /// Converts an error from writing to the standard output.
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::Closed,
            _ => Failure::input("standard output", error),
        }
    }
}
