//! Network namespaces, in which a test can drop packets on the loopback interface.

use std::fs::File;
use std::process::{Command, Stdio};

use crate::skip;

const INSIDE: &str = "HEADCOUNT_TEST_NAMESPACE";

/// Runs `body` in a new network namespace, by running the calling test again inside it. Skips the
/// test with a message if privileges or tools are missing.
///
/// `test` is the name of the calling test, or the last part of its path.
pub fn in_namespace(test: &str, body: impl FnOnce(&Namespace)) {
    if let Some(ended) = std::env::var_os(INSIDE) {
        body(&Namespace { _private: () });
        std::fs::write(ended, "").expect("a file outside the namespace");
        return;
    }
    let name = format!("headcount-{}-{test}", std::process::id());
    if let Err(reason) = create(&name) {
        return skip(format!(
            "root and namespace tools (apt install iproute2 nftables util-linux): {reason}"
        ));
    }
    let directory = tempfile::tempdir().expect("a directory");
    let ended = directory.path().join("ended");
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &name]);
    command.arg(std::env::current_exe().expect("the test binary has a path"));
    command.args([test, "--nocapture", "--include-ignored"]).env(INSIDE, &ended);
    // The test harness does not capture the output of a process, so the cause of a failure would be
    // lost among others.
    let log = directory.path().join("log");
    if !std::env::args().any(|it| it == "--nocapture" || it == "--no-capture") {
        let file = File::create(&log).expect("a file");
        command.stdout(file.try_clone().expect("a handle")).stderr(file);
    }
    let status = command.status();
    let deleted = run("ip", &["netns", "delete", &name]);
    assert!(
        status.expect("ip runs").success(),
        "{test} failed inside its namespace\n{}",
        String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default())
    );
    deleted.expect("the namespace is deleted");
    // The test binary also succeeds if its filter matches no test.
    assert!(ended.exists(), "no test has the name {test}");
}

fn create(name: &str) -> Result<(), String> {
    for tool in ["nft", "nsenter", "unshare"] {
        run(tool, &["--version"])?;
    }
    run("ip", &["netns", "add", name])?;
    run("ip", &["netns", "exec", name, "ip", "link", "set", "lo", "up"])
}

pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}

/// The namespace that the test runs in. Every address in 127.0.0.0/8 is local.
#[derive(Debug)]
pub struct Namespace {
    _private: (),
}

impl Namespace {
    /// Hides the host's `/run` behind an empty one, for this test and the processes that it starts.
    pub fn empty_run_directory(&self) {
        run("mount", &["-t", "tmpfs", "tmpfs", "/run"]).expect("root may mount");
    }

    /// Mounts an empty disk of this size in place of `/run`, for this test and its processes.
    pub fn small_run_directory(&self, kib: u32) {
        let options = format!("size={kib}k,mode=700");
        run("mount", &["-t", "tmpfs", "-o", &options, "tmpfs", "/run"]).expect("root may mount");
    }

    /// Replaces `/etc/resolv.conf`, for this test and the processes that it starts.
    pub fn set_resolv_conf(&self, text: &str) {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        let path = file.path().to_string_lossy();
        run("mount", &["--bind", &path, "/etc/resolv.conf"]).expect("root may mount");
    }

    /// Drops all packets between two sets of loopback addresses, in both directions.
    pub fn partition(&self, left: &[&str], right: &[&str]) {
        let (left, right) = (left.join(", "), right.join(", "));
        self.filter(&[
            format!("ip saddr {{ {left} }} ip daddr {{ {right} }} drop"),
            format!("ip saddr {{ {right} }} ip daddr {{ {left} }} drop"),
        ]);
    }

    /// Drops this percentage of UDP packets at random.
    pub fn drop_udp(&self, percent: u32) {
        self.filter(&[format!("meta l4proto udp numgen random mod 100 < {percent} drop")]);
    }

    /// Drops UDP packets from one loopback address to another.
    pub fn block_udp(&self, from: &str, to: &str) {
        self.filter(&[format!("ip saddr {from} ip daddr {to} meta l4proto udp drop")]);
    }

    /// Drops IP packets that are longer than this, without an ICMP error.
    pub fn drop_longer(&self, bytes: u32) {
        self.filter(&[format!("meta l4proto udp meta length > {bytes} drop")]);
    }

    /// Drops all TCP packets.
    pub fn block_tcp(&self) {
        self.filter(&["meta l4proto tcp drop".to_owned()]);
    }

    /// Sends the TCP connections for one port to another port of 127.0.0.1, as a service mesh does.
    /// Exempts those from the address of the proxy.
    pub fn redirect_tcp(&self, port: u16, to: u16, proxy: &str) {
        nft(&[
            "add table ip mesh; add chain ip mesh output { type nat hook output priority -100; }",
        ]);
        nft(&[&format!(
            "add rule ip mesh output ip saddr != {proxy} tcp dport {port} redirect to :{to}"
        )]);
    }

    /// Removes all faults.
    pub fn heal(&self) {
        nft(&["delete", "table", "inet", "faults"]);
    }

    /// Adds rules of nftables for incoming packets.
    pub fn filter(&self, rules: &[String]) {
        nft(&["add", "table", "inet", "faults"]);
        let hook = "{ type filter hook input priority 0; }";
        nft(&["add", "chain", "inet", "faults", "input", hook]);
        for rule in rules {
            nft(&["add", "rule", "inet", "faults", "input", rule]);
        }
    }
}

fn nft(arguments: &[&str]) {
    run("nft", arguments).expect("nft accepts the rule");
}
