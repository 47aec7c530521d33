//! TCP alone on real sockets, where all callers have one source address.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use headcount::transport::{Tcp, Transport};
use headcount::{Node, Status};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::node::harness::{loopback_builder, wait_for_status, wait_until, with_timeout};

/// Starts a proxy that connects to `to` from 127.0.0.6, as the sidecar of a service mesh does.
async fn sidecar(to: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let forward = move |mut caller: TcpStream| async move {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 6], 0).into())?;
        copy_bidirectional(&mut caller, &mut socket.connect(to).await?).await
    };
    tokio::spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            tokio::spawn(forward(caller));
        }
    });
    address
}

/// Transports with one port number, on different addresses.
async fn with_one_port<const N: usize>() -> [Tcp; N] {
    let mut all: Vec<Tcp> = Vec::new();
    for host in 1..=N as u8 {
        let port = all.first().map_or(0, |first| first.local().port());
        all.push(Tcp::bind(([127, 44, 3, host], port).into()).await.expect("a free port"));
    }
    all.try_into().expect("N transports")
}

/// The next datagram and its sender. Accepts connections meanwhile, as a node does.
async fn received(tcp: &mut Tcp) -> (Vec<u8>, SocketAddr) {
    with_timeout(async {
        tokio::select! {
            () = tcp.readable() => {}
            _ = tcp.accept() => panic!("a stream"),
        }
    })
    .await;
    let mut buffer = [0; 64];
    let (length, from) = tcp.receive(&mut buffer).expect("a datagram");
    (buffer[..length].to_vec(), from)
}

/// Sends the datagram "x" on a new connection, and claims to listen at `port`.
async fn call(to: SocketAddr, port: u16) -> TcpStream {
    let (mut stream, [high, low]) =
        (TcpStream::connect(to).await.expect("open"), port.to_be_bytes());
    stream.write_all(&[b'D', high, low, 0, 1, b'x']).await.expect("open");
    stream
}

#[tokio::test]
async fn each_caller_behind_one_proxy_gets_its_own_reply() {
    let [mut server, a, b] = with_one_port().await;
    let proxy = sidecar(server.local()).await;
    for (caller, text) in &mut [(a, b"a"), (b, b"b")] {
        caller.send(proxy, *text).unwrap();
        let (datagram, from) = received(&mut server).await;
        server.send(from, &datagram).unwrap();
        assert_eq!(received(caller).await, (text.to_vec(), proxy));
    }
}

#[tokio::test]
async fn a_caller_that_claims_the_port_of_a_member_does_not_get_its_datagrams() {
    let bind = async || Tcp::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    let (mut node, mut member) = (bind().await, bind().await);
    let mut caller = call(node.local(), member.local().port()).await;
    let (_, from) = received(&mut node).await;
    node.send(member.local(), b"member").unwrap();
    node.send(from, b"reply").unwrap();
    let mut reply = [0; 7];
    with_timeout(caller.read_exact(&mut reply)).await.unwrap();
    assert_eq!(&reply, b"\0\x05reply");
    assert_eq!(received(&mut member).await.0, b"member");
}

#[tokio::test]
async fn no_connection_opens_to_the_port_that_a_caller_claims() {
    let mut node = Tcp::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    let bystander = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    bystander.set_nonblocking(true).unwrap();
    drop(call(node.local(), bystander.local_addr().unwrap().port()).await);
    let (_, from) = received(&mut node).await;
    assert_eq!(node.connect(from).await.unwrap_err().kind(), io::ErrorKind::Unsupported);
    with_timeout(async {
        while node.send(from, b"reply").is_ok() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    assert_eq!(bystander.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn a_death_is_detected_behind_sidecars() {
    let mut nodes: Vec<Node> = Vec::new();
    for (number, transport) in with_one_port::<3>().await.into_iter().enumerate() {
        let builder = loopback_builder(&format!("n{number}")).will(false);
        let builder = builder.advertise(sidecar(transport.local()).await);
        let builder = builder.seeds(nodes.first().map(Node::address));
        nodes.push(builder.start_on(transport).await.unwrap());
    }
    wait_until(|| nodes.iter().all(|node| node.members().live_len() == 3)).await;
    nodes[2].shutdown().await;
    for node in &nodes[..2] {
        wait_for_status(node, "n2", Status::Failed).await;
        // `late` lasts as long as the machine is busy.
        wait_until(|| node.problems().iter().all(|it| ["failed", "late"].contains(&&*it.kind)))
            .await;
    }
}

#[tokio::test]
async fn a_tcp_only_node_is_not_told_to_open_udp() {
    let node = loopback_builder("a").tcp_only().start().await.unwrap();
    let _uses_udp = loopback_builder("b").seeds([node.address()]).start().await.unwrap();
    wait_until(|| {
        let problems = node.problems();
        assert!(problems.iter().all(|problem| !problem.text.contains("UDP")), "{problems:?}");
        problems.iter().any(|it| it.kind == "no_datagrams" && it.text.contains("--tcp-only"))
    })
    .await;
}
