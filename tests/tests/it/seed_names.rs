//! Agents whose seed is one DNS name.

use headcount_tests::{Agent, Host, Namespace, eventually, in_namespace, program, request};
use tempfile::TempDir;

fn check(test: &str, body: impl FnOnce(&Namespace, &TempDir)) {
    program(); // A build may need the network.
    in_namespace(test, |net| body(net, &tempfile::tempdir().expect("a directory")));
}

/// Starts an agent on a host for which the seed's name has the addresses `listed`.
fn start(host: &Host, name: &str, sockets: &TempDir, listed: &[&str], flags: &[&str]) -> Agent {
    let lines = String::from_iter(listed.iter().map(|ip| format!("{ip} jobs.test\\n")));
    host.shell(&format!("printf '{lines}' >/run/hosts; mount --bind /run/hosts /etc/hosts"));
    let mut command = host.command(program());
    command.args(["agent", "--plain", "--name", name, "--period", "200ms", "--http", "off"]);
    command.args(["--seed", "jobs.test", "--bootstrap-expect", "1"]).args(flags);
    command.env("RESOLV_MULTI", "on").arg("--socket").arg(sockets.path().join(name));
    Agent::spawn(name, command)
}

fn is_ready(agent: &Agent) -> bool {
    request(&agent.api(), "GET", "/readyz", "").0 == 200
}

/// The report in one line.
fn doctor(host: &Host, agent: &Agent) -> String {
    let report = host.headcount(&["doctor", "--agent", &agent.api()]).stdout;
    Vec::from_iter(String::from_utf8_lossy(&report).split_whitespace()).join(" ")
}

#[test]
fn a_first_agent_does_not_wait_for_its_own_address_of_the_other_family() {
    check("a_first_agent_does_not_wait_for_its_own_address_of_the_other_family", |net, sockets| {
        let [one, two] = net.hosts([("one", "10.99.0.1"), ("two", "10.99.0.2")]);
        one.shell("ip address add fd00::1/64 dev eth0 nodad");
        let flags = ["--bind", "10.99.0.1"];
        let first = start(&one, "a", sockets, &["10.99.0.1", "fd00::1"], &flags);
        eventually("it starts the cluster", || is_ready(&first));

        let second = start(&two, "b", sockets, &["10.99.0.2", "fd00::9"], &[]);
        eventually("it tries the other host", || second.log().contains("through [fd00::9]"));
        assert!(!is_ready(&second));
    });
}

#[test]
fn a_pass_through_balancer_starts_no_cluster_and_is_reported() {
    check("a_pass_through_balancer_starts_no_cluster_and_is_reported", |net, sockets| {
        let [one, two] = net.hosts([("one", "10.99.0.1"), ("two", "10.99.0.2")]);
        for host in [&one, &two] {
            host.shell("ip route add local 10.99.0.100/32 dev eth0 scope host");
        }
        let behind = start(&one, "a", sockets, &["10.99.0.100"], &[]);
        assert_eq!(behind.gossip, "10.99.0.1:7946");
        eventually("doctor names it", || doctor(&one, &behind).contains("pass-through"));
        assert!(!is_ready(&behind));

        let listed = start(&two, "b", sockets, &["10.99.0.100", "10.99.0.2"], &[]);
        eventually("a host that the name lists starts the cluster", || is_ready(&listed));
    });
}

#[test]
fn doctor_says_to_remove_a_dead_host_from_the_name_and_not_the_seed() {
    check("doctor_says_to_remove_a_dead_host_from_the_name_and_not_the_seed", |net, sockets| {
        let [host] = net.hosts([("two", "10.99.0.2")]);
        let agent = start(&host, "b", sockets, &["10.99.0.1", "10.99.0.2"], &[]);
        eventually("doctor names the address", || doctor(&host, &agent).contains("10.99.0.1:7946"));
        let report = doctor(&host, &agent);
        assert!(report.contains("remove it from the DNS name jobs.test"), "{report}");
        assert!(!report.contains("remove all seeds"), "{report}");
    });
}

#[test]
fn doctor_says_how_to_run_alone_if_the_name_lists_only_other_hosts() {
    check("doctor_says_how_to_run_alone_if_the_name_lists_only_other_hosts", |net, sockets| {
        let [host] = net.hosts([("two", "10.99.0.2")]);
        let agent = start(&host, "b", sockets, &["10.99.0.1"], &[]);
        eventually("doctor names the address", || doctor(&host, &agent).contains("10.99.0.1:7946"));
        let report = doctor(&host, &agent);
        assert!(report.contains("run this node alone") && !report.contains("DNS name"), "{report}");
    });
}

#[test]
fn a_note_speaks_of_the_dns_name_only_if_the_name_lists_the_node() {
    check("a_note_speaks_of_the_dns_name_only_if_the_name_lists_the_node", |net, sockets| {
        let [two, three] = net.hosts([("two", "10.99.0.2"), ("three", "10.99.0.3")]);
        let seeds = ["--seed", "10.99.0.2", "--seed", "10.99.0.3"];
        let b = start(&two, "b", sockets, &["10.99.0.1", "10.99.0.2"], &seeds);
        let c = start(&three, "c", sockets, &["10.99.0.1"], &seeds);
        for (host, agent, list) in [(&two, &b, "DNS name jobs.test"), (&three, &c, "seeds")] {
            let remedy = format!("if it is certainly off, remove it from the {list}");
            eventually(&remedy, || doctor(host, agent).contains(&remedy));
        }
    });
}

#[test]
fn an_agent_does_not_move_to_a_shared_address_that_its_name_lists_late() {
    check("an_agent_does_not_move_to_a_shared_address_that_its_name_lists_late", |net, sockets| {
        let [host] = net.hosts([("two", "10.99.0.2")]);
        host.shell(
            "echo 'hosts: files' >/run/nsswitch; mount --bind /run/nsswitch /etc/nsswitch.conf",
        );
        host.shell("ip address add 10.96.0.10/32 dev lo; ip address add 10.99.0.100/32 dev eth0");
        host.shell("ip link add ipvs type bridge; ip link set ipvs up");
        host.shell("ip address add 10.96.0.11/32 dev ipvs");
        let agent = start(&host, "b", sockets, &[], &[]);
        host.shell("printf '%s jobs.test\\n' 10.96.0.10 10.96.0.11 10.99.0.100 >/run/hosts");
        eventually("it starts the cluster", || is_ready(&agent));
        assert_eq!(agent.members()[0].2, "10.99.0.2:7946");
    });
}
