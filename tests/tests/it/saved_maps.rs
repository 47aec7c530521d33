//! The maps file of real agents: the traffic of a restart, and a small disk.

use std::fs;
use std::path::Path;

use headcount_tests::{Agent, eventually, headcount, in_namespace};
use serde_json::json;

/// Starts an agent that keeps its files in `folder`, and waits until it has the data.
fn start(name: &str, folder: &Path, seeds: &[&str]) -> Agent {
    let state = folder.join(name);
    let agent = Agent::start_with(name, seeds, &["--state", state.to_str().unwrap()]);
    eventually("it is ready", || agent.request("GET", "/readyz", "").0 == 200);
    agent
}

fn stop(mut agent: Agent) {
    agent.signal("TERM");
    agent.wait();
}

fn entries(agent: &Agent) -> u64 {
    let maps = agent.get("/v1/maps");
    maps.as_array().unwrap().iter().map(|map| map["entries"].as_u64().unwrap()).sum()
}

fn put(agent: &Agent, keys: std::ops::Range<u64>, bytes: usize) {
    for key in keys {
        let path = format!("/v1/maps/m/{key}?wait=false");
        assert_eq!(agent.send("PUT", &path, &"x".repeat(bytes)).0, 204);
    }
}

#[test]
fn a_restart_with_a_current_file_of_10_mb_moves_under_100_kb() {
    in_namespace("a_restart_with_a_current_file_of_10_mb_moves_under_100_kb", |_| {
        let sent_bytes = || -> u64 {
            let text = fs::read_to_string("/sys/class/net/lo/statistics/tx_bytes").unwrap();
            text.trim().parse().unwrap()
        };
        let folder = tempfile::tempdir().unwrap();
        let a = start("a", folder.path(), &[]);
        let b = start("b", folder.path(), &[&a.gossip]);
        put(&a, 0..5_000, 2_000);
        eventually("b has the entries", || entries(&b) == 5_000);
        stop(b);
        // A datagram finds fewer differences.
        put(&a, 5_000..5_030, 1);

        // The requests of this test use a socket, so that only the agents use the interface.
        let (state, socket) = (folder.path().join("b"), folder.path().join("b.socket"));
        let [state, socket] = [&state, &socket].map(|path| path.to_str().unwrap());
        let before = sent_bytes();
        let b = Agent::start_with("b", &[&a.gossip], &["--state", state, "--socket", socket]);
        let agent = format!("unix:{socket}");
        let list = || headcount(&["state", "maps", "--json", "--agent", &agent]).json();
        eventually("b shows all entries", || list()[0]["entries"] == 5_030);
        let moved = sent_bytes() - before;
        assert!(moved < 100_000, "{moved} bytes\n{}", b.log());
    });
}

#[test]
fn a_restarted_agent_without_tcp_shows_its_maps() {
    in_namespace("a_restarted_agent_without_tcp_shows_its_maps", |namespace| {
        let folder = tempfile::tempdir().unwrap();
        let a = start("a", folder.path(), &[]);
        let b = start("b", folder.path(), &[&a.gossip]);
        assert_eq!(b.send("PUT", "/v1/maps/m/k?wait=true", "v").0, 204);
        stop(b);
        let port = a.gossip.rsplit(':').next().unwrap();
        namespace.filter(&[format!("tcp dport {{ {port}, 7946 }} drop")]);
        let state = folder.path().join("b");
        let flags = ["--state", state.to_str().unwrap(), "--bind", "127.0.0.2:7946"];
        let b = Agent::start_with("b", &[&a.gossip], &flags);
        eventually("b is ready", || b.request("GET", "/readyz", "").0 == 200);
        assert_eq!(b.request("GET", "/v1/maps/m/k", ""), (200, "v".to_owned()));
    });
}

#[test]
fn the_maps_leave_as_much_room_free_as_their_file_takes() {
    in_namespace("the_maps_leave_as_much_room_free_as_their_file_takes", |namespace| {
        namespace.small_run_directory(3 << 10);
        let folder = Path::new("/run");
        let assert_room = || {
            let disk = rustix::fs::statvfs(folder).unwrap();
            let file_bytes = folder.join("a.maps").metadata().unwrap().len();
            assert!(disk.f_bavail * disk.f_frsize >= file_bytes, "{file_bytes} bytes");
        };
        let save = |a: &Agent| a.send("PUT", "/v1/maps/m/small?wait=true", "1").0;
        let a = start("a", folder, &[]);
        put(&a, 0..24, 50_000);
        eventually("1.2 MB fit", || save(&a) == 204);
        put(&a, 24..80, 50_000);
        assert_eq!(save(&a), 202, "4 MB do not");
        stop(a);
        assert_room();

        let a = start("a", folder, &[]);
        assert!(entries(&a) >= 25);
        eventually("the file still takes a write", || save(&a) == 204 || entries(&a) > 25);
        stop(a);
        assert_room();
    });
}

#[test]
fn maps_that_are_overwritten_stay_saved_on_a_disk_of_over_three_times_their_size() {
    let name = "maps_that_are_overwritten_stay_saved_on_a_disk_of_over_three_times_their_size";
    in_namespace(name, |namespace| {
        namespace.small_run_directory(3_300);
        let a = start("a", Path::new("/run"), &[]);
        // Small steps, and then steps that each take all the spare room.
        for (round, count) in [20].into_iter().chain([1; 30]).chain([15; 5]).enumerate() {
            put(&a, 0..count, 50_000);
            let saved = a.send("PUT", "/v1/maps/m/round?wait=true", &round.to_string());
            assert_eq!(saved.0, 204, "round {round}\n{}", a.log());
        }
        a.kill();
        let a = start("a", Path::new("/run"), &[]);
        assert_eq!(a.request("GET", "/v1/maps/m/round", ""), (200, "35".to_owned()));
    });
}

#[test]
fn an_old_file_is_checked_while_its_only_peer_hands_over_and_stops() {
    let folder = tempfile::tempdir().unwrap();
    let a = start("a", folder.path(), &[]);
    let b = start("b", folder.path(), &[&a.gossip]);
    assert_eq!(b.send("PUT", "/v1/maps/m/gone", "v").0, 204);
    assert_eq!(headcount(&["wait", "--caught-up", "--agent", &b.http]).code, Some(0));
    // After 3 s, the two count as a running cluster.
    std::thread::sleep(std::time::Duration::from_secs(4));
    stop(b);
    // Over 16 MiB of deletions, of which the first is forgotten.
    assert_eq!(a.send("DELETE", "/v1/maps/m/gone", "").0, 204);
    let deletion = |key: u32| json!({"map": "d".repeat(255), "key": format!("{key:0255}")});
    for first in (0..33_000).step_by(3_000) {
        let batch = json!({"deletions": Vec::from_iter((first..first + 3_000).map(deletion))});
        assert_eq!(a.send("POST", "/v1/map-entries", &batch.to_string()).0, 200);
    }

    // a stops before b is ready, and one save of b may last for the whole transfer.
    let state = folder.path().join("b");
    let b = Agent::start_with("b", &[&a.gossip], &["--state", state.to_str().unwrap()]);
    eventually("b has joined", || b.members().len() == 2);
    stop(a);
    eventually("b shows its file", || b.request("GET", "/readyz", "").0 == 200);
    assert_eq!(entries(&b), 0, "{}", b.log());
}
