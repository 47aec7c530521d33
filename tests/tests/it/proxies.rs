//! Proxies as they are installed, in front of an agent.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use headcount_tests::{Agent, eventually, skip};
use tempfile::TempDir;

/// A proxy that ends with the test.
pub(crate) struct Proxy {
    process: Child,
    _folder: TempDir,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // On a signal that it can catch, it ends its own processes.
        let _ = Command::new("kill").arg(self.process.id().to_string()).status();
        let _ = self.process.wait();
    }
}

/// Starts a proxy with this configuration, after the arguments that name it. `FOLDER` stands for a
/// folder of its own. `None`: it is not installed.
pub(crate) fn start(program: &str, arguments: &[&str], configuration: &str) -> Option<Proxy> {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("conf");
    let configuration = configuration.replace("FOLDER", &folder.path().display().to_string());
    fs::write(&file, configuration).expect("written");
    let mut command = Command::new(program);
    command.args(arguments).arg(file).stdin(Stdio::null()).stdout(Stdio::piped());
    let Ok(process) = command.spawn() else {
        skip(format!("{program} (apt install {program})"));
        return None;
    };
    Some(Proxy { process, _folder: folder })
}

#[test]
fn events_arrive_at_once_through_nginx() {
    let agent = Agent::join("a", &[]);
    let configuration = format!(
        "daemon off; user root; pid FOLDER/pid; error_log stderr; events {{}}
         http {{ access_log off; server {{ listen 127.0.0.1:27946; location / {{ proxy_pass http://{}; }} }} }}",
        agent.http
    );
    let Some(_nginx) = start("nginx", &["-c"], &configuration) else { return };
    let mut stream = None;
    eventually("nginx listens", || {
        stream = TcpStream::connect("127.0.0.1:27946").ok();
        stream.is_some()
    });
    let mut stream = stream.expect("connected");
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
    stream.write_all(b"GET /v1/events HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("sent");
    // Nothing else happens that would fill a buffer.
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    assert!(lines.any(|line| line == "event: snapshot"), "nginx keeps the answer back");
}

#[test]
fn haproxy_finds_an_agent_ready() {
    let agent = Agent::join("a", &[]);
    let configuration = format!(
        "global
           log stdout format raw local0
         defaults
           log global
           mode http
           timeout connect 5s
           timeout client 5s
           timeout server 5s
           option log-health-checks
         listen agents
           bind 127.0.0.1:27947
           option httpchk /readyz
           server a {} check\n",
        agent.http
    );
    let Some(mut haproxy) = start("haproxy", &["-db", "-f"], &configuration) else { return };
    let log = BufReader::new(haproxy.process.stdout.take().expect("piped"));
    let mut lines = log.lines().map_while(Result::ok);
    let check = lines.find(|line| line.contains("Health check for server agents/a"));
    assert!(check.as_ref().is_some_and(|line| line.contains("succeeded")), "{check:?}");
}
