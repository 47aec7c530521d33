//! A minimal HTTP client for an agent's API.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use crate::HANG_TIMEOUT;

/// Sends a request to the agent at `HOST:PORT` or `unix:PATH`. Returns the status and the body.
pub fn request(agent: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    let (status, _, body) = exchange(agent, "localhost", method, path, "Accept: */*\r\n", body);
    (status, body)
}

/// Gets a document in one of the content types `accept`.
pub fn get_as(accept: &str, agent: &str, path: &str) -> (u16, String) {
    let header = format!("Accept: {accept}\r\n");
    let (status, _, body) = exchange(agent, "localhost", "GET", path, &header, "");
    (status, body)
}

/// Sends a request with further header lines, each of which ends with CRLF. Returns the status, the
/// headers and the body.
pub fn exchange(
    agent: &str,
    host: &str,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> (u16, String, String) {
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let answer = match agent.strip_prefix("unix:") {
        Some(socket) => UnixStream::connect(socket).and_then(|stream| {
            stream.set_read_timeout(Some(HANG_TIMEOUT))?;
            send(stream, &request)
        }),
        None => TcpStream::connect(agent).and_then(|stream| {
            stream.set_read_timeout(Some(HANG_TIMEOUT))?;
            send(stream, &request)
        }),
    };
    let answer = answer.unwrap_or_else(|error| panic!("{method} {path} on {agent}: {error}"));
    let (head, body) = answer.split_once("\r\n\r\n").expect("an HTTP answer");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.expect("an HTTP status"), head.to_owned(), body.to_owned())
}

fn send(mut stream: impl Read + Write, request: &str) -> std::io::Result<String> {
    stream.write_all(request.as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
