//! The network matrix: the same life of a cluster of real agents, on every kind of network.
//!
//! `HEADCOUNT_NETWORK=sidecars` runs one row.

mod cluster;
mod paths;
mod steps;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::time::Instant;

use headcount_tests::networks::{self, NETWORKS, Network, Site};
use headcount_tests::{in_namespace, program, skip};

use crate::matrix::cluster::Cluster;
use crate::matrix::steps::STEPS;

/// A network and what is expected on it.
struct Row {
    network: &'static Network,
    /// What plain sockets find between two hosts. It shows that the network is what its name says.
    path: &'static str,
    /// The problems that `doctor` must name. It may name no others.
    problems: &'static [&'static str],
    /// The word for their cause, which `doctor` must print.
    cause: &'static str,
    /// Whether a value of 3 kB can reach another host.
    carries_large_values: bool,
}

const fn row(network: &'static Network, path: &'static str) -> Row {
    Row { network, path, problems: &[], cause: "", carries_large_values: true }
}

const ROWS: [Row; NETWORKS.len()] = [
    row(&networks::FLAT, "UDP from 10.99.0.2:7946; TCP from 10.99.0.2"),
    // Host 2 advertises port 31000.
    row(&networks::PORT_MAPPING, "UDP from 10.99.0.2:7946; TCP from 10.99.0.2"),
    // Host 2 advertises 10.99.0.102.
    row(&networks::SECOND_ADDRESS, "UDP from 10.99.0.2:7946; TCP from 10.99.0.2"),
    row(&networks::IPV6_ONLY, "UDP from [fd99::2]:7946; TCP from fd99::2; no IPv4"),
    // Host 2 advertises fd99::2.
    row(&networks::DUAL_STACK, "UDP from 10.99.0.2:7946; TCP from 10.99.0.2"),
    Row {
        problems: &["no_datagrams"],
        cause: "UDP",
        ..row(&networks::UDP_BLOCKED, "no UDP; TCP from 10.99.0.2")
    },
    row(
        &networks::SIDECARS,
        "UDP from 10.99.0.2:7946; TCP from 127.0.0.6; connections to absent hosts succeed",
    ),
    row(
        &networks::STATEFUL_FIREWALL,
        "UDP from 10.99.0.2:7946; UDP from other ports is refused; TCP from 10.99.0.2",
    ),
    Row {
        problems: &["keys_differ", "mtu"],
        cause: "MTU",
        carries_large_values: false,
        ..row(
            &networks::SMALL_MTU,
            "UDP from 10.99.0.2:7946; large datagrams are lost; TCP from 10.99.0.2; long streams stall",
        )
    },
    row(
        &networks::BALANCED_SEED,
        "UDP from 10.99.0.2:7946; TCP from 10.99.0.2; the seed is no member's address",
    ),
];

/// Takes a row through all steps. The error names the step that failed.
fn run(row: &'static Row) -> Result<(), String> {
    let (name, started) = (row.network.name, Instant::now());
    let mut current = "the network is built";
    let steps = AssertUnwindSafe(|| {
        // A panic drops the cluster, which ends its processes and prints the agents' logs.
        let mut cluster = Cluster::new(row, Site::new(row.network));
        for (title, step) in STEPS {
            current = title;
            step(&mut cluster);
            cluster.assert_no_false_failure();
            eprintln!("{:5.1} s  {name}: {title}", started.elapsed().as_secs_f64());
        }
    });
    catch_unwind(steps).map_err(|panic| {
        let message = panic.downcast_ref::<String>().map_or("see above", String::as_str);
        format!("network \"{name}\", step \"{current}\": {message}")
    })
}

/// The rows mostly wait, so they are threads of one test and do not queue for the threads of the
/// test runner.
#[test]
fn a_cluster_works_on_every_network() {
    if Command::new("haproxy").arg("-v").output().is_err() {
        return skip("HAProxy (apt install haproxy)");
    }
    program(); // A build may need the network.
    in_namespace("matrix::a_cluster_works_on_every_network", |_| {
        let only = std::env::var("HEADCOUNT_NETWORK").ok();
        let rows = ROWS.iter().filter(|row| only.as_ref().is_none_or(|it| it == row.network.name));
        let start = |row: &'static Row| {
            let thread = std::thread::Builder::new().name(row.network.name.to_owned());
            thread.spawn(move || run(row)).expect("a thread")
        };
        let threads: Vec<_> = rows.map(start).collect();
        assert!(!threads.is_empty(), "choose one of {:?}", NETWORKS.map(|network| network.name));
        let results = threads.into_iter().map(|thread| thread.join().expect("panics are caught"));
        let failures: Vec<String> = results.filter_map(Result::err).collect();
        assert!(failures.is_empty(), "the agents' logs are above\n{}", failures.join("\n"));
    });
}
