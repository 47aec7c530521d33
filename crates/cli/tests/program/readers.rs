//! Many clients that list a small map.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use headcount_tests::{Agent, HANG_TIMEOUT};

/// Fits into the smallest usual backlog of a listener.
const READERS: usize = 100;

fn send(agent: &Agent, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&agent.http).expect("it listens");
    stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
    let text = format!("{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(text.as_bytes()).expect("it reads");
    stream
}

fn answer(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("an answer");
    text
}

#[test]
fn other_work_waits_for_only_a_few_of_many_small_lists() {
    let a = Agent::start_with_variables(&[("TOKIO_WORKER_THREADS", "1")], "a", &[]);
    for key in ["first", "second"] {
        // The stopped agent finds all requests at once, with the write last.
        a.signal("STOP");
        let readers: Vec<TcpStream> = (0..READERS).map(|_| send(&a, "GET /v1/maps/m")).collect();
        let writer = send(&a, &format!("PUT /v1/maps/m/{key}"));
        a.signal("CONT");

        assert!(answer(writer).starts_with("HTTP/1.1 204"));
        let lists: Vec<String> = readers.into_iter().map(answer).collect();
        assert!(lists.iter().all(|list| list.starts_with("HTTP/1.1 200")));
        let before_the_write = lists.iter().filter(|list| !list.contains(key)).count();
        assert!(before_the_write <= 10, "the write waited for {before_the_write} lists");
    }
}

#[test]
fn a_list_is_answered_although_its_client_has_closed_its_sending_side() {
    let a = Agent::start("a", &[]);
    for path in ["/v1/maps/m", "/v1/maps", "/v1/state"] {
        a.signal("STOP");
        let reader = send(&a, &format!("GET {path}"));
        reader.shutdown(Shutdown::Write).expect("connected");
        a.signal("CONT");
        assert!(answer(reader).ends_with("[]"), "{path}");
    }
}

#[test]
fn a_list_of_many_pieces_is_complete_although_its_client_has_closed_its_sending_side() {
    let a = Agent::start("a", &[]);
    for number in 0..20 {
        assert_eq!(a.send("PUT", &format!("/v1/maps/m/{number}"), &"x".repeat(20_000)).0, 204);
    }
    for _ in 0..10 {
        let reader = send(&a, "GET /v1/maps/m");
        reader.shutdown(Shutdown::Write).expect("connected");
        let text = answer(reader);
        assert!(text.ends_with("]\r\n0\r\n\r\n"), "only {} bytes", text.len());
    }
}
