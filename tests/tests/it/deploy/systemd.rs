use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::Duration;

use headcount_tests::{Agent, cluster_name, eventually, program, request};

use crate::deploy::{check, deploy};

const INSTALLED: &str = "/usr/local/bin/headcount";

#[cfg(feature = "system-tests")]
#[test]
fn systemd_accepts_the_unit() {
    verify("headcount.service");
}

#[cfg(feature = "system-tests")]
#[test]
fn systemd_accepts_the_unit_of_the_watcher() {
    verify("headcount-watch@.service");
}

fn verify(name: &str) {
    let unit = fs::read_to_string(deploy("systemd").join(name)).expect("the unit");
    assert!(unit.contains(INSTALLED));
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join(name);
    // systemd-analyze wants the program to exist.
    let program = program().display().to_string();
    fs::write(&path, unit.replace(INSTALLED, &program)).expect("a file");
    let path = path.display().to_string();
    if let Some(text) = check("systemd-analyze", &["verify", "--man=no", &path], "") {
        assert_eq!(text, "");
    }
}

#[test]
fn an_agent_starts_with_the_file_of_the_unit() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = fs::read_to_string(deploy("systemd/agent.toml")).expect("the agent's options");
    let state = folder.path().display().to_string();
    let mut file = file.replace("/var/lib/headcount", &state).replace("[::]:7948", "127.0.0.1:0");
    // The settings in comments are valid, too.
    for (comment, setting) in [
        ("# advertise = \"10.0.0.5\"", "advertise = \"127.0.0.1\""),
        ("# zone", "zone"),
        ("# tag", "tag"),
    ] {
        assert!(file.contains(comment));
        file = file.replace(comment, setting);
    }
    let path = folder.path().join("agent.toml");
    fs::write(&path, file).expect("a file");
    let path = path.display().to_string();
    let agent = Agent::start_with("a", &[], &["--config", &path]);
    assert_eq!(request(&agent.api(), "GET", "/readyz", "").0, 200);
    let view = agent.get("/v1/view");
    assert_eq!(view["members"][0]["tags"]["role"], "api", "{view}");
    assert!(folder.path().join("history").exists());
}

#[test]
fn an_agent_notifies_systemd_before_it_has_joined() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("notify");
    let systemd = UnixDatagram::bind(&path).expect("a socket");
    assert_notifies(&systemd, &path.display().to_string());
}

#[cfg(target_os = "linux")]
#[test]
fn an_agent_notifies_an_abstract_socket() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::SocketAddr;

    let name = format!("headcount-test-{}", std::process::id());
    let address = SocketAddr::from_abstract_name(&name).expect("a short name");
    assert_notifies(&UnixDatagram::bind_addr(&address).expect("a socket"), &format!("@{name}"));
}

fn assert_notifies(systemd: &UnixDatagram, address: &str) {
    systemd.set_read_timeout(Some(Duration::from_secs(60))).expect("a socket");
    let receive = || {
        let mut message = [0; 256];
        let length = systemd.recv(&mut message).expect("a notification");
        String::from_utf8_lossy(&message[..length]).into_owned()
    };
    let mut command = Command::new(program());
    command.args(["agent", "--name", "a", "--cluster", &cluster_name(), "--period", "200ms"]);
    command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--seed", "127.0.0.1:9"]);
    command.env("NOTIFY_SOCKET", address).env("WATCHDOG_USEC", "400000");
    let agent = Agent::spawn("a", command);

    let first = receive();
    assert!(first.starts_with("STATUS=1 member; not joined") && first.contains("\nREADY=1\n"));
    assert_eq!(request(&agent.api(), "GET", "/readyz", "").0, 503);
    let _peer = Agent::join("b", &[&agent.gossip]);
    eventually("it counts its peer, and feeds the watchdog", || {
        let message = receive();
        message.starts_with("STATUS=2 members") && message.ends_with("\nWATCHDOG=1\n")
    });
}
