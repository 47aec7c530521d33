//! The guide's recipe for SRV records, with a real name server.

use std::process::{Child, Command};

use headcount_tests::{Agent, eventually, in_namespace, program, request, skip};

const GUIDE: &str = include_str!("../../../deploy/README.md");

struct NameServer(Child);

impl Drop for NameServer {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn an_agent_finds_its_seed_in_srv_records() {
    if ["dig", "dnsmasq"].iter().any(|tool| Command::new(tool).arg("-v").output().is_err()) {
        return skip("dig and dnsmasq (apt install bind9-dnsutils dnsmasq-base)");
    }
    program(); // A build may need the network.
    in_namespace("an_agent_finds_its_seed_in_srv_records", |net| {
        let hosts = net.hosts([("one", "10.99.0.1"), ("two", "10.99.0.2")]);
        hosts[1].shell(
            "echo nameserver 10.99.0.254 >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf",
        );
        let folder = tempfile::tempdir().expect("a folder");
        let start = |host: usize, name: &str, configuration: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, configuration).expect("written");
            let mut command = hosts[host].command(program());
            command.args(["agent", "--plain", "--name", name, "--http", "off", "--config"]);
            command.arg(&path).arg("--socket").arg(path.with_extension("sock"));
            Agent::spawn(name, command)
        };
        let mut blocks = GUIDE.split("```toml\n").filter_map(|text| text.split("```").next());
        let recipe = blocks.find(|block| block.contains("dig +short")).expect("the recipe");
        let (seed, agent) = (start(0, "a", "bind = ':7001'"), start(1, "b", recipe));
        eventually("it reports the missing name server", || {
            request(&agent.api(), "GET", "/v1/health", "").1.contains("printed no seeds")
        });

        let mut dnsmasq = Command::new("dnsmasq");
        dnsmasq.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"]);
        dnsmasq.args(["--local=/example.org/", "--host-record=one.example.org,10.99.0.1"]);
        dnsmasq.arg("--srv-host=_headcount._tcp.example.org,one.example.org,7001");
        let _server = NameServer(dnsmasq.spawn().expect("dnsmasq runs"));
        eventually("it joins", || seed.members().len() == 2);
    });
}
