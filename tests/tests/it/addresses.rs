//! Agents on hosts whose address changes.

use headcount_tests::{Agent, Host, Namespace, eventually, in_namespace, program, request};
use serde_json::json;
use tempfile::TempDir;

const OLD: &str = "10.99.0.3";
const NEW: &str = "10.99.0.33";

/// Three hosts, with agents on the first two.
struct Site {
    peers: [Agent; 2],
    hosts: [Host; 3],
    sockets: TempDir,
}

impl Site {
    fn new(net: &Namespace, flags: &[&str]) -> Site {
        let hosts = net.hosts([("one", "10.99.0.1"), ("two", "10.99.0.2"), ("three", OLD)]);
        let sockets = tempfile::tempdir().expect("a directory");
        let peers = [(0, "a"), (1, "b")].map(|(at, name)| start(&hosts[at], name, &sockets, flags));
        Site { peers, hosts, sockets }
    }

    fn start_third(&self, flags: &[&str]) -> Agent {
        start(&self.hosts[2], "c", &self.sockets, flags)
    }

    /// Adds or deletes an address of the third host.
    fn address(&self, action: &str, ip: &str) {
        let arguments = ["address", action, &format!("{ip}/24"), "dev", "eth0"];
        assert!(self.hosts[2].command("ip").args(arguments).status().expect("ip runs").success());
    }

    fn await_member(&self, name: &str, ip: &str) {
        eventually(&format!("{name} is alive at {ip}"), || {
            self.peers.iter().all(|peer| {
                peer.members().iter().any(|(member, status, address)| {
                    member == name && status == "alive" && address.starts_with(&format!("{ip}:"))
                })
            })
        });
    }
}

fn start(host: &Host, name: &str, sockets: &TempDir, flags: &[&str]) -> Agent {
    let mut command = host.command(program());
    command.args(["agent", "--plain", "--name", name, "--period", "200ms", "--http", "off"]);
    command.args(["--seed", "10.99.0.1:7946", "--bootstrap-expect", "1"]).args(flags);
    command.arg("--socket").arg(sockets.path().join(name));
    Agent::spawn(name, command)
}

fn reports(agent: &Agent, kind: &str) -> bool {
    let health = request(&agent.api(), "GET", "/v1/health", "").1;
    health.contains(&format!("\"{kind}\""))
}

fn check(test: &str, body: impl FnOnce(&Namespace)) {
    program(); // A build may need the network.
    in_namespace(test, body);
}

fn follows_a_new_address(net: &Namespace, flags: &[&str]) {
    let site = Site::new(net, flags);
    let agent = site.start_third(flags);
    assert_eq!(request(&agent.api(), "PUT", "/v1/state/key", "value").0, 204);
    agent.put_session("early", &json!({"ttl": "10m"}));
    site.await_member("early", OLD);

    site.address("delete", OLD);
    eventually("it says so", || reports(&agent, "address_lost"));
    site.address("add", NEW);
    site.await_member("c", NEW);
    site.await_member("early", NEW);
    agent.put_session("late", &json!({"ttl": "10m"}));
    site.await_member("late", NEW);
    eventually("it has kept its keys", || {
        request(&site.peers[0].api(), "GET", "/v1/state/key?member=c", "").1 == "value"
    });
    eventually("all is well", || agent.get("/v1/health")["problems"] == json!([]));
}

#[test]
fn an_agent_and_its_sessions_follow_a_new_address() {
    check("an_agent_and_its_sessions_follow_a_new_address", |net| follows_a_new_address(net, &[]));
}

#[test]
fn a_tcp_only_agent_follows_a_new_address() {
    check("a_tcp_only_agent_follows_a_new_address", |net| {
        follows_a_new_address(net, &["--tcp-only"]);
    });
}

/// The address that remains on a host whose VPN has closed.
const WIRELESS: &str = "192.168.1.20";

/// Starts an agent without seeds. Its host gets a second network, which has no other host and a
/// less preferred default route. The interface `eth0` stands for a VPN.
fn start_on_vpn(host: &Host, sockets: &TempDir) -> Agent {
    host.shell(&format!(
        "ip link add wifi type veth peer name far; ip link set wifi up; ip link set far up
         ip address add {WIRELESS}/24 dev wifi; ip route add default via 192.168.1.1 metric 600"
    ));
    let agent = start_with_only(host, "c", sockets, &[]);
    assert_eq!(agent.gossip, format!("{OLD}:7946"));
    agent
}

/// Like [`start`], but without a default seed.
fn start_with_only(host: &Host, name: &str, sockets: &TempDir, flags: &[&str]) -> Agent {
    let mut command = host.command(program());
    command.args(["agent", "--plain", "--name", name, "--period", "200ms", "--http", "off"]);
    command.args(flags).arg("--socket").arg(sockets.path().join(name));
    Agent::spawn(name, command)
}

fn close_vpn(host: &Host) {
    host.shell(&format!("ip address delete {OLD}/24 dev eth0"));
}

fn open_vpn(host: &Host) {
    host.shell(&format!("ip address add {OLD}/24 dev eth0; ip route add default via 10.99.0.254"));
}

fn await_alive(observer: &Agent, name: &str, ip: &str) {
    eventually(&format!("{name} is alive at {ip}"), || {
        observer.members().iter().any(|(member, status, address)| {
            member == name && status == "alive" && address.starts_with(&format!("{ip}:"))
        })
    });
}

#[test]
fn an_agent_with_a_loopback_member_leaves_a_closed_vpn_and_moves_back() {
    check("an_agent_with_a_loopback_member_leaves_a_closed_vpn_and_moves_back", |net| {
        let [remote, laptop] = net.hosts([("one", "10.99.0.1"), ("three", OLD)]);
        let sockets = tempfile::tempdir().expect("a directory");
        let _agent = start_on_vpn(&laptop, &sockets);
        let flags = ["--bind", ":7001", "--seed", "127.0.0.1:7946"];
        let local = start_with_only(&laptop, "b", &sockets, &flags);
        await_alive(&local, "c", OLD);

        close_vpn(&laptop);
        await_alive(&local, "c", WIRELESS);

        open_vpn(&laptop);
        let peer = start_with_only(&remote, "a", &sockets, &["--seed", OLD]);
        await_alive(&peer, "c", OLD);
    });
}

#[test]
fn a_sole_agent_and_its_session_leave_a_closed_vpn_and_move_back() {
    check("a_sole_agent_and_its_session_leave_a_closed_vpn_and_move_back", |net| {
        let [remote, laptop] = net.hosts([("one", "10.99.0.1"), ("three", OLD)]);
        let sockets = tempfile::tempdir().expect("a directory");
        let agent = start_on_vpn(&laptop, &sockets);
        agent.put_session("job", &json!({"ttl": "10m"}));
        await_alive(&agent, "job", OLD);

        close_vpn(&laptop);
        await_alive(&agent, "c", WIRELESS);
        await_alive(&agent, "job", WIRELESS);

        open_vpn(&laptop);
        let peer = start_with_only(&remote, "a", &sockets, &["--seed", OLD]);
        await_alive(&peer, "c", OLD);
        await_alive(&peer, "job", OLD);
    });
}

#[test]
fn a_sole_agent_with_a_session_does_not_follow_the_default_route_to_a_new_vpn() {
    check("a_sole_agent_with_a_session_does_not_follow_the_default_route_to_a_new_vpn", |net| {
        let [laptop] = net.hosts([("three", OLD)]);
        let sockets = tempfile::tempdir().expect("a directory");
        let agent = start_on_vpn(&laptop, &sockets);
        agent.put_session("job", &json!({"ttl": "10m"}));
        await_alive(&agent, "job", OLD);
        close_vpn(&laptop);
        await_alive(&agent, "job", WIRELESS);

        laptop.shell("ip address add 10.8.0.1/24 dev eth0; ip route add default via 10.8.0.254");
        Agent::await_probes(std::slice::from_ref(&agent), 10);
        assert!(!agent.log().contains("to 10.8.0.1"), "{}", agent.log());
    });
}

#[test]
fn an_agent_that_starts_before_its_network_leaves_loopback() {
    check("an_agent_that_starts_before_its_network_leaves_loopback", |net| {
        let site = Site::new(net, &[]);
        site.address("delete", OLD);
        let agent = site.start_third(&[]);
        assert!(reports(&agent, "local_address"));
        site.address("add", NEW);
        site.await_member("c", NEW);
        assert!(!reports(&agent, "local_address"));
    });
}

#[test]
fn an_advertised_name_is_resolved_again() {
    check("an_advertised_name_is_resolved_again", |net| {
        let site = Site::new(net, &[]);
        let names = site.sockets.path().join("hosts");
        let resolve_to = |ip| std::fs::write(&names, format!("{ip} c.test\n")).unwrap();
        resolve_to(OLD);
        let mut mount = site.hosts[2].command("mount");
        assert!(mount.arg("--bind").arg(&names).arg("/etc/hosts").status().unwrap().success());
        let _agent = site.start_third(&["--advertise", "c.test"]);
        site.await_member("c", OLD);
        resolve_to(NEW);
        site.address("delete", OLD);
        site.address("add", NEW);
        site.await_member("c", NEW);
    });
}

#[test]
fn a_slow_resolver_only_delays_the_start_with_names() {
    check("a_slow_resolver_only_delays_the_start_with_names", |net| {
        let [host] = net.hosts([("three", OLD)]);
        let _silent = std::net::UdpSocket::bind("10.99.0.254:53").expect("a free port");
        // The resolver reads the hosts file after it has waited 3 s for the name server.
        host.shell(
            "cd /run; echo 10.99.0.3 c.test >hosts; echo 'hosts: dns files' >nsswitch.conf
             printf 'nameserver 10.99.0.254\\noptions timeout:3 attempts:1\\n' >resolv.conf
             for file in hosts nsswitch.conf resolv.conf; do mount --bind $file /etc/$file; done",
        );
        let mut command = host.command(program());
        command.args(["agent", "--plain", "--socket", "off"]);
        command.args(["--bind", "c.test:7001", "--advertise", "c.test"]);
        assert_eq!(Agent::spawn("c", command).gossip, "10.99.0.3:7001");
    });
}

#[test]
fn an_advertised_ip_address_stays_and_its_loss_is_reported() {
    check("an_advertised_ip_address_stays_and_its_loss_is_reported", |net| {
        let site = Site::new(net, &[]);
        let agent = site.start_third(&["--advertise", OLD]);
        site.await_member("c", OLD);
        site.address("delete", OLD);
        site.address("add", NEW);
        eventually("it fails", || site.peers[0].get("/v1/members/c")["status"] == "failed");
        assert!(reports(&agent, "address_lost"));
        assert_eq!(agent.get("/v1/members/c")["address"], format!("{OLD}:7946"));
        site.address("add", OLD);
        site.await_member("c", OLD);
        eventually("the problem ends", || !reports(&agent, "address_lost"));
    });
}

#[test]
fn a_subnet_or_an_interface_overrides_the_default_route() {
    check("a_subnet_or_an_interface_overrides_the_default_route", |net| {
        let [host] = net.hosts([("three", OLD)]);
        host.shell(
            "ip link add side type veth peer name far; ip link set side up; ip link set far up
             ip address add 10.98.0.3/24 dev side; ip route replace default via 10.98.0.254
             ip address add 10.99.0.33/24 dev eth0; ip address add fd00::3/64 dev eth0 nodad",
        );
        for (choice, address) in [
            ("10.99.0.0/24", "10.99.0.3:7946"),
            ("interface:eth0", "10.99.0.3:7946"),
            ("10.99.0.32/27", "10.99.0.33:7946"),
            ("fd00::/64", "[fd00::3]:7946"),
        ] {
            let mut command = host.command(program());
            command.args(["agent", "--plain", "--socket", "off", "--advertise", choice]);
            assert_eq!(Agent::spawn("c", command).gossip, address, "{choice}");
        }
    });
}

#[test]
fn an_agent_and_its_sessions_move_only_within_their_subnet() {
    check("an_agent_and_its_sessions_move_only_within_their_subnet", |net| {
        let site = Site::new(net, &[]);
        let agent = site.start_third(&["--advertise", "10.99.0.0/26"]);
        agent.put_session("session", &json!({"ttl": "10m"}));
        site.await_member("session", OLD);
        // The members are reached from this address, which is outside the subnet.
        site.hosts[2].shell("echo 1 >/proc/sys/net/ipv4/conf/eth0/promote_secondaries");
        site.address("add", "10.99.0.200");
        site.address("delete", OLD);
        eventually("it says so", || reports(&agent, "address_lost"));
        site.address("add", NEW);
        site.await_member("c", NEW);
        site.await_member("session", NEW);
        assert!(!agent.log().contains("to 10.99.0.200"), "{}", agent.log());
    });
}

#[test]
fn an_agent_does_not_join_until_an_address_matches() {
    check("an_agent_does_not_join_until_an_address_matches", |net| {
        let site = Site::new(net, &[]);
        let agent = site.start_third(&["--advertise", "10.99.0.32/27"]);
        let doctor = site.hosts[2].headcount(&["doctor", "--agent", &agent.api()]);
        let doctor = String::from_utf8_lossy(&doctor.stdout);
        assert!(doctor.contains("no address of its host matches 10.99.0.32/27"), "{doctor}");
        let join = site.hosts[2].headcount(&["join", "10.99.0.1", "--agent", &agent.api()]);
        assert!(!join.status.success(), "{join:?}");
        let join = site.hosts[0].headcount(&["join", OLD, "--agent", &site.peers[0].api()]);
        assert!(!join.status.success(), "{join:?}");
        Agent::await_probes(&site.peers, 5);
        assert_eq!(request(&agent.api(), "GET", "/readyz", "").0, 503);
        assert_eq!(site.peers[0].members().len(), 2);
        site.address("add", NEW);
        site.await_member("c", NEW);
        eventually("all is well", || agent.get("/v1/health")["problems"] == json!([]));
    });
}

#[test]
fn the_only_seed_starts_the_cluster_when_its_address_appears() {
    check("the_only_seed_starts_the_cluster_when_its_address_appears", |net| {
        let [host] = net.hosts([("three", OLD)]);
        let sockets = tempfile::tempdir().expect("a directory");
        let mut command = host.command(program());
        command.args(["agent", "--plain", "--http", "off", "--advertise", "10.99.0.32/27"]);
        command.args(["--seed", NEW, "--socket"]).arg(sockets.path().join("c"));
        let agent = Agent::spawn("c", command);
        host.shell(&format!("ip address add {NEW}/24 dev eth0"));
        eventually("it is ready", || request(&agent.api(), "GET", "/readyz", "").0 == 200);
    });
}

#[test]
fn a_subnet_prefers_the_hosts_own_address() {
    check("a_subnet_prefers_the_hosts_own_address", |net| {
        let [host] = net.hosts([("three", OLD)]);
        host.shell(
            "ip address add 10.99.0.100/32 dev lo; add() { ip address add \"$@\" dev eth0 nodad; }
             add fd01::100/64 preferred_lft 0; add fd01::3/64; add fd01::101/128 preferred_lft 0
             add fd02::3/64; add fd02::100/64
             cd /proc/sys/net/ipv6/conf/eth0; echo 0 >accept_dad; echo 2 >use_tempaddr
             add fd03::3/64 mngtmpaddr; ip address show temporary | grep fd03",
        );
        for (choice, address) in [
            ("10.99.0.0/24", "10.99.0.3:7946"),
            ("10.99.0.96/27", "10.99.0.100:7946"),
            ("fd01::/64", "[fd01::3]:7946"),
            ("fd01::101/128", "[fd01::101]:7946"),
            ("fd02::/64", "[fd02::3]:7946"),
            ("fd03::/64", "[fd03::3]:7946"),
        ] {
            let mut command = host.command(program());
            command.args(["agent", "--plain", "--socket", "off", "--advertise", choice]);
            assert_eq!(Agent::spawn("c", command).gossip, address, "{choice}");
        }
    });
}

#[test]
fn an_agent_leaves_a_shared_address_when_its_own_appears() {
    check("an_agent_leaves_a_shared_address_when_its_own_appears", |net| {
        let site = Site::new(net, &[]);
        site.hosts.iter().for_each(|host| host.shell("ip address add 10.99.0.100/32 dev lo"));
        site.address("delete", OLD);
        let agent = site.start_third(&["--advertise", "10.99.0.0/24"]);
        assert_eq!(agent.gossip, "10.99.0.100:7946");
        site.address("add", OLD);
        site.await_member("c", OLD);
    });
}

#[test]
fn a_lost_ipv6_address_is_noticed_although_any_address_can_be_bound() {
    check("a_lost_ipv6_address_is_noticed_although_any_address_can_be_bound", |net| {
        let [host] = net.hosts([("three", OLD)]);
        host.shell(
            "echo 1 >/proc/sys/net/ipv6/ip_nonlocal_bind
             for ip in fd00::3 fd00::100; do ip address add $ip/64 dev eth0 nodad; done",
        );
        let sockets = tempfile::tempdir().expect("a directory");
        let agent = start(&host, "c", &sockets, &["--advertise", "fd00::100/120"]);
        host.shell("ip address delete fd00::100/64 dev eth0");
        eventually("it says so", || reports(&agent, "address_lost"));
        host.shell("ip address add fd00::101/64 dev eth0 nodad");
        eventually("it moves", || agent.get("/v1/members/c")["address"] == "[fd00::101]:7946");
    });
}

#[test]
fn agents_move_to_the_network_of_a_seed_name_that_resolves_late() {
    check("agents_move_to_the_network_of_a_seed_name_that_resolves_late", |net| {
        let hosts = net.hosts([("one", "10.99.0.1"), ("two", "10.99.0.2"), ("three", OLD)]);
        let folder = tempfile::tempdir().expect("a directory");
        let names = folder.path().join("hosts");
        std::fs::write(&names, "").expect("written");
        let agents = [0, 1, 2].map(|at| {
            // Each host's default route leads into a private network with the same subnet, as in
            // Docker Swarm.
            hosts[at].shell(&format!(
                "ip link add side type veth peer name far; ip link set side up; ip link set far up
                 ip address add 172.18.0.1{at}/16 dev side; ip route replace default via 172.18.0.1
                 echo 'hosts: files' >/run/nsswitch; mount --bind /run/nsswitch /etc/nsswitch.conf
                 mount --bind {} /etc/hosts",
                names.display()
            ));
            let (name, mut command) = (format!("n{at}"), hosts[at].command(program()));
            command.args(["agent", "--plain", "--name", &name, "--period", "200ms"]);
            command.args(["--seed", "tasks.test", "--http", "off"]).env("RESOLV_MULTI", "on");
            command.arg("--socket").arg(folder.path().join(&name));
            if at == 0 {
                // The other agents hear this one, so they are not isolated, and it cannot accuse
                // them alone.
                command.args(["--advertise", "10.99.0.1"]);
            }
            Agent::spawn(&name, command)
        });
        assert!(agents[1..].iter().all(|agent| agent.gossip.starts_with("172.18.")));
        let lines = [1, 2, 3].map(|host| format!("10.99.0.{host} tasks.test\n"));
        std::fs::write(&names, lines.concat()).expect("written");
        eventually("all see each other on the shared network", || {
            let members = agents.iter().flat_map(Agent::members);
            members.filter(|(_, status, at)| status == "alive" && at.starts_with("10.99.")).count()
                == 9
        });
        for agent in &agents[1..] {
            let log = agent.log();
            let (before, _) = log.split_once("has moved from 172.18.").expect(&log);
            assert!(!before.contains("joined the cluster through"), "{log}");
        }
    });
}

#[test]
fn a_name_with_a_loopback_address_gives_its_other_address_or_a_problem() {
    check("a_name_with_a_loopback_address_gives_its_other_address_or_a_problem", |net| {
        let ([host], folder) = (net.hosts([("web", OLD)]), tempfile::tempdir().unwrap());
        host.shell(&format!(
            "cd /run; printf '127.0.1.1 web only\\n127.0.0.1 localhost localhost4\\n10.99.0.9 web\\n{OLD} web localhost\\n' >hosts
             mount --bind hosts /etc/hosts"
        ));
        let key = String::from_utf8(host.headcount(&["keygen"]).stdout).unwrap();
        let start = |flags: &str, keys: &str| {
            std::fs::write(folder.path().join("keys"), keys).unwrap();
            let mut command = host.command(program());
            command.args(["agent", "--http", "off", "--key-file"]).arg(folder.path().join("keys"));
            command.arg("--socket").arg(folder.path().join("socket")).args(flags.split(' '));
            Agent::spawn("web", command)
        };
        for (flags, keys, ip) in [
            ("--bind web", &*key, OLD),
            ("--advertise web", &key, OLD),
            ("--advertise only", &key, OLD),
            ("--advertise localhost", &key, "127.0.0.1"),
            ("--advertise localhost4", &key, "127.0.0.1"),
            ("--bind web", "plain", "127.0.1.1"),
            ("--bind localhost", &key, "127.0.0.1"),
            ("--bind only --advertise web", &key, "127.0.1.1"),
        ] {
            assert_eq!(start(flags, keys).members()[0].2, format!("{ip}:7946"), "{flags}");
        }
        let mut piped = host.command("bash");
        piped.args([
            "-c",
            r#"exec "$0" agent --http off --bind web --socket "$1" --key-file <(echo plain)"#,
        ]);
        piped.arg(program()).arg(folder.path().join("socket"));
        assert_eq!(Agent::spawn("web", piped).members()[0].2, "127.0.1.1:7946");
        let agent = start("--bind only --seed 10.99.0.1", &key);
        eventually("the cause is named", || {
            request(&agent.api(), "GET", "/v1/health", "").1.contains("loopback address 127.0.1.1")
        });
    });
}

#[test]
fn an_advertised_name_moves_to_its_ipv6_address_when_the_host_gets_it() {
    check("an_advertised_name_moves_to_its_ipv6_address_when_the_host_gets_it", |net| {
        let site = Site::new(net, &[]);
        let host = &site.hosts[2];
        host.shell(
            "printf '10.99.0.3 c.test\\nfd00::3 c.test\\n' >/run/hosts
             mount --bind /run/hosts /etc/hosts",
        );
        let mut command = host.command(program());
        command.args(["agent", "--plain", "--name", "c", "--period", "200ms", "--http", "off"]);
        command.args(["--advertise", "c.test", "--seed", "10.99.0.1"]).env("RESOLV_MULTI", "on");
        command.arg("--socket").arg(site.sockets.path().join("c"));
        let _agent = Agent::spawn("c", command);
        site.await_member("c", OLD);

        for (host, number) in site.hosts.iter().zip(1..) {
            host.shell(&format!("ip address add fd00::{number}/64 dev eth0 nodad"));
        }
        site.await_member("c", "[fd00::3]");
    });
}

#[test]
fn an_advertised_name_means_ipv6_only_on_a_host_with_ipv6() {
    check("an_advertised_name_means_ipv6_only_on_a_host_with_ipv6", |net| {
        let [host] = net.hosts([("three", OLD)]);
        host.shell(
            "printf '10.99.0.3 c.test\\nfd00::3 c.test\\n' >/run/hosts
             mount --bind /run/hosts /etc/hosts",
        );
        let advertised = |bind: &str| {
            let mut command = host.command(program());
            command.args(["agent", "--plain", "--name", "c", "--http", ":0", "--socket", "off"]);
            command.args(["--bind", bind, "--advertise", "c.test"]).env("RESOLV_MULTI", "on");
            Agent::spawn("c", command)
        };
        assert_eq!(advertised(":7001").gossip, "10.99.0.3:7001");

        // Behind NAT, the host's own address differs from that of the name.
        host.shell("ip address add fd00::4/64 dev eth0 nodad");
        assert_eq!(advertised(":7002").gossip, "[fd00::3]:7002");

        // As at the boot of a host that will get only IPv6.
        host.shell("ip address flush dev eth0");
        assert_eq!(advertised(":7003").gossip, "[fd00::3]:7003");
    });
}

fn start_without_route(host: &Host, name: &str, sockets: &TempDir) -> Agent {
    host.shell("ip route delete default");
    let mut command = host.command(program());
    command.args(["agent", "--plain", "--name", name, "--http", "off"]);
    command.arg("--socket").arg(sockets.path().join(name));
    Agent::spawn(name, command)
}

/// Returns the HTTP status.
fn join(agent: &Agent, seed: &str) -> u16 {
    request(&agent.api(), "POST", "/v1/join", &json!({ "seeds": [seed] }).to_string()).0
}

#[test]
fn agents_without_a_default_route_leave_loopback_when_they_join() {
    check("agents_without_a_default_route_leave_loopback_when_they_join", |net| {
        let hosts = net.hosts([("one", "10.99.0.1"), ("two", "10.99.0.2"), ("three", OLD)]);
        let sockets = tempfile::tempdir().expect("a directory");
        let peers =
            [(0, "a"), (1, "b")].map(|(at, name)| start_without_route(&hosts[at], name, &sockets));
        let site = Site { peers, hosts, sockets };

        // A failed join over another interface must not decide the address.
        site.hosts[1]
            .shell("ip link add spare up type bridge; ip address add 10.98.0.1/24 dev spare");
        join(&site.peers[1], "10.98.0.1:9");
        assert_eq!(site.peers[1].members()[0].2, "127.0.0.1:7946");
        assert_eq!(join(&site.peers[1], "10.99.0.1"), 200);
        assert!(site.peers[1].get("/v1/members").to_string().contains("10.99.0.2:"));
        site.await_member("a", "10.99.0.1");
        site.await_member("b", "10.99.0.2");

        // The members' network counts, and not that of the target.
        site.hosts[0].shell("ip address add 10.97.0.1/24 dev eth0");
        site.hosts[2].shell("ip address add 10.97.0.3/24 dev eth0");
        let third = start_without_route(&site.hosts[2], "c", &site.sockets);
        assert_eq!(join(&third, "10.97.0.1"), 200);
        site.await_member("c", OLD);
        assert!(!third.log().contains("to 10.97.0.3"), "{}", third.log());

        // A configured address stays.
        let mut command = site.hosts[2].command(program());
        command.args(["agent", "--plain", "--name", "d", "--bind", ":7001", "--http", "off"]);
        command.args(["--advertise", OLD, "--socket"]).arg(site.sockets.path().join("d"));
        let fixed = Agent::spawn("d", command);
        assert_eq!(join(&fixed, "10.97.0.1"), 200);
        assert!(!fixed.get("/v1/members").to_string().contains("10.97.0.3"));
    });
}

#[test]
fn a_join_within_the_host_does_not_decide_the_address() {
    check("a_join_within_the_host_does_not_decide_the_address", |net| {
        let [host] = net.hosts([("three", OLD)]);
        let sockets = tempfile::tempdir().expect("a directory");
        let agent = start_without_route(&host, "a", &sockets);
        let mut command = host.command(program());
        command.args(["agent", "--plain", "--name", "b", "--bind", ":7001", "--http", "off"]);
        command.arg("--socket").arg(sockets.path().join("b"));
        let _target = Agent::spawn("b", command);

        // Linux reaches a secondary address from the primary one.
        host.shell(&format!("ip address add {NEW}/24 dev eth0"));
        for ip in [OLD, NEW] {
            assert_eq!(join(&agent, &format!("{ip}:7001")), 200);
            assert_eq!(agent.members()[0].2, "127.0.0.1:7946", "after a join through {ip}");
        }
    });
}
