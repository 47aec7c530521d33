use std::fs;
use std::net::TcpListener;

use headcount_tests::{assert_refused, headcount};

#[test]
fn an_invalid_flag_is_refused_with_a_fix() {
    let agent = |flag: &str, value: &str, hints: &[&str]| {
        assert_refused(
            &["agent", "--http", "127.0.0.1:0", flag, value],
            &[&[flag, value], hints].concat(),
        );
    };
    agent("--bind", "here:x", &["ip:port"]);
    agent("--bind", "7946", &["write :7946"]);
    agent("--seed", ":7001", &["has no host", "127.0.0.1:7001"]);
    agent("--seed", "http://a:1", &["is a URL", "host:port"]);
    agent("--seed", "10.0.0.5:0", &["1 to 65535"]);
    agent("--tag", "role", &["key=value"]);
    agent("--period", "5", &["unit", "200ms"]);
    agent("--detector", "phi", &["observers, lifeguard or swim"]);
    agent("--gossip", "rumors", &["changes or tables"]);
    agent("--exchange", "merkle", &["auto, full, sketch or stream"]);
    agent("--voter", "", &["is not a valid name", "1 to 255 bytes"]);
    agent("--expected-size", "few", &["a number such as 3"]);
    let local = |flag: &str, value: &str, hints: &[&str]| {
        assert_refused(&["local", flag, value], &[&[flag, value], hints].concat());
    };
    local("--nodes", "0", &["1 to 256"]);
    local("--steps", "fly", &["converge, kill, restart or leave"]);
    local("--steps", "kill,converge", &["begin with converge"]);
    local("--nodes", "1", &["raise --nodes"]);
    assert_refused(&["sim", "sweep", "x", "--seeds", "3"], &["--seeds", "1..9"]);
}

#[test]
fn client_commands_refuse_bad_input_before_they_ask_an_agent() {
    let cases: [(&[&str], &[&str]); 13] = [
        (&["members", "--status", "ill"], &["up, suspect, down, left"]),
        (&["members", "--watch", "--json"], &["--watch", "--json"]),
        (&["members", "--agent", "here:x"], &["ip:port", "unix:PATH"]),
        (&["explain"], &["<NAME>"]),
        (&["diff", "a"], &["<OTHER>"]),
        (&["join"], &["<HOST:PORT>"]),
        (&["join", "[::1"], &["has no host", "[fd00::5]:7946"]),
        (&["tag", "set", "role"], &["key=value"]),
        (&["tag", "remove"], &["<KEY>"]),
        (&["set"], &["--detection-time"]),
        (&["set", "--detector", "phi"], &["observers, lifeguard or swim"]),
        (&["evict", "a", "--for", "5"], &["unit"]),
        (&["completions", "sh"], &["bash", "zsh"]),
    ];
    for (args, hints) in cases {
        assert_refused(args, hints);
    }
}

#[test]
fn a_setting_out_of_range_is_refused_with_its_range() {
    let agent = ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    assert_refused(&[&agent[..], &["--period", "1ms"]].concat(), &["period", "10ms"]);
    let endless = "18446744073709551615s";
    assert_refused(&[&agent[..], &["--period", endless]].concat(), &["period", "60s"]);
    let slow = ["--detection-time", "1s", "--period", "5s"];
    assert_refused(&[&agent[..], &slow].concat(), &["--detection-time: 1s", "20s"]);
    assert_refused(&["local", "--period", endless], &["period", "60s"]);
    assert_refused(&[&agent[..], &["--name", ""]].concat(), &["name", "empty"]);
    assert_refused(&[&agent[..], &["--zone", &"z".repeat(40)]].concat(), &["zone", "32"]);
    let tag = format!("k={}", "v".repeat(300));
    assert_refused(&[&agent[..], &["--tag", &tag]].concat(), &["tags", "256"]);
    assert_refused(&["local", "--period", "1ms"], &["period", "10ms"]);
    let twice = ["--voter", "a", "--voter", "b", "--voter", "a"];
    assert_refused(
        &[&agent[..], &twice].concat(),
        &["error: --voter: ", "\"a\" twice", "each name once"],
    );
    assert_refused(
        &[&agent[..], &["--expected-size", "0"]].concat(),
        &["--expected-size: ", "1 to 101"],
    );
    let both = ["--voter", "a", "--expected-size", "3"];
    assert_refused(&[&agent[..], &both].concat(), &["--voter", "--expected-size"]);
}

#[test]
fn a_port_in_use_is_refused() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = taken.local_addr().expect("bound").to_string();
    let free = "127.0.0.1:0";
    assert_refused(&["agent", "--bind", &address, "--http", free], &["bind", &address, "another"]);
    assert_refused(
        &["agent", "--bind", free, "--http", &address],
        &["--http", &address, "another"],
    );
}

#[test]
fn the_http_api_stays_on_loopback() {
    let args = ["agent", "--bind", "127.0.0.1:0", "--http", "0.0.0.0:0"];
    assert_refused(&args, &["0.0.0.0:0", "loopback", "--observe"]);
}

#[test]
fn errors_in_a_config_file_name_the_file_and_the_line() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("agent.toml");
    let path = file.to_str().expect("text");
    assert_refused(&["agent", "--config", path], &[path, "cannot be read"]);
    fs::write(&file, "name = \"a\"\nperiods = \"1s\"\n").expect("written");
    assert_refused(
        &["agent", "--config", path],
        &[path, "line 2", "unknown field `periods`; write period"],
    );
    fs::write(&file, "voter = [\"a\"]\nexpected_size = 3\n").expect("written");
    assert_refused(
        &["agent", "--config", path],
        &[path, "expected_size and voter exclude each other"],
    );
    fs::write(&file, "bind = \"127.0.0.1:x\"\n").expect("written");
    assert_refused(&["agent", "--config", path], &[path, "line 1", "bind", "ip:port"]);
}

#[test]
fn a_history_file_that_cannot_be_written_is_refused() {
    let args = ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--history"];
    assert_refused(
        &[&args[..], &["/no/such/folder/history"]].concat(),
        &["error: --history: ", "/no/such"],
    );
}

#[test]
fn an_unreachable_agent_is_reported_with_its_address() {
    // On Linux, a loopback address that only this process uses, with a port that nothing listens
    // on.
    let [.., high, middle, low] = std::process::id().to_be_bytes();
    let address = match cfg!(target_os = "linux") {
        true => format!("127.{}.{middle}.{low}:9", high | 0x80),
        false => "127.0.0.1:9".to_owned(),
    };
    for command in ["members", "view", "health", "doctor", "quorum", "report", "keys", "bans"] {
        let ended = headcount(&[command, "--agent", &address]);
        assert_eq!((ended.code, ended.stdout.as_str()), (Some(3), ""), "{command}");
        let hints = [&address, "no agent answers", "--agent", "--node"];
        assert!(hints.iter().all(|hint| ended.stderr.contains(*hint)), "{}", ended.stderr);
    }
}

#[test]
fn an_invalid_scenario_is_refused_with_its_file() {
    assert_refused(&["sim", "run", "no-such.toml"], &["no-such.toml", "cannot be read"]);
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().to_str().expect("text");
    assert_refused(&["sim", "sweep", path, "--seeds", "1..2"], &[path, "no scenario"]);
    let file = dir.path().join("bad.toml");
    fs::write(&file, "name = \"bad\"\nnodes = 0\nduration = \"1s\"\n").expect("written");
    let file = file.to_str().expect("text");
    assert_refused(&["sim", "run", file], &[file, "nodes"]);
}
