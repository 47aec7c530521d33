//! Orders whose first answer is lost, against a scripted agent.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread;

use crate::support::{Finished, headcount};

const LOST: (u16, &str) = (503, r#"{"error": {"code": "unavailable", "message": "no majority"}}"#);
const REFUSED: (u16, &str) = (409, r#"{"error": {"code": "refused", "message": "no loss"}}"#);
const LEADS: (u16, &str) = (200, r#"{"leader": "pg1"}"#);
const VACANT: (u16, &str) = (200, "{}");

/// Runs `lead --accept-loss` against an agent that gives these answers in turn.
fn accept_loss(answers: &'static [(u16, &str)]) -> Finished {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    thread::spawn(move || {
        for (stream, (status, body)) in listener.incoming().flatten().zip(answers.iter().cycle()) {
            let mut request = BufReader::new(&stream);
            let lines = request.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let length =
                head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            request.read_exact(&mut vec![0; length.expect("a body")]).expect("the body");
            let length = body.len();
            write!(&stream, "HTTP/1.1 {status} X\r\nContent-Length: {length}\r\n\r\n{body}")
                .expect("the command reads");
        }
    });
    headcount(&["lead", "--group", "db", "--accept-loss", "--agent", &address])
}

#[test]
fn accept_loss_succeeds_if_it_took_effect_and_only_its_answer_was_lost() {
    let finished = accept_loss(&[LOST, REFUSED, LEADS, LEADS]);
    assert_eq!(
        (finished.code, finished.stdout.trim()),
        (Some(0), "pg1 leads db"),
        "{}",
        finished.stderr
    );
}

#[test]
fn accept_loss_fails_if_it_had_no_effect() {
    for answers in [&[REFUSED, LEADS][..], &[LOST, REFUSED, VACANT]] {
        let finished = accept_loss(answers);
        assert_eq!(finished.code, Some(2), "{}", finished.stderr);
        assert!(finished.stderr.contains("no loss"), "{}", finished.stderr);
    }
}
