//! A Serf agent on a host of a site.

use std::process::{Child, Stdio};

use headcount_tests::networks::{Failures, Site};

/// An encrypted agent with Serf's default profile, `lan`. Dropping it kills the process.
pub(crate) struct Serf {
    process: Child,
    pub(crate) failures: Failures,
}

impl Serf {
    /// Starts the agent of a host, which joins the running agents of all hosts with lower numbers.
    pub(crate) fn start(site: &Site, number: usize, key: &str) -> Serf {
        let mut command = site.host(number).command("serf");
        command.args(["agent", "-node", &format!("n{number}"), "-encrypt", key]);
        command.args(["-bind", "[::]:7946", "-advertise", &site.address(number).to_string()]);
        // Without UDP, Serf would take minutes to learn of the members from one seed.
        for earlier in 1..number {
            command.args(["-join", &site.address(earlier).to_string()]);
        }
        let mut process = command.stdout(Stdio::piped()).spawn().expect("nsenter runs");
        let log = process.stdout.take().expect("piped");
        Serf { process, failures: Failures::read(log, failed) }
    }
}

/// How many members the agent of a host shows as alive.
pub(crate) fn alive(site: &Site, number: usize) -> usize {
    let output = site.host(number).command("serf").args(["members", "-status", "alive"]).output();
    let table = String::from_utf8(output.expect("nsenter runs").stdout).expect("text");
    table.lines().filter(|line| line.contains(" alive")).count()
}

fn failed(line: &str) -> Option<String> {
    let (_, member) = line.split_once("EventMemberFailed: ")?;
    Some(member.split(' ').next()?.to_owned())
}

impl Drop for Serf {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
