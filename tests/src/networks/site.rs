//! The hosts of one network, and what can happen to them.

use std::assert_matches;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Stdio};

use tempfile::NamedTempFile;

use super::Network;
use crate::{Host, eventually};

/// The number of hosts of a site. They are numbered from 1.
pub const HOSTS: usize = 5;

/// Hosts on a switch. It shares no namespace with other sites, and none outlives this process.
#[derive(Debug)]
pub struct Site {
    /// The definition that this site was built from.
    pub network: &'static Network,
    switch: Host,
    machines: Vec<Machine>,
}

#[derive(Debug)]
struct Machine {
    _sidecar: Option<Sidecar>,
    container: Option<Host>,
    host: Host,
}

#[derive(Debug)]
struct Sidecar {
    process: Child,
    _configuration: NamedTempFile,
}

impl Site {
    /// Builds the network. Needs root, iproute2, nftables and, for sidecars, HAProxy.
    pub fn new(network: &'static Network) -> Site {
        let switch = Host::start("switch");
        switch.shell("ip link add switch up type bridge mcast_snooping 0");
        switch.shell(network.switch);
        let mut site = Site { network, switch, machines: Vec::new() };
        site.machines = (1..=HOSTS).map(|number| site.boot(number)).collect();
        site
    }

    /// Where the member of a host runs: its container, if it has one.
    pub fn host(&self, number: usize) -> &Host {
        let machine = &self.machines[number - 1];
        machine.container.as_ref().unwrap_or(&machine.host)
    }

    /// The address that the member of a host advertises.
    pub fn address(&self, number: usize) -> SocketAddr {
        let address = numbered(self.network.advertise[(number + 1) % 2], number);
        address.parse().expect("an address")
    }

    /// Pulls a host's cable. Ending its processes afterwards is a power-off: no packet tells of it.
    pub fn unplug(&self, number: usize) {
        self.switch.shell(&format!("ip link delete port{number}"));
    }

    /// Boots an unplugged host again. It remembers no connection.
    pub fn power_on(&mut self, number: usize) {
        self.machines[number - 1] = self.boot(number);
    }

    /// Drops all packets between these hosts and the others.
    pub fn partition(&self, side: &[usize]) {
        let ports: Vec<String> = side.iter().map(|number| format!("port{number}")).collect();
        let ports = ports.join(", ");
        self.switch.shell(&format!(
            "nft 'table bridge partition {{
                chain forward {{
                    type filter hook forward priority filter
                    iifname {{ {ports} }} oifname != {{ {ports} }} drop
                    iifname != {{ {ports} }} oifname {{ {ports} }} drop
                }}
            }}'"
        ));
    }

    /// Ends the partition.
    pub fn heal(&self) {
        self.switch.shell("nft delete table bridge partition");
    }

    /// Balances these hosts' traffic to the seed of [`BALANCED_SEED`](super::BALANCED_SEED) over
    /// the same hosts, round-robin.
    pub fn balance(&self, hosts: &[usize]) {
        let backend = |(turn, number)| format!("{turn} : 10.99.0.{number}");
        let backends: Vec<String> = hosts.iter().enumerate().map(backend).collect();
        let (count, backends) = (hosts.len(), backends.join(", "));
        for &number in hosts {
            self.host(number).shell(&format!(
                "nft 'flush chain ip service backends
                add rule ip service backends ip daddr 10.96.0.10 dnat to numgen inc mod {count} map {{ {backends} }}'"
            ));
        }
    }

    fn boot(&self, number: usize) -> Machine {
        let name = format!("host{number}");
        let host = Host::start(&name);
        // A host keeps its hardware address, which its neighbours have cached.
        self.switch.shell(&format!(
            "ip link add port{number} type veth peer name eth0 address 02:00:00:00:00:0{number} netns {}
            ip link set port{number} master switch up",
            host.id()
        ));
        host.shell("ip link set eth0 up");
        let container = self.network.container.map(|_| Host::start(&name));
        let id = container.as_ref().map(|it| it.id().to_string()).unwrap_or_default();
        host.shell(&numbered(self.network.host, number).replace("$CONTAINER", &id));
        if let Some((container, script)) = container.as_ref().zip(self.network.container) {
            container.shell(script);
        }
        let sidecar = self.network.sidecar.map(|it| Sidecar::start(&host, &numbered(it, number)));
        Machine { _sidecar: sidecar, container, host }
    }
}

fn numbered(text: &str, number: usize) -> String {
    text.replace("$N", &number.to_string())
}

impl Sidecar {
    fn start(host: &Host, configuration: &str) -> Sidecar {
        let file = NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("{}\n", configuration.trim_end())).expect("written");
        let mut command = host.command("haproxy");
        command.args(["-db", "-f"]).arg(file.path()).stdin(Stdio::null());
        let mut sidecar =
            Sidecar { process: command.spawn().expect("nsenter runs"), _configuration: file };
        eventually("HAProxy listens", || {
            assert_matches!(sidecar.process.try_wait(), Ok(None), "HAProxy has ended");
            host.enter(|| TcpStream::connect("127.0.0.1:15006").is_ok())
        });
        sidecar
    }
}

impl Drop for Sidecar {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
