//! The agents of the Kubernetes manifests, started as a kubelet does, on hosts of their own.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use headcount_tests::{Agent, Host, eventually, in_namespace, program, request};
use serde_json::Value;
use tempfile::TempDir;

use crate::deploy::kubernetes::documents;

/// The secret that the pods of a Kubernetes cluster share, and the addresses that the name
/// `headcount` has for each pod.
struct Cluster {
    files: TempDir,
}

impl Cluster {
    fn new() -> Cluster {
        let files = tempfile::tempdir().expect("a folder");
        let ticket = Command::new(program())
            .args(["ticket", "--new", "--seed", "headcount:7946"])
            .output()
            .expect("the program runs");
        fs::write(files.path().join("ticket"), ticket.stdout).expect("a file");
        Cluster { files }
    }

    fn hosts(&self, pod: &str) -> PathBuf {
        self.files.path().join(format!("hosts-{pod}"))
    }

    /// Sets the addresses of the name for the pods at the addresses `pods`.
    fn resolve(&self, pods: &[&str], addresses: &[&str]) {
        let lines: String = addresses.iter().map(|ip| format!("{ip} headcount\n")).collect();
        for pod in pods {
            fs::write(self.hosts(pod), &lines).expect("a file");
        }
    }

    /// Starts a container of a manifest, as the pod `name` at `address`.
    fn start(&self, host: &Host, container: &Value, name: &str, address: &str) -> Agent {
        let mut mount = host.command("mount");
        let mounted =
            mount.arg("--bind").args([&self.hosts(address), Path::new("/etc/hosts")]).status();
        assert!(mounted.expect("mount runs").success());
        let secret = self.files.path().display().to_string();
        let argument = |argument: &Value| {
            let argument = argument.as_str().expect("text").replace("$(POD_NAME)", name);
            argument.replace("$(POD_IP)", address).replace("/etc/headcount", &secret)
        };
        let mut command = host.command(program());
        command.args(container["args"].as_array().expect("a list").iter().map(argument));
        Agent::spawn(name, command)
    }
}

/// Whether all probes of a container succeed.
fn is_ready(container: &Value, address: &str) -> bool {
    let port = SocketAddr::new(address.parse().expect("an IP address"), 7948);
    let probes = ["startupProbe", "readinessProbe", "livenessProbe"].map(|name| &container[name]);
    probes
        .iter()
        .filter_map(|probe| probe["httpGet"]["path"].as_str())
        .all(|path| request(&port.to_string(), "GET", path, "").0 == 200)
}

/// A member as the agent on `host` sees it.
fn member(host: &Host, name: &str) -> Value {
    let output = host.headcount(&["members", "--json"]);
    let view: Value = serde_json::from_slice(&output.stdout).expect("valid JSON");
    let mut members = view["members"].as_array().expect("a list").iter();
    members.find(|member| member["name"] == name).cloned().unwrap_or_default()
}

#[test]
fn pods_find_each_other_and_return_at_another_address() {
    let (Some(set), Some(sidecar)) = (documents("statefulset.yaml"), documents("sidecar.yaml"))
    else {
        return;
    };
    program(); // A build may need the network.
    in_namespace("pods::pods_find_each_other_and_return_at_another_address", |net| {
        let agent = &set[0]["spec"]["template"]["spec"]["containers"][0];
        let beside = &sidecar[0]["spec"]["template"]["spec"]["initContainers"][0];
        let cluster = Cluster::new();
        let [first, second, third, other] = net.hosts([
            ("node-1", "10.99.0.1"),
            ("node-2", "10.99.0.2"),
            ("node-3", "10.99.0.3"),
            ("node-4", "10.99.0.4"),
        ]);

        // Pods that start at once may find only themselves at first, and begin a cluster each.
        cluster.resolve(&["10.99.0.1"], &["10.99.0.1"]);
        let _first = cluster.start(&first, agent, "headcount-0", "10.99.0.1");
        eventually("the first is ready", || is_ready(agent, "10.99.0.1"));
        cluster.resolve(&["10.99.0.2"], &["10.99.0.2"]);
        let mut pod = cluster.start(&second, agent, "headcount-1", "10.99.0.2");
        eventually("the second is ready", || is_ready(agent, "10.99.0.2"));
        assert_eq!(member(&first, "headcount-1"), Value::Null);

        let pods = ["10.99.0.1", "10.99.0.2", "10.99.0.3"];
        cluster.resolve(&pods, &pods);
        let _sidecar = cluster.start(&third, beside, "orders-7d4f", "10.99.0.3");
        eventually("all are in one cluster", || {
            let is_alive = |name| member(&first, name)["status"] == "alive";
            is_alive("headcount-1") && is_alive("orders-7d4f") && is_ready(beside, "10.99.0.3")
        });

        pod.signal("TERM");
        assert!(pod.wait().success());
        eventually("the pod has left", || member(&first, "headcount-1")["status"] == "left");
        let pods = ["10.99.0.1", "10.99.0.4", "10.99.0.3"];
        cluster.resolve(&pods, &pods);
        let _pod = cluster.start(&other, agent, "headcount-1", "10.99.0.4");
        eventually("it is back at another address", || {
            let member = member(&first, "headcount-1");
            member["status"] == "alive" && member["address"] == "10.99.0.4:7946"
        });

        let hook = beside["lifecycle"]["preStop"]["exec"]["command"].as_array().expect("a list");
        let hook: Vec<&str> = hook.iter().filter_map(Value::as_str).collect();
        assert!(third.headcount(&hook[1..]).status.success());
        eventually("all know that the sidecar's pod ends", || {
            member(&first, "orders-7d4f")["serving"] == "draining"
        });
    });
}

#[test]
#[cfg(target_os = "linux")]
fn probes_reach_pods_of_every_ip_family() {
    let (Some(set), Some(sidecar)) = (documents("statefulset.yaml"), documents("sidecar.yaml"))
    else {
        return;
    };
    program(); // A build may need the network.
    in_namespace("pods::probes_reach_pods_of_every_ip_family", |net| {
        let [ipv4, ipv6, dual, kubelet] = net.hosts([
            ("ipv4", "10.99.0.1"),
            ("ipv6", "10.99.0.2"),
            ("dual", "10.99.0.3"),
            ("kubelet", "10.99.0.4"),
        ]);
        ipv4.shell("echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6");
        ipv6.shell("ip address flush dev eth0; ip address add fd99::2/64 dev eth0 nodad");
        dual.shell("ip address add fd99::3/64 dev eth0 nodad");
        dual.shell("echo 1 >/proc/sys/net/ipv6/bindv6only");
        kubelet.shell("ip address add fd99::4/64 dev eth0 nodad");
        let pods: [(&Host, &[&str]); 3] =
            [(&ipv4, &["10.99.0.1"]), (&ipv6, &["fd99::2"]), (&dual, &["10.99.0.3", "fd99::3"])];
        let cluster = Cluster::new();
        for container in [
            &set[0]["spec"]["template"]["spec"]["containers"][0],
            &sidecar[0]["spec"]["template"]["spec"]["initContainers"][0],
        ] {
            for (host, addresses) in pods {
                cluster.resolve(&addresses[..1], &addresses[..1]);
                let _pod = cluster.start(host, container, "headcount-0", addresses[0]);
                for address in addresses {
                    eventually(address, || kubelet.enter(|| is_ready(container, address)));
                }
            }
        }
    });
}
