//! Lists and snapshots of the store that are sent in pieces.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use headcount_tests::{Agent, HANG_TIMEOUT, exchange, headcount};

const VALUE_BYTES: usize = 60_000;

/// Writes keys below `path`. Returns their list, in which each key begins with `fields`.
fn fill(agent: &Agent, path: &str, fields: &str, count: usize) -> String {
    let value = "x".repeat(VALUE_BYTES);
    let write = |index: usize| {
        assert_eq!(agent.send("PUT", &format!("{path}/k{index:03}"), &value).0, 204);
        format!(r#"{{{fields}"key":"k{index:03}","value":"{value}"}}"#)
    };
    format!("[{}]", (0..count).map(write).collect::<Vec<_>>().join(","))
}

fn read_head(reader: &mut BufReader<TcpStream>) -> Vec<String> {
    reader.lines().map(|line| line.expect("text")).take_while(|line| !line.is_empty()).collect()
}

/// Requests a chunked answer, and reads its head.
fn open(agent: &Agent, path: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(&agent.http).expect("it listens");
    stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("it reads");

    let mut reader = BufReader::new(stream);
    let head = read_head(&mut reader);
    assert!(head.iter().any(|line| line == "transfer-encoding: chunked"), "{head:?}");
    reader
}

/// Reads to the end of the answer or of an event. Every chunk must be small.
fn read_pieces(reader: &mut BufReader<TcpStream>) -> String {
    let mut text = String::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).expect("text");
        let bytes = usize::from_str_radix(line.trim(), 16).expect("a chunk's length");
        assert!(bytes < 3 * VALUE_BYTES, "a chunk of {bytes} bytes");

        let mut chunk = vec![0; bytes + 2];
        reader.read_exact(&mut chunk).expect("a chunk");
        text += std::str::from_utf8(&chunk[..bytes]).expect("ASCII");
        if bytes == 0 || text.ends_with("\n\n") {
            return text;
        }
    }
}

#[test]
fn a_long_list_comes_in_pieces_from_one_snapshot() {
    let a = Agent::start("a", &[]);
    // The map is larger than the sockets' buffers.
    for (path, fields, count) in [("/v1/state", r#""member":"a","#, 9), ("/v1/maps/m", "", 200)] {
        let list = fill(&a, path, fields, count);
        let mut reader = open(&a, path);
        assert_eq!(a.send("PUT", &format!("{path}/k{:03}", count - 1), "later").0, 204);
        assert!(read_pieces(&mut reader) == list, "{path}");

        for prefix in ["k000", "absent"] {
            let path = format!("{path}?prefix={prefix}");
            let (_, head, body) = exchange(&a.http, &a.http, "GET", &path, "", "");
            assert!(head.contains(&format!("content-length: {}", body.len())), "{head}");
        }
    }
}

#[test]
fn a_long_snapshot_is_one_event_in_pieces() {
    let a = Agent::start("a", &[]);
    let list = fill(&a, "/v1/maps/m", "", 9);
    let mut reader = open(&a, "/v1/map-changes?map=m");

    let event = read_pieces(&mut reader);
    let (id, data) = event.split_once('\n').expect("two lines");
    assert!(id.starts_with("id: "), "{id}");
    assert!(data == format!("data: {{\"event\":\"snapshot\",\"keys\":{list}}}\n\n"));
    assert_eq!(read_pieces(&mut reader), ":\n\n", "an idle stream sends comments");
}

#[test]
fn a_list_beyond_the_limit_says_to_narrow_the_request() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    std::thread::spawn(move || {
        let mut client = BufReader::new(listener.accept()?.0);
        read_head(&mut client);
        client.get_mut().write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        std::io::copy(&mut std::io::repeat(b' ').take(257 << 20), client.get_mut())
    });

    let ended = headcount(&["state", "list", "--agent", &address]);
    assert_eq!(ended.code, Some(3));
    assert!(ended.stderr.contains("narrow the request"), "{}", ended.stderr);
}
