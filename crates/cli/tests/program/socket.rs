use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;

use headcount_tests::{Agent, HANG_TIMEOUT, assert_refused, eventually, headcount};
use tempfile::TempDir;

const NO_HTTP: [&str; 3] = ["--http", "off", "--socket"];

/// A directory, and the path of a socket in a further directory that does not exist yet.
fn free_path() -> (TempDir, String) {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("new/agent.sock").to_str().expect("text").to_owned();
    (dir, path)
}

fn start(name: &str, path: &str) -> Agent {
    Agent::start(name, &[&NO_HTTP[..], &[path]].concat())
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}

/// The name of the agent that answers at `path`.
fn node(path: &str) -> String {
    let ended = headcount(&["members", "--json", "--agent", &format!("unix:{path}")]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    ended.json()["node"].as_str().expect("a name").to_owned()
}

/// Sends a request with these header lines. Returns the answer.
fn request(path: &str, request: &str, headers: &str) -> String {
    let mut stream = UnixStream::connect(path).expect("it listens");
    stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
    write!(stream, "{request} HTTP/1.1\r\nConnection: close\r\n{headers}\r\n").expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("text");
    answer
}

#[test]
fn a_socket_serves_everything_to_its_user_alone() {
    let (_dir, path) = free_path();
    let mut agent = start("a", &path);
    assert_eq!((agent.http.as_str(), agent.socket.as_ref()), ("off", Some(&path)));
    assert_eq!(mode(Path::new(&path)), 0o600);
    assert_eq!(mode(Path::new(&path).parent().expect("a directory")) & 0o722, 0o700);

    assert_eq!(node(&path), "a");
    let any_host = "Host: proxy.example\r\n";
    for what in ["GET /healthz", "GET /readyz", "GET /metrics", "GET /v1/health", "GET /v1/report"]
    {
        eventually(what, || request(&path, what, any_host).starts_with("HTTP/1.1 200 "));
    }
    let session = request(&path, "PUT /v1/sessions/job?ttl=1m", any_host);
    assert!(session.starts_with("HTTP/1.1 201 "), "{session}");

    let left = headcount(&["leave", "--yes", "--agent", &format!("unix:{path}")]);
    assert_eq!(left.code, Some(0), "{}", left.stderr);
    assert_eq!(agent.process.wait(), Some(0));
    assert!(!Path::new(&path).exists(), "the agent removes its socket");
}

#[test]
fn the_socket_of_a_killed_agent_is_replaced_and_that_of_a_living_one_is_not() {
    let (_dir, path) = free_path();
    start("killed", &path).kill();
    assert!(Path::new(&path).exists(), "a killed agent cannot remove its socket");
    let _living = start("living", &path);
    assert_eq!(node(&path), "living");
    let second = ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--socket", &path];
    assert_refused(&second, &[&path, "in use", "another path with --socket"]);
    assert_eq!(node(&path), "living");
}

#[test]
fn socket_off_disables_the_socket_and_creates_no_file() {
    let args = ["agent", "--bind", "127.0.0.1:0", "--http", "off", "--socket", "off"];
    headcount_tests::assert_refused(&args, &["socket: off", "--http off"]);
    let _agent = Agent::start("a", &["--socket", "off"]);
    assert!(!std::path::Path::new("off").exists());
}

#[test]
fn event_streams_tell_proxies_not_to_buffer() {
    let (_dir, path) = free_path();
    let _agent = start("a", &path);
    for route in ["/v1/events", "/v1/state-changes", "/v1/topics/t"] {
        let mut stream = UnixStream::connect(&path).expect("it listens");
        stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
        write!(stream, "GET {route} HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("it reads");
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        assert!(head.iter().any(|line| line == "x-accel-buffering: no"), "{route}: {head:?}");
    }
}
