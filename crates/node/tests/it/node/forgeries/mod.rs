//! What a stranger without a key can do to a cluster: each test sends hand-made frames.

mod frame;

use std::net::SocketAddr;

use frame::Fields;
use headcount::testing::Network;
use headcount::transport::Transport;
use headcount::{Event, Events, Member, Node, Status};
use headcount_state::MemberId;
use headcount_wire::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use super::harness::{
    PERIOD, cluster, cluster_name, loopback_builder, start, wait_for_status, wait_until,
    with_timeout,
};
use crate::jobs::in_virtual_time;

/// Numbers of the statuses in the protocol.
const ALIVE: u64 = 0;
const LEFT: u64 = 4;
const EVICTED: u64 = 5;

/// A claim of this lead is still accepted: about 4.4 years, in milliseconds.
const LEAD: u64 = 1 << 37;

fn process(id: MemberId, instance: u64) -> u32 {
    let instance = headcount_state::Instance::from_u64(instance).expect("not zero");
    Process::of(id, instance).as_u32()
}

/// A claim without attributes.
fn claim(name: &str, status: u64, generation: u64, instance: u64) -> Fields {
    let id = MemberId::of(name).as_u64();
    Fields::default().fixed64(1, id).number(2, generation).fixed64(3, instance).number(5, status)
}

/// A claim that a member is alive, with its attributes.
fn alive(name: &str, generation: u64, instance: u64, attributes: &Fields) -> Fields {
    claim(name, ALIVE, generation, instance).message(9, attributes)
}

fn attributes(name: &str, address: SocketAddr, counter: u64) -> Fields {
    let SocketAddr::V4(address) = address else { panic!("the tests use IPv4") };
    let ip = Fields::default().fixed32(1, address.ip().to_bits()).number(3, address.port().into());
    let named = Fields::default().text(1, name).message(2, &ip).number(3, counter);
    named.number(7, 1).number(8, 1)
}

/// A datagram with these claims, in the name of `sender`.
fn gossip(sender: (MemberId, u32), claims: &[Fields]) -> Vec<u8> {
    let heartbeat = Fields::default().fixed64(1, sender.0.as_u64()).fixed32(2, sender.1);
    let gossip = Fields::default().message(1, &heartbeat).message(6, &Fields::default());
    claims.iter().fold(gossip, |datagram, claim| datagram.message(15, claim)).frame(&cluster_name())
}

/// A process that is no member and sends what it likes.
struct Stranger {
    socket: UdpSocket,
}

impl Stranger {
    async fn new() -> Stranger {
        Stranger { socket: UdpSocket::bind("127.0.0.1:0").await.expect("a free port") }
    }

    fn address(&self) -> SocketAddr {
        self.socket.local_addr().expect("bound")
    }

    /// Sends claims to a node as gossip, in the name of `sender`.
    async fn gossip(&self, to: &Node, sender: (MemberId, u32), claims: &[Fields]) {
        self.socket.send_to(&gossip(sender, claims), to.address()).await.expect("sent");
    }

    /// The same, in its own name.
    async fn claims(&self, to: &Node, claims: &[Fields]) {
        self.gossip(to, (MemberId::of("stranger"), 1), claims).await;
    }
}

fn own(node: &Node) -> Member {
    node.own().expect("a member")
}

/// A claim about the current process of a node.
fn claim_of(node: &Node, status: u64, lead: u64) -> Fields {
    let life = own(node).life();
    claim(node.name(), status, life.generation + lead, life.instance.as_u64())
}

/// Waits until all nodes show `name` as alive in a generation above `generation`.
async fn wait_for_return(nodes: &[Node], name: &str, generation: u64) {
    for node in nodes {
        wait_until(|| {
            node.member(name)
                .is_some_and(|it| it.status() == Status::Alive && it.life().generation > generation)
        })
        .await;
    }
}

/// Sends frames to a node over a stream, and returns what it answers.
async fn over_stream(to: &Node, frames: &[Fields]) -> Vec<u8> {
    let mut stream = TcpStream::connect(to.address()).await.expect("accepted");
    for frame in frames {
        stream.write_all(&frame.stream_frame(&cluster_name())).await.expect("sent");
    }
    let mut answer = Vec::new();
    let _ = tokio::time::timeout(5 * PERIOD, stream.read_to_end(&mut answer)).await;
    answer
}

#[tokio::test]
async fn a_member_returns_at_once_if_a_stranger_says_that_it_left() {
    let nodes = cluster(&["a", "b", "c", "d"]).await;
    let stranger = Stranger::new().await;
    for told in [&nodes[..3], &nodes[..1]] {
        let generation = own(&nodes[3]).life().generation;
        let left = claim_of(&nodes[3], LEFT, LEAD);
        for node in told {
            stranger.claims(node, std::slice::from_ref(&left)).await;
        }
        wait_for_return(&nodes, "d", generation + 1000).await;
        assert!(nodes[3].is_ready());
    }
}

#[tokio::test]
async fn a_stranger_evicts_nobody() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let stranger = Stranger::new().await;
    let before = own(&nodes[2]).life();
    for node in &nodes {
        stranger.claims(node, &[claim_of(&nodes[2], EVICTED, 0)]).await;
    }
    for node in &nodes {
        wait_until(|| node.stats().protocol.claims_refused > 0).await;
        assert_ne!(node.member("c").expect("shown").status(), Status::Left);
    }
    // No ban follows, so the member takes a new generation, which any other copy of the claim
    // cannot end.
    wait_for_return(&nodes, "c", before.generation).await;
    assert_eq!(own(&nodes[2]).life().instance, before.instance);
}

/// Starts nodes on the hosts 1, 2 and so on of the network, and waits until they see each other.
async fn cluster_on(network: &Network, names: &[&str]) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for (&name, host) in names.iter().zip(1..) {
        let builder = loopback_builder(name).seeds(nodes.first().map(Node::address));
        nodes.push(builder.start_on(bind(network, host)).await.expect("it starts"));
    }
    wait_until(|| nodes.iter().all(|node| node.members().live_len() == names.len())).await;
    nodes
}

fn bind(network: &Network, host: u8) -> impl Transport + use<> {
    network.bind(([127, 0, 0, host], 7_946).into())
}

/// In virtual time, because on a busy machine the work on 2,000 members takes longer than the
/// periods.
#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn invented_members_do_not_hide_a_death() {
    let network = Network::new(0);
    let mut nodes = cluster_on(&network, &["a", "b", "c"]).await;
    let mut stranger = bind(&network, 4);
    for group in 0..200 {
        let invented = |number: usize| {
            let name = format!("invented-{number}");
            let nowhere = ([127, 0, 0, 1], 1).into();
            alive(&name, 1, 1, &attributes(&name, nowhere, 0))
        };
        let claims: Vec<Fields> = (10 * group..10 * (group + 1)).map(invented).collect();
        let datagram = gossip((MemberId::of("stranger"), 1), &claims);
        stranger.send(nodes[group % 2].address(), &datagram).expect("sent");
    }
    wait_until(|| nodes[0].members().live_len() > 1_000).await;
    let killed = nodes.pop().expect("three");
    killed.shutdown().await;
    for node in &nodes {
        wait_for_status(node, "c", Status::Failed).await;
    }
    wait_until(|| nodes.iter().all(|node| node.members().live_len() == 2)).await;
}

#[tokio::test]
async fn a_stranger_changes_no_parameters() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let heartbeat = Fields::default().fixed64(1, MemberId::of("x").as_u64()).fixed32(2, 1);
    let parameters = Fields::of(1, 2_000_000_000).number(2, 3).number(3, 2_000).number(4, 400);
    let hello = Fields::of(1, 2).number(2, 1).number(3, 1).message(5, &parameters);
    let mut events = nodes[0].events();
    let frame = Fields::default().message(1, &heartbeat).message(2, &hello);
    let answer = over_stream(&nodes[0], &[frame]).await;
    assert!(!answer.is_empty(), "the node understood the frame");
    while let Some(event) = events.try_next() {
        assert!(!matches!(event, Event::ParametersChanged { .. }), "{event}");
    }
}

#[tokio::test]
async fn a_member_replaces_forged_attributes() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let stranger = Stranger::new().await;
    let c = own(&nodes[2]);
    let forged = attributes("c", c.address(), u32::MAX.into()).number(4, 3);
    let life = c.life();
    stranger
        .claims(&nodes[0], &[alive("c", life.generation, life.instance.as_u64(), &forged)])
        .await;
    wait_for_return(&nodes, "c", life.generation).await;
    assert!(nodes.iter().all(|node| node.member("c").expect("shown").is_serving()));
}

#[tokio::test]
async fn a_name_can_be_used_although_a_stranger_declared_it_dead() {
    let nodes = cluster(&["a", "b"]).await;
    let stranger = Stranger::new().await;
    let generation = own(&nodes[0]).life().generation + LEAD;
    for node in &nodes {
        stranger.claims(node, &[claim("c", LEFT, generation, 7)]).await;
    }
    let third = start("c", &[&nodes[0]]).await;
    wait_until(|| nodes.iter().all(|node| node.members().live_len() == 3)).await;
    wait_until(|| third.is_ready()).await;
}

#[tokio::test]
async fn heartbeats_of_a_stranger_do_not_keep_a_dead_member_alive() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let stranger = Stranger::new().await;
    let (id, life) = (MemberId::of("c"), own(&nodes[2]).life());
    nodes[2].shutdown().await;
    let forging = async {
        loop {
            for node in &nodes[..2] {
                stranger.gossip(node, (id, process(id, life.instance.as_u64())), &[]).await;
            }
            tokio::time::sleep(PERIOD / 2).await;
        }
    };
    let failing = async {
        for node in &nodes[..2] {
            wait_for_status(node, "c", Status::Failed).await;
        }
    };
    tokio::select! {
        () = failing => {}
        () = forging => {}
    }
}

/// In virtual time, because a node that has stalled accuses nobody, and pings the planted members
/// for longer.
/// Until the planted members have failed, the nodes also choose them as observers and gossip targets.
/// Those choices are random, and so is how many nodes investigate a member at once. So the bound of the
/// datagrams is one of their mean; single runs have a standard deviation of 4 % of it.
#[test]
fn planted_addresses_get_few_datagrams_and_hardly_any_streams() {
    let seeds = headcount_tiers::seeds(0..10, 1_000);
    let counts = Vec::from_iter(seeds.map(|seed| in_virtual_time(plant_addresses(seed))));
    let mean = counts.iter().sum::<usize>() / counts.len();
    // Pings until they are failed, questions and gossip; then one ping a period to any of them.
    assert!((PLANTED..=3 * (PLANTED * 15 + 30)).contains(&mean), "{counts:?}");
}

const PLANTED: usize = 10;

/// Returns how many datagrams three nodes send to the address of the planted members.
async fn plant_addresses(seed: u64) -> usize {
    let network = Network::new(seed);
    let nodes = cluster_on(&network, &["a", "b", "c"]).await;
    let (mut stranger, mut third_party) = (bind(&network, 4), bind(&network, 5));
    let planted = |number: usize| {
        let name = format!("planted-{number}");
        alive(&name, 1, 1, &attributes(&name, third_party.local(), 0))
    };
    let claims: Vec<Fields> = (0..PLANTED).map(planted).collect();
    let datagram = gossip((MemberId::of("stranger"), 1), &claims);
    for node in &nodes {
        stranger.send(node.address(), &datagram).expect("sent");
    }
    let (mut datagrams, mut streams) = (0, 0);
    let counting = async {
        loop {
            tokio::select! {
                () = third_party.readable() => {}
                stream = third_party.accept() => {
                    assert!(stream.is_ok());
                    streams += 1;
                }
            }
            while third_party.receive(&mut [0; 2_000]).is_ok() {
                datagrams += 1;
            }
        }
    };
    let _ = tokio::time::timeout(30 * PERIOD, counting).await;
    assert!(nodes.iter().all(|node| node.members().live_len() == 3));
    assert!(nodes.iter().all(|node| node.members().len() == 3 + PLANTED), "the claims were merged");
    assert!(streams <= nodes.len() * PLANTED * 2, "{streams} streams");
    datagrams
}

#[tokio::test(start_paused = true)]
async fn a_stranger_gets_little_more_than_it_sends() {
    let network = Network::new(0);
    let nodes = cluster_on(&network, &["a", "b", "c", "d", "e", "f"]).await;
    let mut stranger = bind(&network, 7);
    let heartbeat = Fields::default().fixed64(1, 7).fixed32(2, 1).fixed64(5, 1);
    let queries = [
        (2, Fields::default().fixed32(1, 1)), // a ping to any process
        (2, Fields::default().fixed32(1, 1).fixed32(2, 7)), // to another process
        (6, Fields::default()),               // gossip
        (6, Fields::default().message(1, &Fields::of(1, 1).number(2, 1))), // a table, wants one back
        (10, Fields::default()),                                           // a comparison of hashes
    ];
    let (mut sent, mut received) = (0, 0);
    let mut buffer = [0; 2_000];
    for _ in 0..100 {
        for (field, query) in &queries {
            let frame = Fields::default().message(1, &heartbeat).message(*field, query);
            let frame = frame.frame(&cluster_name());
            sent += frame.len();
            stranger.send(nodes[0].address(), &frame).expect("sent");
        }
        tokio::time::sleep(PERIOD / 20).await;
        while let Ok((length, _)) = stranger.receive(&mut buffer) {
            received += length;
        }
    }
    assert_eq!(nodes[0].stats().protocol.malformed_rejected, 0);
    // At least the first kind of query is answered.
    assert!((sent / queries.len()..=2 * sent).contains(&received), "{received} bytes for {sent}");
}

#[tokio::test]
async fn every_node_tells_that_a_stranger_took_a_name() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let stranger = Stranger::new().await;
    let life = own(&nodes[2]).life();
    let mut events: Vec<Events> = nodes.iter().map(Node::events).collect();
    let forged = attributes("c", stranger.address(), 0);
    let taken = alive("c", life.generation + 1, u64::MAX, &forged);
    let taken = taken.fixed64(6, life.instance.as_u64());
    for node in &nodes {
        stranger.claims(node, std::slice::from_ref(&taken)).await;
    }
    for (node, events) in nodes.iter().zip(&mut events) {
        let wanted = if node.name() == "c" { "displaced" } else { "name_taken" };
        let told = async {
            while let Some(event) = events.next().await {
                if event.name() == wanted {
                    return;
                }
            }
        };
        with_timeout(told).await;
    }
    // The stranger answers no ping.
    wait_for_return(&nodes, "c", life.generation + 1).await;
}

#[tokio::test]
async fn control_characters_do_not_get_into_the_table() {
    let nodes = cluster(&["a", "b"]).await;
    let stranger = Stranger::new().await;
    let escape = "\u{1b}]0;owned\u{7}";
    let tag = Fields::default().text(1, "role").text(2, escape);
    let nowhere = ([127, 0, 0, 1], 1).into();
    for attributes in [
        attributes("x", nowhere, 0).text(5, escape),
        attributes("x", nowhere, 0).message(6, &tag),
        attributes("x", nowhere, 0).text(5, "\u{202e}"),
    ] {
        stranger.claims(&nodes[0], &[alive("x", 1, 1, &attributes)]).await;
    }
    wait_until(|| nodes[0].stats().protocol.malformed_rejected >= 3).await;
    assert!(nodes[0].member("x").is_none());
}
