//! Runs commands of the program, and collects their output.

use std::io::Read;
use std::process::{Command, Stdio};
use std::thread::{self, JoinHandle};

use serde_json::Value;

use crate::program::program;
use crate::running::Running;

/// The exit code and the output of a finished program.
#[derive(Debug)]
pub struct Finished {
    /// `None` if a signal ended the program.
    pub code: Option<i32>,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

impl Finished {
    /// Parses the standard output as one JSON document.
    pub fn json(&self) -> Value {
        let Finished { stdout, stderr, .. } = self;
        serde_json::from_str(stdout).unwrap_or_else(|error| panic!("{error}: {stdout}\n{stderr}"))
    }
}

/// Runs the program until it exits.
pub fn headcount(args: &[&str]) -> Finished {
    headcount_with(&[], args)
}

/// Runs the program with these environment variables until it exits.
pub fn headcount_with(variables: &[(&str, &str)], args: &[&str]) -> Finished {
    let mut child = spawn(variables, args);
    let stdout = read_all(child.0.stdout.take().expect("piped"));
    finish(child, || stdout.join().expect("it reads to the end"))
}

/// Asserts that the program refuses `args`: exit code 2, an empty standard output, and every hint
/// in the error message.
pub fn assert_refused(args: &[&str], hints: &[&str]) {
    let ended = headcount(args);
    assert_eq!(ended.code, Some(2), "{args:?}: {}", ended.stderr);
    assert_eq!(ended.stdout, "", "{args:?}");
    for hint in hints {
        assert!(ended.stderr.contains(hint), "{args:?} should say {hint:?}: {}", ended.stderr);
    }
}

/// Runs the program with a closed standard output until it exits.
pub fn headcount_without_reader(args: &[&str]) -> Finished {
    let mut child = spawn(&[], args);
    drop(child.0.stdout.take());
    finish(child, String::new)
}

/// A command that runs the program, without the options in the environment of the tests.
pub fn program_command() -> Command {
    let mut command = Command::new(program());
    remove_inherited_options(&mut command);
    command
}

/// Clears the environment of a command, except for `LLVM_PROFILE_FILE`, which coverage needs.
pub fn clear_environment(command: &mut Command) -> &mut Command {
    const COVERAGE_FILE: &str = "LLVM_PROFILE_FILE";
    command.env_clear().envs(std::env::var_os(COVERAGE_FILE).map(|file| (COVERAGE_FILE, file)))
}

/// Starts the program with these environment variables, and with pipes for its output.
pub fn spawn(variables: &[(&str, &str)], args: &[&str]) -> Running {
    let mut command = program_command();
    command.args(args).envs(variables.iter().copied());
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Running(command.spawn().expect("the program is built"))
}

/// An agent would report a setting of the tests, such as `HEADCOUNT_THOROUGH`, as a problem.
pub(crate) fn remove_inherited_options(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        let is_option = name == "RUST_LOG" || name.to_string_lossy().starts_with("HEADCOUNT_");
        if is_option && command.get_envs().all(|(set, _)| set != name) {
            command.env_remove(name);
        }
    }
}

fn finish(mut child: Running, stdout: impl FnOnce() -> String) -> Finished {
    let stderr = read_all(child.0.stderr.take().expect("piped"));
    let code = child.wait();
    Finished { code, stdout: stdout(), stderr: stderr.join().expect("it reads to the end") }
}

fn read_all(mut from: impl Read + Send + 'static) -> JoinHandle<String> {
    thread::spawn(move || {
        let mut text = String::new();
        from.read_to_string(&mut text).expect("text");
        text
    })
}
