//! The web UI in a real browser. `tests/browser` has the checks.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Once;

use headcount_tests::{Agent, eventually, program, skip};

/// Path of the first of these programs that is installed.
fn find(programs: &str) -> Option<String> {
    let search = format!("command -v {programs} | head -n 1");
    let output = Command::new("sh").args(["-c", &search]).output().expect("sh runs");
    let path = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    (!path.is_empty()).then_some(path)
}

fn run(program: &str, arguments: &[&str], variables: &[(&str, &str)]) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("browser");
    let mut command = Command::new(program);
    command.args(arguments).envs(variables.iter().copied()).current_dir(folder);
    assert!(command.status().expect("it is installed").success(), "{command:?} failed");
}

/// The paths of Node.js and Chromium, once the packages of the tests are installed. `None`: the
/// test is skipped.
fn tools() -> Option<(String, String)> {
    static INSTALL: Once = Once::new();
    let tools = [find("node"), find("npm"), find("chromium chromium-browser google-chrome")];
    let [Some(node), Some(npm), Some(browser)] = tools else {
        skip("Node.js and Chromium (apt install nodejs npm chromium)");
        return None;
    };
    let version = Command::new(&node).args(["-p", "process.versions.node"]).output();
    let version = String::from_utf8(version.expect("node runs").stdout).expect("text");
    let version = version.trim();
    if version.split('.').next().and_then(|major| major.parse::<u32>().ok()) < Some(26) {
        skip(format!("Node.js 26 or later, not {version}"));
        return None;
    }
    INSTALL.call_once(|| run(&npm, &["ci", "--prefer-offline", "--no-audit", "--no-fund"], &[]));
    Some((node, browser))
}

/// A process that is killed when its test ends.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn the_buttons_break_and_repair_a_local_cluster() {
    let Some((node, browser)) = tools() else { return };
    let mut command = Command::new(program());
    command.args(["local", "--steps", "converge", "--period", "300ms", "--keep"]);
    let mut local = Running(command.stdout(Stdio::piped()).spawn().expect("it is built"));
    let stdout = BufReader::new(local.0.stdout.as_mut().expect("piped"));
    let mut lines = stdout.lines().map_while(Result::ok);
    let http = lines.find_map(|line| Some(line.split_once("HEADCOUNT_AGENT=")?.1.to_owned()));
    let page = format!("http://{}", http.expect("the export line"));
    run(&node, &["--test", "local.test.mjs"], &[("PAGE", &page), ("CHROMIUM", &browser)]);
}

#[test]
fn the_page_looks_neither_better_nor_worse_than_the_cluster() {
    let Some((node, browser)) = tools() else { return };
    let variables = [("HEADCOUNT", program().to_str().expect("text")), ("CHROMIUM", &browser)];
    run(&node, &["--test", "accuracy.test.mjs"], &variables);
}

#[test]
fn the_page_of_a_local_cluster_shows_each_fault_from_every_node() {
    let Some((node, browser)) = tools() else { return };
    let variables = [("HEADCOUNT", program().to_str().expect("text")), ("CHROMIUM", &browser)];
    run(&node, &["--test", "local-faults.test.mjs"], &variables);
}

/// Runs the tests of the replay whose names match, with partitions of these numbers of nodes.
fn replay(names: &str, sizes: &str) {
    let Some((node, browser)) = tools() else { return };
    let program = program().to_str().expect("text");
    let variables = [("HEADCOUNT", program), ("CHROMIUM", &browser), ("SIZES", sizes)];
    run(&node, &["--test", "--test-name-pattern", names, "replay.test.mjs"], &variables);
}

#[test]
fn the_slider_replays_a_simulated_run() {
    replay(".", "5 50");
}

#[cfg(feature = "release-tests")]
#[test]
fn the_replay_shows_a_thousand_nodes() {
    replay("a partition of", "1000");
}

#[test]
fn the_page_shows_a_cluster_whose_fifth_member_was_killed() {
    let Some((node, browser)) = tools() else { return };
    let start = |name, seeds: &[&str]| Agent::start_with(name, seeds, &["--cluster", "shop"]);
    let first = start("n1", &[]);
    let others = ["n2", "n3", "n4"].map(|name| start(name, &[&first.gossip]));
    let last = start("n5", &[&first.gossip]);
    let everywhere = |what: &str, check: &dyn Fn(&Agent) -> bool| {
        eventually(what, || check(&first) && others.iter().all(check));
    };
    everywhere("all measure n5", &|agent| {
        let view = agent.get("/v1/view");
        let mut contacts = view["contacts"].as_array().expect("a list").iter();
        contacts.any(|c| c["name"] == "n5" && c["link"]["latency_ms"].is_number())
    });
    last.kill();
    everywhere("n5 is failed", &|agent| agent.get("/v1/members/n5")["status"] == "failed");

    let page = format!("http://{}", first.http);
    let program = program().to_str().expect("text");
    let variables = [("PAGE", page.as_str()), ("HEADCOUNT", program), ("CHROMIUM", &browser)];
    run(&node, &["--test", "page.test.mjs"], &variables);
}
