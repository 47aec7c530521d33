//! Distance between hosts. It needs no `tc netem`, which not every kernel has.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::host::{Host, ip};
use crate::namespace::Namespace;

const RELAY: &str = include_str!("relay.py");

/// Carries the frames between distant hosts until it is dropped.
#[derive(Debug)]
pub struct Distance(Child);

impl Namespace {
    /// Starts hosts as [`Namespace::hosts`] does. Whatever they send takes `delay` to arrive. Needs
    /// Python.
    pub fn distant_hosts<const N: usize>(
        &self,
        delay: Duration,
        hosts: [(&str, &str); N],
    ) -> ([Host; N], Distance) {
        let interface = |name: &str| format!("far-{name}");
        let relay = Command::new("python3")
            .args(["-c", RELAY, &delay.as_secs_f64().to_string()])
            .args(hosts.map(|(name, _)| interface(name)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut relay = Distance(relay.expect("python3 runs"));
        let mut line = String::new();
        let output = relay.0.stdout.take().expect("piped");
        BufReader::new(output).read_line(&mut line).expect("text");
        assert_eq!(line, "ready\n", "root may create interfaces");
        let hosts = hosts.map(|(name, address)| {
            let host = Host::start(name);
            ip(&format!("link set {} netns {} name eth0", interface(name), host.id()));
            host.configure(address);
            host
        });
        (hosts, relay)
    }
}

impl Drop for Distance {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
