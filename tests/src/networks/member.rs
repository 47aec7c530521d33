//! An agent on a host of a site, and the failures that it reports.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use serde_json::Value;

use super::Site;
use crate::{Agent, program, request};

/// A new cluster key: 32 bytes in Base64.
pub fn new_key() -> String {
    let output = Command::new(program()).arg("keygen").output().expect("the program runs");
    let line = String::from_utf8(output.stdout).expect("text");
    // A comment with the key's id follows.
    line.split_whitespace().next().expect("a key").to_owned()
}

/// The names that an agent has reported as failed, each with the time at which the report was
/// read.
#[derive(Clone, Debug, Default)]
pub struct Failures(Arc<Mutex<Vec<(Instant, String)>>>);

impl Failures {
    /// Reads an agent's event stream until it ends.
    fn read(output: impl Read + Send + 'static) -> Failures {
        let failures = Failures::default();
        let shared = failures.clone();
        std::thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(Result::ok);
            for name in lines.filter_map(|line| failed(&line)) {
                shared.0.lock().expect("no holder panics").push((Instant::now(), name));
            }
        });
        failures
    }

    /// The reports so far, the earliest first.
    pub fn list(&self) -> Vec<(Instant, String)> {
        self.0.lock().expect("no holder panics").clone()
    }
}

/// An encrypted agent with the settings of its network. Its name is `n` and the number of its host.
#[derive(Debug)]
pub struct Member {
    /// The process.
    pub agent: Agent,
    /// Every `failed` event of the agent.
    pub failures: Failures,
    api: String,
}

impl Member {
    /// Starts the agent of a host, with further flags.
    pub fn start(site: &Site, number: usize, key: &str, flags: &[&str]) -> Member {
        let (host, name) = (site.host(number), format!("n{number}"));
        let mut command = host.command(program());
        command.args(["agent", "--name", &name, "--bootstrap-expect", "1"]);
        command.args(["--advertise", &site.address(number).to_string()]);
        command.args(["--seed", site.network.seed]).args(site.network.flags).args(flags);
        command.env("HEADCOUNT_KEYS", key);
        let agent = Agent::spawn(&format!("{name} on \"{}\"", site.network.name), command);
        let api = host.default_socket();
        let mut events = UnixStream::connect(&api["unix:".len()..]).expect("the agent listens");
        // HTTP/1.0 has no chunks, which could split a line.
        events.write_all(b"GET /v1/events HTTP/1.0\r\nHost: localhost\r\n\r\n").expect("sent");
        Member { agent, failures: Failures::read(events), api }
    }

    /// The JSON document at this path of the HTTP API.
    pub fn get(&self, path: &str) -> Value {
        let (status, text) = request(&self.api, "GET", path, "");
        assert_eq!(status, 200, "{path}: {text}");
        serde_json::from_str(&text).expect("valid JSON")
    }

    /// The names of the members that have this status in the agent's view, sorted.
    pub fn names(&self, status: &str) -> Vec<String> {
        let members = self.get("/v1/members");
        let members = members.as_array().expect("a list").iter();
        let members = members.filter(|member| member["status"] == status);
        let mut names: Vec<String> =
            members.filter_map(|member| Some(member["name"].as_str()?.to_owned())).collect();
        names.sort();
        names
    }
}

fn failed(line: &str) -> Option<String> {
    let event: Value = serde_json::from_str(line.strip_prefix("data:")?).ok()?;
    (event["event"] == "failed").then_some(event["member"]["name"].as_str()?.to_owned())
}
