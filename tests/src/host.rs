//! Hosts on one network, made of namespaces.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};

use crate::namespace::{Namespace, run};
use crate::program::program;

/// The bridge that connects the hosts. It is also their default gateway.
const SWITCH: &str = "switch";

/// Runs in the namespaces of a host and keeps them alive. Ends with its standard input, and so with
/// the test.
const HOLDER: &str = "hostname \"$0\" && mount -t tmpfs tmpfs /run && ip link set lo up \
                      && echo ready && exec cat";

/// A host with a name, a network address and an empty `/run` of its own.
#[derive(Debug)]
pub struct Host {
    holder: Child,
}

impl Namespace {
    /// Starts hosts, each with a name and an address in 10.99.0.0/24. They reach each other.
    pub fn hosts<const N: usize>(&self, hosts: [(&str, &str); N]) -> [Host; N] {
        ip("link add switch type bridge");
        ip("address add 10.99.0.254/24 dev switch");
        ip("link set switch up");
        hosts.map(|(name, address)| {
            let host = Host::start(name);
            ip(&format!("link add {name} type veth peer name eth0 netns {}", host.id()));
            ip(&format!("link set {name} master {SWITCH} up"));
            host.configure(address);
            host
        })
    }
}

impl Host {
    /// A host without a network.
    pub(crate) fn start(name: &str) -> Host {
        let holder = Command::new("unshare")
            .args(["--net", "--uts", "--mount", "sh", "-c", HOLDER, name])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut host = Host { holder: holder.expect("unshare runs") };
        let mut line = String::new();
        let output = host.holder.stdout.take().expect("piped");
        BufReader::new(output).read_line(&mut line).expect("text");
        assert_eq!(line, "ready\n", "root may create namespaces");
        host
    }

    /// The process that keeps the host's namespaces alive.
    pub(crate) fn id(&self) -> u32 {
        self.holder.id()
    }

    /// Gives the host's interface an address.
    pub(crate) fn configure(&self, address: &str) {
        for arguments in [
            &format!("address add {address}/24 dev eth0"),
            "link set eth0 up",
            "route add default via 10.99.0.254",
        ] {
            let output = self.command("ip").args(arguments.split(' ')).output().expect("ip runs");
            assert!(output.status.success(), "ip {arguments}: {output:?}");
        }
    }

    /// A command that runs on this host. Its process id is that of `program`.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--uts", "--mount", "--target", &self.holder.id().to_string()]);
        command.arg("--").arg(program).env_remove("HEADCOUNT_AGENT");
        command
    }

    /// Runs a shell script on this host. Panics if one of its commands fails.
    pub fn shell(&self, script: &str) {
        let output = self.command("sh").args(["-ec", script]).output().expect("nsenter runs");
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Calls `body` in the network namespace of this host. The sockets that it opens stay there.
    #[cfg(target_os = "linux")]
    pub fn enter<T: Send>(&self, body: impl FnOnce() -> T + Send) -> T {
        use std::os::fd::AsFd;

        let namespace = std::fs::File::open(format!("/proc/{}/ns/net", self.id()));
        let namespace = namespace.expect("the host runs");
        let inside = || {
            rustix::thread::move_into_link_name_space(namespace.as_fd(), None).expect("root may");
            body()
        };
        std::thread::scope(|scope| scope.spawn(inside).join()).expect("no panic on the host")
    }

    /// Runs `headcount` with these arguments on this host.
    pub fn headcount(&self, arguments: &[&str]) -> Output {
        self.command(program()).args(arguments).output().expect("the program runs")
    }

    /// The address of the agent's default socket, for processes outside this host.
    pub fn default_socket(&self) -> String {
        format!("unix:/proc/{}/root/run/headcount/agent.sock", self.holder.id())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

pub(crate) fn ip(arguments: &str) {
    run("ip", &arguments.split(' ').collect::<Vec<_>>()).expect("root may configure the network");
}
