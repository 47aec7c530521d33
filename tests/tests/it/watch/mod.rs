//! `headcount watch` with real servers, mounts and partitions.

mod partition;
mod recipes;
mod system;

use std::process::{Child, Command, Stdio};

use headcount_tests::{program, skip};

/// A process that is killed when its test ends.
pub(crate) struct Running(Child);

impl Running {
    pub(crate) fn start(command: &mut Command) -> Running {
        Running(command.spawn().expect("it starts"))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// `headcount watch` for this agent, with flags that are separated by spaces.
pub(crate) fn watch(agent: &str, flags: &str) -> Command {
    let mut command = Command::new(program());
    command.args(["watch", "--agent", agent]).args(flags.split(' '));
    command
}

/// Skips the test if one of these servers is missing.
fn has(servers: &[&str]) -> bool {
    let is_missing = |it: &&&str| Command::new(it).arg("-v").stdin(Stdio::null()).output().is_err();
    let missing = servers.iter().find(is_missing);
    missing.inspect(|server| skip(format!("{server} (.ci/install installs it)"))).is_none()
}
