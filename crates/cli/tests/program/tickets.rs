//! `headcount ticket --from`, and the recipes of the manual that make tickets.

use std::fs;
use std::path::Path;
use std::process::Command;

use headcount_tests::{Agent, assert_refused, eventually, headcount};

use crate::inspect::closed_port;

/// The commands of a page of the manual that contain one of these texts.
fn commands(page: &str, texts: &[&str]) -> String {
    let path = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
    let page = fs::read_to_string(path).expect("the page");
    let commands = page.lines().filter_map(|line| line.trim().strip_prefix("$ "));
    let commands = commands.filter(|command| texts.iter().any(|text| command.contains(text)));
    commands.flat_map(|command| [command, "\n"]).collect()
}

fn run_script(script: &str, folder: &Path) {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("headcount() {{ \"$0\" \"$@\"; }}\n{script}")]);
    let status = shell.arg(env!("CARGO_BIN_EXE_headcount")).current_dir(folder).status();
    assert!(status.expect("a shell").success(), "{script}");
}

#[test]
fn a_cluster_that_was_set_up_by_the_manual_rotates_its_key_by_the_manual() {
    let folder = tempfile::tempdir().expect("a folder");
    let script = commands("run.md", &["ticket --new"]) + &commands("routines.md", &[".key"]);
    run_script(&script, folder.path());

    let path = |name: &str| format!("{}/{name}", folder.path().display());
    let contents = |name| headcount(&["ticket", "--from", &path(name)]).stdout;
    let [old, both, new] = ["ticket", "first-ticket", "second-ticket"].map(contents);
    let header = "# cluster: production\n# seeds: 10.0.0.5:7946 10.0.0.6:7946\n";
    let [old, both, new] = [&old, &both, &new].map(|it| it.strip_prefix(header).expect(it));
    assert!(old != new && both == format!("{new}{old}"));

    // Each step of the rotation joins the step before, here through a seed on loopback.
    for [before, after] in [["ticket", "first-ticket"], ["first-ticket", "second-ticket"]] {
        let keys = headcount(&["ticket", "--from", &path(before)]).stdout;
        let a = Agent::start_with_variables(
            &[("HEADCOUNT_KEYS", &keys)],
            "a",
            &["--cluster", "production"],
        );
        let ticket = headcount(&["ticket", "--from", &path(after), "--seed", &a.gossip]).stdout;
        let _b = Agent::start_with_variables(&[("HEADCOUNT_TICKET", &ticket)], "b", &[]);
        eventually("it joins", || a.members().len() == 2);
    }
    assert_refused(&["ticket", "--from", &path("old.key")], &["is not a ticket"]);
}

/// The agents get the flags of the systemd unit.
#[test]
fn a_fleet_without_fixed_hosts_starts_with_the_ticket_of_the_manual() {
    let folder = tempfile::tempdir().expect("a folder");
    run_script(&commands("../deploy/README.md", &["headcount keygen"]), folder.path());
    let [ticket, config, seeds] =
        ["ticket", "agent.toml", "seeds"].map(|name| format!("{}/{name}", folder.path().display()));
    fs::write(&config, format!("bootstrap_expect = 1\nseed_command = 'cat {seeds}'"))
        .expect("written");
    let flags = ["--config", &config, "--ticket-file", &ticket];
    let a = Agent::start("a", &flags);
    fs::write(seeds, &a.gossip).expect("written");
    eventually("it starts the cluster", || a.request("GET", "/readyz", "").0 == 200);
    let _b = Agent::start("b", &flags);
    eventually("it joins", || a.members().len() == 2);
    assert_refused(&["ticket", "--new"], &["--seed"]);
}

#[test]
fn an_agent_accepts_the_ticket_that_it_suggests() {
    let cluster = ["--cluster", "new orders"];
    let agent =
        ["agent", "--bind", "0.0.0.0:0", "--advertise", "127.0.0.1", "--http", "127.0.0.1:0"];
    let error = headcount(&[&agent[..], &cluster].concat()).stderr;
    let command = error.lines().find(|line| line.contains("ticket --new")).expect(&error);
    let folder = tempfile::tempdir().expect("a folder");
    let ((command, _), (_held, seed)) =
        (command.split_once("HOST:").expect(command), closed_port());
    run_script(&format!("{command}{seed} >ticket"), folder.path());
    let ticket = format!("{}/ticket", folder.path().display());
    Agent::start("a", &[&cluster[..], &["--ticket-file", &ticket]].concat());
}
