//! Where an agent's options come from, and what signals do.

use std::fs;
use std::io::Write;
use std::process::Stdio;

use headcount_tests::{
    Agent, Running, assert_refused, eventually, headcount, headcount_with, program_command, signal,
};
use serde_json::json;

/// What a node says of itself.
fn own(agent: &Agent) -> serde_json::Value {
    let view = agent.view();
    let members = view["members"].as_array().expect("a list");
    members.iter().find(|member| member["name"] == view["node"]).expect("itself").clone()
}

#[test]
fn flags_override_variables_and_variables_override_the_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("agent.toml");
    fs::write(&file, "name = \"file\"\nzone = \"file\"\ntag = { tier = \"1\", role = \"file\" }\n")
        .expect("written");
    let peer = Agent::start("peer", &[]);
    let variables = [
        ("HEADCOUNT_CONFIG", file.to_str().expect("text")),
        ("HEADCOUNT_NAME", "variable"),
        ("HEADCOUNT_ZONE", "variable"),
        ("HEADCOUNT_TAG", "role=variable,rack=3"),
        ("HEADCOUNT_SEED", &format!("127.0.0.1:9,{}", peer.gossip)),
        ("HEADCOUNT_OBSERVE", ""),
    ];
    let agent = Agent::start_with_variables(&variables, "flag", &["--tag", "rack=4"]);
    let own = own(&agent);
    assert_eq!((&own["name"], &own["zone"]), (&"flag".into(), &"variable".into()));
    assert_eq!(own["tags"], json!({ "tier": "1", "role": "variable", "rack": "4" }));
    eventually("it joins by the second seed", || peer.members().len() == 2);
    assert_eq!(agent.observe, None, "an empty variable says nothing");
}

#[test]
fn a_bad_variable_is_refused_by_its_name() {
    let refused = headcount_with(&[("HEADCOUNT_SEED", "10.0.0.5:7946,host:x")], &["agent"]);
    assert_eq!(refused.code, Some(2));
    for hint in ["HEADCOUNT_SEED", "\"host:x\"", "write host:port"] {
        assert!(refused.stderr.contains(hint), "{}", refused.stderr);
    }
}

/// Kubernetes sets these in all containers beside a service called headcount.
#[test]
fn variables_of_kubernetes_have_no_effect_and_a_misspelt_one_is_logged() {
    let variables = [
        ("HEADCOUNT_SERVICE_HOST", "10.0.0.1"),
        ("HEADCOUNT_SERVICE_PORT", "7946"),
        ("HEADCOUNT_SERVICE_PORT_HTTP", "7947"),
        ("HEADCOUNT_PORT", "tcp://10.0.0.1:7946"),
        ("HEADCOUNT_PORT_7946_TCP", "tcp://10.0.0.1:7946"),
        ("HEADCOUNT_PORT_7946_TCP_PROTO", "tcp"),
        ("HEADCOUNT_PORT_7946_TCP_PORT", "7946"),
        ("HEADCOUNT_PORT_7946_TCP_ADDR", "10.0.0.1"),
        ("HEADCOUNT_SEEDS", "a:1"),
    ];
    let agent = Agent::start_with_variables(&variables, "pod", &[]);
    eventually("a warning", || {
        agent.log().lines().any(|line| line.contains("WARN") && line.contains("HEADCOUNT_SEEDS"))
    });
    let log = agent.log();
    assert!(!log.contains("HEADCOUNT_SERVICE") && !log.contains("HEADCOUNT_PORT"), "{log}");
}

#[test]
fn the_help_explains_variables() {
    let help = headcount(&["agent", "--help"]).stdout;
    assert!(help.contains("HEADCOUNT_SEED=10.0.0.5:7946,10.0.0.6:7946"), "{help}");
}

#[test]
fn an_unreadable_rust_log_is_only_a_warning() {
    for value in ["loud", "info,[http request]=debug"] {
        let agent = Agent::start_with_variables(&[("RUST_LOG", value)], "a", &[]);
        eventually("the warning", || agent.log().contains("RUST_LOG is ignored"));
        assert_eq!(agent.members().len(), 1);
    }
}

#[test]
fn the_rust_log_of_another_program_does_not_silence_the_agent() {
    let mut agent = Agent::start_with_variables(&[("RUST_LOG", "shop=debug")], "a", &[]);
    agent.signal("TERM");
    agent.wait();
    let log = agent.log();
    assert!(log.contains("this node has started") && !log.contains("RUST_LOG"), "{log}");
}

#[test]
fn sighup_reads_the_file_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("agent.toml");
    let write = |text: &str| fs::write(&file, text).expect("written");
    write("seed = [\"127.0.0.1:9\"]\ntag = { role = \"api\", old = \"1\" }\nzone = \"east\"\n");
    let peer = Agent::start("peer", &[]);
    let config = ["--config", file.to_str().expect("text"), "--zone", "flag"];
    // RUST_LOG would override the log level of the file.
    let agent = Agent::start_with_variables(&[("RUST_LOG", "")], "a", &config);
    let hang_up = |expected: &str| {
        agent.signal("HUP");
        eventually(expected, || agent.log().contains(expected));
    };
    // A tag that was set while the agent runs remains.
    assert_eq!(headcount(&["tag", "set", "build=7", "--agent", &agent.http]).code, Some(0));

    // The zone has no effect, because a flag overrides it.
    let seed = &peer.gossip;
    let changed = format!(
        "seed = [{seed:?}]\ntag = {{ role = \"db\" }}\nzone = \"west\"\nlog_level = \"debug\"\n"
    );
    write(&format!("{changed}sessions = 1\n"));
    hang_up("SIGHUP: log_level, seed, tag changed; these need a restart: sessions");
    eventually("it joins by the new seed", || peer.members().len() == 2);
    eventually("new tags", || own(&agent)["tags"] == json!({ "role": "db", "build": "7" }));
    eventually("more lines", || agent.log().contains("DEBUG"));

    write("periods = 1");
    hang_up("the agent keeps its settings: ");
    let log = agent.log();
    let error = log.lines().find(|line| line.contains("keeps its settings")).expect("a line");
    for part in ["WARN", "agent.toml", "line 1", "`periods`"] {
        assert!(error.contains(part), "{error}");
    }
    write(&changed);
    hang_up("SIGHUP: nothing changed");
    write(&changed.replace("\"db\"", &format!("{:?}", "v".repeat(300))));
    hang_up("keeps its tag");
    assert_eq!(own(&agent)["tags"]["role"], "db");
}

#[test]
fn a_second_signal_interrupts_a_graceful_leave() {
    let mut a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("both are members", || a.members().len() == 2);
    // A stopped peer does not acknowledge, so that the agent waits for it.
    b.signal("STOP");
    // The agent is stopped meanwhile. Otherwise it could give up that wait before the second signal
    // is sent.
    a.signal("STOP");
    a.signal("TERM");
    a.signal("INT");
    a.signal("CONT");
    assert_eq!(a.process.wait(), Some(1));
}

#[test]
fn a_log_level_and_a_format_are_checked() {
    assert_refused(&["agent", "--log-level", "loud"], &["--log-level", "loud", "info"]);
    assert_refused(&["agent", "--log-format", "xml"], &["--log-format", "text or json"]);
}

#[test]
fn sighup_says_that_a_changed_ticket_needs_a_restart() {
    let ticket = headcount(&["ticket", "--new", "--seed", "127.0.0.1:9"]).stdout;
    let agent = Agent::start_with_variables(&[("HEADCOUNT_TICKET", ticket.trim())], "a", &[]);
    agent.signal("HUP");
    eventually("it says so", || agent.log().contains("a changed ticket needs a restart"));
}

#[test]
fn sighup_does_not_end_an_agent_that_is_still_reading_its_ticket() {
    let folder = tempfile::tempdir().expect("a folder");
    let pipe = folder.path().join("ticket");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("mkfifo").success());
    let seed = std::net::UdpSocket::bind("127.0.0.1:0").expect("a port");
    let address = seed.local_addr().expect("bound").to_string();
    let ticket = headcount(&["ticket", "--new", "--seed", &address]).stdout;
    let mut command = program_command();
    command.args(["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--socket", "off"]);
    command.arg("--ticket-file").arg(&pipe).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut agent = Running(command.spawn().expect("the program runs"));

    // A pipe opens for writing only when it has a reader.
    let opening = std::thread::spawn(move || fs::OpenOptions::new().write(true).open(pipe));
    eventually("the agent reads its ticket", || opening.is_finished());
    let mut writer = opening.join().expect("no panic").expect("the pipe opens");
    assert!(signal("HUP", agent.id()));
    writer.write_all(ticket.as_bytes()).expect("the agent still reads");
    drop(writer);
    agent.says("SIGHUP: this agent has no --config");
}

#[test]
fn sighup_reports_a_file_with_which_the_agent_would_not_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let (folder, file) = (dir.path().display(), dir.path().join("agent.toml"));
    let sound = format!("state = '{folder}/state'\narbiter = '{folder}/voter'\nvoter = ['a']\n");
    fs::write(&file, &sound).expect("written");
    let agent = Agent::start("a", &["--config", file.to_str().expect("text")]);
    let doctor = || headcount(&["doctor", "--json", "--agent", &agent.http]).stdout;
    for (text, cause) in [
        (format!("{sound}advertise = '192.0.2.1'"), "need a key"),
        (format!("{sound}key_file = '{folder}/none'"), "key_file: "),
        (format!("{sound}ticket_file = '{folder}/none'"), "ticket_file: "),
        (format!("{sound}fanout = 65"), "fanout: "),
        (format!("{sound}history = '{folder}/none/history'"), "history: "),
        (sound.replace("/state", ""), "is a folder"),
        (sound.replace("['a']", "['b']"), "none of the voters"),
        (sound.replace("['a']", "['a', 'b', 'c']"), "Changing the voters"),
    ] {
        fs::write(&file, text).expect("written");
        agent.signal("HUP");
        eventually(cause, || doctor().contains(cause));
        assert!(doctor().contains("would not start again"), "{}", doctor());
    }
    // A device or a pipe is not read again.
    fs::write(&file, format!("{sound}fanout = 4\nticket_file = '/dev/null'")).expect("written");
    agent.signal("HUP");
    eventually("the file is sound again", || !doctor().contains("SIGHUP"));
}

#[test]
fn a_setting_below_the_tag_header_gets_a_warning_and_a_note_until_it_is_moved() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("agent.toml");
    fs::write(&file, "[tag]\nrole = 'api'\nzone = 'east'").expect("written");
    let agent = Agent::start("a", &["--config", file.to_str().expect("text")]);
    let doctor = || headcount(&["doctor", "--agent", &agent.http]);
    eventually("the log warns", || agent.log().contains("members see: zone;"));
    let noted = doctor();
    assert!(noted.code == Some(0) && noted.stdout.contains("note: "), "{}", noted.stdout);
    fs::write(&file, "tag = { role = 'api', zone = 'east' }").expect("written");
    agent.signal("HUP");
    eventually("the note ends", || !doctor().stdout.contains("note: "));
}

#[test]
fn no_flag_variable_or_key_of_the_file_quotes_a_misplaced_secret() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = format!("{}/agent.toml", dir.path().display());
    let key = headcount(&["keygen"]).stdout;
    let ticket = headcount(&["ticket", "--new", "--seed", "127.0.0.1:9"]).stdout;
    let help = headcount(&["agent", "--help"]).stdout;
    let flags =
        help.lines().filter_map(|line| line.trim().strip_prefix("--")?.split([' ', '[']).next());
    let flags = Vec::from_iter(flags);
    assert!(flags.len() > 30, "{flags:?}");
    for (flag, secret) in flags.iter().flat_map(|flag| [(flag, key.trim()), (flag, ticket.trim())])
    {
        let name = flag.replace('-', "_");
        fs::write(&file, format!("{name} = \"{secret}\"")).expect("written");
        // The invalid address ends each start that gets this far, before it opens a port or a file.
        let agent = ["agent", "--http", "192.0.2.1:1"];
        for run in [
            headcount(&[&agent[..], &[&format!("--{flag}={secret}")]].concat()),
            headcount_with(&[(&format!("HEADCOUNT_{}", name.to_uppercase()), secret)], &agent),
            headcount(&[&agent[..], &["--config", &file]].concat()),
        ] {
            assert_eq!(run.code, Some(2), "{flag}: {}", run.stderr);
            assert!(!run.stderr.contains(&secret[10..30]), "{flag}: {}", run.stderr);
        }
    }
}

#[test]
fn a_ticket_is_not_made_with_a_seed_that_can_never_resolve() {
    for (seed, cause) in [
        ("dnssrv+_gossip._tcp.logs.test", "--seed-command"),
        ("_gossip._tcp.logs.test", "SRV records"),
        ("logs..test", "empty part"),
        ("logs*.test", "no host name contains"),
        ("10.0.0.300", "no valid IP address"),
        ("7946", "127.0.0.1:7946"),
    ] {
        assert_refused(&["ticket", "--new", "--seed", seed], &[cause]);
    }
    for seed in ["my_host.test", "10.0.0.1", "[::1]:7946"] {
        assert_eq!(headcount(&["ticket", "--new", "--seed", seed]).code, Some(0), "{seed}");
    }
}

#[test]
fn the_state_file_can_be_turned_off_and_that_of_another_cluster_names_the_next_step() {
    let folder = tempfile::tempdir().expect("a folder");
    let agent = |arguments: &[&str]| {
        let mut command = program_command();
        command.current_dir(&folder).args(["agent", "--name", "a", "--bind", "127.0.0.1:0"]);
        command.args(["--http", "127.0.0.1:0", "--socket", "off"]).args(arguments);
        command
    };
    for (state, is_written) in [("off", false), ("./off", true)] {
        let mut running = Agent::spawn("a", agent(&["--state", state]));
        running.signal("TERM");
        assert!(running.wait().success());
        assert_eq!(folder.path().join("off").exists(), is_written);
    }
    for (arguments, step) in [
        (&["--state", "off"][..], "write ./off"),
        (&["--state", "./off", "--cluster", "renamed"], "docker compose down"),
    ] {
        let refused = agent(arguments).output().expect("it runs");
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(refused.status.code() == Some(2) && error.contains(step), "{error}");
    }
}
