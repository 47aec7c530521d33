//! An upgraded agent checks its maps file with peers of the previous release.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use headcount_tests::{Agent, Namespace, eventually, in_namespace, program};
use tempfile::TempDir;

use crate::upgrade::{previous, run};

/// Agents at 127.0.0.1, 127.0.0.2 and so on.
struct Hosts {
    folder: TempDir,
    previous: PathBuf,
}

impl Hosts {
    fn start(&self, program: &Path, host: u8, seeds: &[u8]) -> Agent {
        let name = format!("n{host}");
        let mut command = Command::new(program);
        command.args(["agent", "--name", &name, "--bind", &format!("127.0.0.{host}:7946")]);
        command.args(["--http", "127.0.0.100:0", "--state"]).arg(self.folder.path().join(&name));
        command.args(seeds.iter().map(|seed| format!("--seed=127.0.0.{seed}")));
        Agent::spawn(&name, command)
    }

    /// Returns n1, which runs. The file of n3 has the same 100 entries, and is older than n1's horizon.
    fn first_and_file(&self) -> Agent {
        let first = self.start(&self.previous, 1, &[]);
        let mut third = self.start(&self.previous, 3, &[1]);
        for key in 0..100 {
            assert_eq!(first.send("PUT", &format!("/v1/maps/m/{key}"), "v").0, 204);
        }
        // Over half of the room for deletions, so that a node counts the older ones as forgotten.
        // Their timestamps are ahead, so that a file can have them all, and still be older.
        let map = "d".repeat(250);
        let later = humantime::format_rfc3339(SystemTime::now() + Duration::from_secs(1_800));
        for key in 0..16_000 {
            let path = format!("/v1/maps/{map}/{key:0250}?written={later}");
            assert_eq!(first.send("DELETE", &path, "").0, 204);
        }
        eventually("n3 has all", || run(&third, "wait --caught-up").status.success());
        third.signal("TERM");
        third.wait();
        first
    }

    /// Gives the file of n3 five old entries that n1 lacks, as after forgotten deletions.
    fn add_outdated_entries(&self, namespace: &Namespace) {
        let mut third = self.start(&self.previous, 3, &[1]);
        assert!(run(&third, "wait --members 2 --caught-up").status.success());
        namespace.partition(&["127.0.0.3"], &["127.0.0.1"]);
        for key in 100..105 {
            let path = format!("/v1/maps/m/{key}?written=2020-01-01T00:00:00Z");
            assert_eq!(third.send("PUT", &path, "v").0, 204);
        }
        third.signal("TERM");
        third.wait();
        namespace.heal();
    }

    /// Starts n2, which can join, but completes no transfer.
    fn empty_peer(&self, namespace: &Namespace) -> Agent {
        namespace.filter(&["ip daddr 127.0.0.2 tcp sport 7946 meta length > 4000 drop".to_owned()]);
        let second = self.start(&self.previous, 2, &[1]);
        eventually("n2 has joined", || second.members().len() > 1);
        second
    }
}

fn entries(agent: &Agent) -> usize {
    let (status, text) = agent.request("GET", "/v1/maps/m", "");
    if status == 200 { text.matches("\"key\"").count() } else { 0 }
}

fn refuse_tcp(namespace: &Namespace, from: u8, to: u8) {
    let link = format!("ip saddr 127.0.0.{from} ip daddr 127.0.0.{to}");
    namespace.filter(&[format!("{link} tcp dport 7946 reject with tcp reset")]);
}

#[test]
fn an_empty_peer_drops_nothing_when_the_full_one_dies_before_the_check() {
    let Some(previous) = previous() else { return };
    in_namespace("an_empty_peer_drops_nothing_when_the_full_one_dies_before_the_check", |net| {
        let hosts = Hosts { folder: tempfile::tempdir().unwrap(), previous };
        let first = hosts.first_and_file();
        let _second = hosts.empty_peer(net);
        // n3 catches up with n1 by datagrams, but cannot check its file there.
        refuse_tcp(net, 3, 1);
        let third = hosts.start(program(), 3, &[2]);
        eventually("n3 only waits for its check", || {
            let wait = run(&third, "wait --caught-up --timeout 3s");
            String::from_utf8_lossy(&wait.stderr).contains("has not restored")
        });
        first.kill();
        eventually("n3 has restored its maps", || third.log().contains("restored its shared maps"));
        assert_eq!(entries(&third), 100, "{}", third.log());
    });
}

#[test]
fn an_old_file_revives_nothing_although_most_peers_take_no_connection() {
    let Some(previous) = previous() else { return };
    in_namespace("an_old_file_revives_nothing_although_most_peers_take_no_connection", |net| {
        let hosts = Hosts { folder: tempfile::tempdir().unwrap(), previous };
        let first = hosts.first_and_file();
        hosts.add_outdated_entries(net);
        let others = [2, 4, 5].map(|host| hosts.start(&hosts.previous, host, &[1]));
        assert!(others.iter().all(|it| run(it, "wait --members 4 --caught-up").status.success()));
        [1, 4, 5].into_iter().for_each(|host| refuse_tcp(net, 3, host));
        let third = hosts.start(program(), 3, &[2]);
        eventually("n3 has restored its maps", || third.log().contains("restored its shared maps"));
        assert_eq!([&third, &first].map(entries), [100, 100], "{}", third.log());
    });
}

#[test]
fn a_peer_that_has_started_an_empty_cluster_drops_nothing() {
    let Some(previous) = previous() else { return };
    in_namespace("a_peer_that_has_started_an_empty_cluster_drops_nothing", |_| {
        let hosts = Hosts { folder: tempfile::tempdir().unwrap(), previous };
        hosts.first_and_file().kill();
        let second = hosts.start(&hosts.previous, 2, &[]);
        // After 3 s, it counts as a running cluster.
        std::thread::sleep(Duration::from_secs(5));
        let third = hosts.start(program(), 3, &[2]);
        eventually("n3 has restored its maps", || third.log().contains("restored its shared maps"));
        assert_eq!(entries(&third), 100, "{}", third.log());
        eventually("n2 has them too", || entries(&second) == 100);
    });
}

#[test]
fn an_empty_peer_releases_no_file_while_the_full_one_takes_no_connection() {
    let Some(previous) = previous() else { return };
    in_namespace("an_empty_peer_releases_no_file_while_the_full_one_takes_no_connection", |net| {
        let hosts = Hosts { folder: tempfile::tempdir().unwrap(), previous };
        let first = hosts.first_and_file();
        hosts.add_outdated_entries(net);
        let _second = hosts.empty_peer(net);
        refuse_tcp(net, 3, 1);
        let third = hosts.start(program(), 3, &[2]);
        eventually("n3 shows its file", || entries(&third) == 105);
        net.heal();
        eventually("n3 has restored its maps", || third.log().contains("restored its shared maps"));
        assert_eq!([&third, &first].map(entries), [100, 100], "{}", third.log());
    });
}
