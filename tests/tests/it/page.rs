//! The page of an agent in a real browser. `tests/browser` has the checks.

use std::path::Path;
use std::process::Command;

use headcount_tests::{Agent, eventually, skip};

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

#[test]
fn the_page_shows_a_cluster_whose_fifth_member_was_killed() {
    let tools = [find("node"), find("npm"), find("chromium chromium-browser google-chrome")];
    let [Some(node), Some(npm), Some(browser)] = tools else {
        return skip("Node.js and Chromium (apt install nodejs npm chromium)");
    };
    let version = Command::new(&node).args(["-p", "process.versions.node"]).output();
    let version = String::from_utf8(version.expect("node runs").stdout).expect("text");
    let version = version.trim();
    if version.split('.').next().and_then(|major| major.parse::<u32>().ok()) < Some(20) {
        return skip(format!("Node.js 20 or later, not {version}"));
    }
    run(&npm, &["ci", "--prefer-offline", "--no-audit", "--no-fund"], &[]);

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
    run(&node, &["--test", "page.test.mjs"], &[("PAGE", &page), ("CHROMIUM", &browser)]);
}
