//! `headcount watch`, with real agents, commands and proxies.

mod commands;
mod fail_open;
mod files;
mod isolation;
#[cfg(feature = "system-tests")]
mod nginx;
mod templates;

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use headcount_tests::{Agent, Running, eventually, program_command};
use serde_json::Value;
use tempfile::TempDir;

/// The working directory of watchers and their commands. It has the socket of their agent.
struct Folder(TempDir);

impl Folder {
    fn new() -> Folder {
        Folder(tempfile::tempdir().expect("a folder"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Empty if the file does not exist.
    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("written");
    }

    /// Starts the agent that the watchers follow.
    fn agent(&self, more: &[&str]) -> Agent {
        let socket = self.path("agent.sock").display().to_string();
        Agent::start("a", &[&["--socket", &socket], more].concat())
    }

    /// Starts a process here. Its output is appended to NAME.out and NAME.log.
    fn spawn(&self, name: &str, command: &mut Command) -> std::io::Result<Running> {
        let [out, log] = ["out", "log"].map(|extension| {
            let path = self.path(&format!("{name}.{extension}"));
            File::options().create(true).append(true).open(path).expect("a file")
        });
        command.current_dir(&self.0).stdin(Stdio::null()).stdout(out).stderr(log);
        command.spawn().map(Running)
    }

    /// Starts a watcher with these flags, separated by spaces, and with this shell script as its
    /// command, if any.
    fn watch(&self, flags: &str, script: &str) -> Running {
        let mut command = program_command();
        command.args(["watch", "--agent", "unix:agent.sock"]).args(flags.split_whitespace());
        if !script.is_empty() {
            command.args(["--", "sh", "-c", script]);
        }
        self.spawn("watch", &mut command).expect("the program is built")
    }

    fn wait_for(&self, name: &str, text: &str) {
        eventually(&format!("{name} has {text:?}"), || self.read(name).contains(text));
    }

    /// Waits until a file of JSON lines has one that fits.
    fn document(&self, name: &str, fits: impl Fn(&Value) -> bool) -> Value {
        let find = || {
            let text = self.read(name);
            text.lines().filter_map(|line| serde_json::from_str(line).ok()).find(&fits)
        };
        eventually(&format!("{name} has the document"), || find().is_some());
        find().expect("it stays")
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of the watcher:\n{}", self.read("watch.log"));
        }
    }
}

fn set_tags(agent: &Agent, tags: &Value) {
    assert_eq!(agent.send("PATCH", "/v1/tags", &tags.to_string()).0, 200);
}
