//! The files in `deploy/` are accepted by the tools that read them, and fit the program.

#[cfg(feature = "system-tests")]
mod docker;
#[cfg(feature = "system-tests")]
mod kubernetes;
#[cfg(target_os = "linux")]
mod lead;
mod metrics;
#[cfg(feature = "system-tests")]
mod pods;
mod systemd;

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use headcount_tests::skip;

/// Path of a file or folder in `deploy/`.
fn deploy(path: &str) -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy")).join(path)
}

/// What a tool prints for these arguments and this standard input. `None` with a message if the
/// tool, or a Python module that it needs, is missing. Panics if it finds a fault.
pub(crate) fn check(tool: &str, arguments: &[&str], input: &str) -> Option<String> {
    let mut command = Command::new(tool);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let Ok(mut child) = command.spawn() else {
        skip(format!("{tool} (.ci/install installs it)"));
        return None;
    };
    // A tool that does not read its input closes it.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    let output = child.wait_with_output().expect("it ends");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    if let Some(missing) = text.lines().find(|line| line.starts_with("ModuleNotFoundError")) {
        skip(format!("a Python module (.ci/install installs it): {missing}"));
        return None;
    }
    assert!(output.status.success(), "{tool} {arguments:?}: {text}");
    Some(text)
}
