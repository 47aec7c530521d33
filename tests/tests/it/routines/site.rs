//! The hosts of a cluster, their DNS name, and the operator's copies of the files.

use std::collections::BTreeSet;
use std::fs;
use std::process::{Command, Output};

use headcount_tests::{Host, Namespace, clear_environment, program};
use tempfile::TempDir;

use crate::manual::project;

pub(super) const DNS_NAME: &str = "headcount.internal";

/// No host is used twice.
const HOSTS: usize = 24;

/// Hosts are identified by their index. They share the working directory, so nothing is copied.
pub(super) struct Site {
    hosts: [Host; HOSTS],
    used: usize,
    in_dns: BTreeSet<usize>,
    off: BTreeSet<usize>,
    folder: TempDir,
}

pub(super) fn host_name(host: usize) -> String {
    format!("h{host}")
}

pub(super) fn address(host: usize) -> String {
    format!("10.99.0.{}", host + 1)
}

impl Site {
    pub(super) fn new(net: &Namespace) -> Site {
        let folder = tempfile::tempdir().expect("a folder");
        fs::create_dir(folder.path().join("enabled")).expect("a folder");
        let names: [_; HOSTS] = std::array::from_fn(|host| (host_name(host), address(host)));
        let hosts = net.hosts(names.each_ref().map(|(name, address)| (&**name, &**address)));
        for host in &hosts {
            let mut command = host.command(project().join("tests/tests/it/routines/host.sh"));
            command.arg(project()).arg(program()).arg(folder.path());
            assert!(command.status().expect("it runs").success(), "{command:?}");
        }
        Site { hosts, used: 0, in_dns: BTreeSet::new(), off: BTreeSet::new(), folder }
    }

    pub(super) fn new_host(&mut self) -> usize {
        self.used += 1;
        self.used - 1
    }

    /// The hosts whose agents are enabled, oldest first.
    pub(super) fn members(&self) -> Vec<usize> {
        let enabled = self.folder.path().join("enabled");
        Vec::from_iter((0..self.used).filter(|host| enabled.join(host_name(*host)).exists()))
    }

    /// The members whose service is the primary.
    pub(super) fn primaries(&self) -> Vec<usize> {
        let is_primary = |host: &usize| self.output(*host, "test -e /run/primary").status.success();
        self.members().into_iter().filter(is_primary).collect()
    }

    pub(super) fn write(&self, file: &str, text: &str) {
        fs::write(self.folder.path().join(file), text).expect("a file");
    }

    pub(super) fn list_in_dns(&mut self, host: usize, is_listed: bool) {
        match is_listed {
            true => self.in_dns.insert(host),
            false => self.in_dns.remove(&host),
        };
        let records = self.in_dns.iter().map(|host| format!("{} {DNS_NAME}\n", address(*host)));
        self.write("hosts", &String::from_iter(records));
    }

    /// Takes a host off the switch first, so that it sends neither a leave nor refusals.
    pub(super) fn power_off(&mut self, host: usize) {
        self.off.insert(host);
        let unplugged =
            Command::new("ip").args(["link", "set", &host_name(host), "nomaster"]).status();
        assert!(unplugged.expect("ip runs").success());
        self.run(host, "systemctl stop 'headcount-lead@*'; systemctl disable --now headcount");
    }

    pub(super) fn is_off(&self, host: usize) -> bool {
        self.off.contains(&host)
    }

    /// Runs a script up to its first failure, and for at most 90 s.
    pub(super) fn output(&self, host: usize, script: &str) -> Output {
        let mut command = self.hosts[host].command("timeout");
        clear_environment(&mut command).env("PATH", "/run/tools:/usr/sbin:/usr/bin:/sbin:/bin");
        command.args(["90", "bash", "-eu", "-o", "pipefail", "-c"]);
        command.arg(format!("cd /run/site; exec 2>&1\n{script}")).output().expect("nsenter runs")
    }

    /// Returns what the script has printed. Panics if it fails.
    pub(super) fn run(&self, host: usize, script: &str) -> String {
        let output = self.output(host, script);
        let printed = String::from_utf8_lossy_owned(output.stdout);
        assert!(output.status.success(), "on h{host}, {}:\n{script}\n{printed}", output.status);
        printed
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for host in self.members() {
                let said = self.output(host, "headcount doctor || true; tail -n 8 /var/log/*.log");
                println!("== h{host} ==\n{}", String::from_utf8_lossy(&said.stdout));
            }
        }
        for unit in ["'headcount-lead@*'", "headcount"] {
            for host in 0..self.used {
                self.output(host, &format!("systemctl stop {unit}"));
            }
        }
    }
}
