//! Nodes of both address families. Not every host has IPv6.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use headcount::Node;
use headcount::transport::{Transport, Udp};
use headcount_tests::{eventually, skip};

fn at(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

#[tokio::test]
async fn a_socket_for_all_addresses_reaches_peers_of_both_families() {
    let mut six = Udp::bind(at("0.0.0.0:0")).await.expect("free ports");
    if six.local().is_ipv4() {
        return skip("IPv6 on the loopback interface");
    }
    let mut four = Udp::bind(at("127.0.0.1:0")).await.expect("free ports");
    six.send(four.local(), b"hello").expect("sent");
    let from = from_of_next(&mut four).await;
    assert_eq!(from, SocketAddr::from((Ipv4Addr::LOCALHOST, six.local().port())));
    four.send(from, b"hello").expect("sent");
    assert_eq!(from_of_next(&mut six).await, four.local());
    let mut other = Udp::bind(at("[::1]:0")).await.expect("free ports");
    six.send(other.local(), b"hello").expect("sent");
    assert_eq!(from_of_next(&mut other).await.port(), six.local().port());
}

async fn from_of_next(udp: &mut Udp) -> SocketAddr {
    loop {
        udp.readable().await;
        if let Ok((_, from)) = udp.receive(&mut [0; 16]) {
            return from;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ipv4_node_and_an_ipv6_node_report_lost_datagrams_and_stay_alive() {
    let builder = |name| Node::builder("families").name(name).period(Duration::from_millis(100));
    let four = builder("four").bind("127.0.0.1:0").start().await.expect("it starts");
    let Ok(six) = builder("six").bind("[::1]:0").seeds([four.address()]).start().await else {
        return skip("IPv6 on the loopback interface");
    };
    let tells =
        |node: &Node, of: &str| node.member(of).is_some_and(|member| member.has_lost_datagrams());
    eventually("both report lost datagrams", || tells(&four, "six") && tells(&six, "four"));
    assert_eq!(four.members().live_len(), 2, "streams keep both alive");
}
