//! Finds out with plain sockets what a network does to packets, before any agent runs on it.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use headcount_tests::eventually;
use headcount_tests::networks::{HOSTS, Site};

/// What has not arrived after this time is lost. It allows for a repeated ARP or neighbour
/// solicitation.
const PATIENCE: Duration = Duration::from_secs(3);

/// Describes the path from host 2 to the advertised address of host 1.
pub(super) fn describe(site: &Site) -> String {
    let mut findings = datagrams(site);
    findings.extend(streams(site));
    let host = site.host(2);
    let has_ipv4 = host.enter(|| UdpSocket::bind("0.0.0.0:0")?.connect("10.99.0.1:7946")).is_ok();
    findings.extend((!has_ipv4).then(|| "no IPv4".to_owned()));
    let absent = SocketAddr::from(([10, 99, 0, 99], 7946));
    if host.enter(|| TcpStream::connect_timeout(&absent, PATIENCE / 6)).is_ok() {
        findings.push("connections to absent hosts succeed".to_owned());
    }
    if (1..=HOSTS).all(|number| site.address(number).to_string() != site.network.seed) {
        findings.push("the seed is no member's address".to_owned());
    }
    findings.join("; ")
}

fn unspecified(like: SocketAddr, port: u16) -> String {
    if like.is_ipv4() { format!("0.0.0.0:{port}") } else { format!("[::]:{port}") }
}

fn datagrams(site: &Site) -> Vec<String> {
    let to = site.address(1);
    let bind = |number, port| {
        let socket = site.host(number).enter(|| UdpSocket::bind(unspecified(to, port)));
        let socket = socket.expect("a free port");
        socket.set_read_timeout(Some(PATIENCE)).expect("a valid timeout");
        socket
    };
    let (receiver, sender, other) = (bind(1, 7946), bind(2, 7946), bind(2, 0));
    let source = |sender: &UdpSocket, bytes: usize| {
        sender.connect(to).and_then(|()| sender.send(&vec![0; bytes])).expect("a route");
        receiver.recv_from(&mut [0; 2_000]).ok().map(|(_, from)| from)
    };
    let Some(from) = source(&sender, 100) else { return vec!["no UDP".to_owned()] };
    let mut findings = vec![format!("UDP from {from}")];
    if source(&sender, 1_400).is_none() {
        findings.push("large datagrams are lost".to_owned());
    }
    if source(&other, 100).is_none() {
        let error = other.take_error().expect("a socket").map(|error| error.kind());
        let fate = if error == Some(ErrorKind::ConnectionRefused) { "refused" } else { "lost" };
        findings.push(format!("UDP from other ports is {fate}"));
    }
    findings
}

/// Connects to the seed, which leads to host 1 on every network.
fn streams(site: &Site) -> Vec<String> {
    let to: SocketAddr = site.network.seed.parse().expect("an address");
    let listener = site.host(1).enter(|| TcpListener::bind(unspecified(to, 7946)));
    let listener = listener.expect("a free port");
    listener.set_nonblocking(true).expect("a socket");
    let caller = site.host(2).enter(|| TcpStream::connect_timeout(&to, PATIENCE));
    let mut caller = caller.expect("every network carries connections");
    caller.write_all(&[0; 3_000]).expect("room in the buffer");
    let mut accepted = None;
    eventually("the connection arrives", || {
        accepted = listener.accept().ok();
        accepted.is_some()
    });
    let (mut stream, from) = accepted.expect("it has arrived");
    stream.set_read_timeout(Some(PATIENCE)).expect("a valid timeout");
    let stalls = stream.read_exact(&mut [0; 3_000]).is_err();
    let mut findings = vec![format!("TCP from {}", from.ip())];
    findings.extend(stalls.then(|| "long streams stall".to_owned()));
    findings
}
