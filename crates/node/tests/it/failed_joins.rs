//! Each way in which a join can fail has a problem that names the cause and the remedy.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use headcount::discovery::Discovery;
use headcount::testing::{Cluster, Network};
use headcount::transport::Transport;
use headcount::{Builder, Node, Problem, keys};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;

/// The addresses that a [`Cluster`] gives to its first two nodes.
const SEED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1)), 7_946);
const OWN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2)), 7_946);

const YEAR_MS: i64 = 365 * 86_400_000;

#[derive(Clone, Copy, Debug)]
enum Fault {
    NothingListens,
    Firewall,
    /// Another server reads the request, sends these bytes, and keeps the connection open.
    Answers(&'static [u8]),
    Closes,
    OtherCluster,
    OtherKey,
    /// One of the two nodes has a key, and the other has none.
    OtherMode,
    SeedLeaves,
    WrongClock,
    NameInUse,
    Evicted,
    OwnAddress,
    Name(&'static str),
    /// A source lists nothing, or fails with this error.
    Source(Option<&'static str>),
    TooFewMembers,
}

const BOTH: &[bool] = &[false, true];
const PLAIN: &[bool] = &[false];
const ENCRYPTED: &[bool] = &[true];

/// The fault, whether the node is encrypted, and the kind, a part of the message and a part of the
/// remedy.
#[rustfmt::skip]
const CASES: &[(Fault, &[bool], &str, &str, &str)] = &[
    (Fault::NothingListens, BOTH, "seed_refused", "nothing listens there", "start the seed"),
    (Fault::Firewall, BOTH, "seed_silent", "the connection did not open", "firewall"),
    (Fault::Answers(b""), BOTH, "seed_silent", "the peer sent nothing", "gossip port"),
    (Fault::Closes, BOTH, "seed_silent", "closed the connection", "gossip port"),
    (Fault::Answers(b"HTTP/1.1 400 Bad Request\r\n\r\n"), BOTH, "seed_foreign", "another protocol", "gossip port"),
    (Fault::Answers(b"SSH-2.0-Server\r\n"), BOTH, "seed_foreign", "another protocol", "gossip port"),
    (Fault::Answers(b"\0\0\0\x04ping"), BOTH, "seed_foreign", "not a node of this cluster", "gossip port"),
    (Fault::OtherCluster, PLAIN, "seed_foreign", "the cluster \"other\"", "the same --cluster"),
    (Fault::OtherCluster, ENCRYPTED, "seed_without_common_key", "no common key", "the same --cluster"),
    (Fault::OtherKey, ENCRYPTED, "seed_without_common_key", "it has the key", "the same ticket"),
    (Fault::OtherMode, PLAIN, "seed_without_common_key", "this node has no key", "the same ticket"),
    (Fault::OtherMode, ENCRYPTED, "seed_without_common_key", "it has no key", "the same ticket"),
    (Fault::SeedLeaves, BOTH, "seed_rejects", "is leaving", "join through another"),
    (Fault::WrongClock, BOTH, "seed_rejects", "days ahead", "correct the clock"),
    (Fault::NameInUse, BOTH, "displaced", "has the name node", "if both run"),
    (Fault::Evicted, BOTH, "evicted", "an operator evicted this node", "headcount unban node"),
    (Fault::OwnAddress, BOTH, "seed_is_itself", "all seeds are this node", "add another member"),
    (Fault::Name("peers.invalid"), BOTH, "seed_unresolved", "does not resolve", "publishNotReadyAddresses"),
    (Fault::Name("dnssrv+_gossip._tcp.peers.invalid"), BOTH, "seed_unresolved", "SRV records", "--seed-command"),
    (Fault::Name("dnssrvnoa+peers.invalid"), BOTH, "seed_unresolved", "SRV records", "--seed-command"),
    (Fault::Name("_gossip._tcp.peers.invalid"), BOTH, "seed_unresolved", "SRV records", "--seed-command"),
    (Fault::Name("${SEED}.invalid"), BOTH, "seed_unresolved", "no host name contains '$'", "write a host name"),
    (Fault::Name("peers..invalid"), BOTH, "seed_unresolved", "has an empty part", "write a host name"),
    (Fault::Name("10.0.0.256"), BOTH, "seed_unresolved", "is no valid IP address", "write a host name"),
    (Fault::Name("7001"), BOTH, "seed_unresolved", "is only a number", "127.0.0.1:7001"),
    (Fault::Source(None), BOTH, "seed_source", "no source has listed a seed", "list a running member"),
    (Fault::Source(Some("access denied")), BOTH, "seed_source", "access denied", "check the seed file"),
    (Fault::TooFewMembers, BOTH, "too_few_members", "2 of the 3 members", "--bootstrap-expect"),
];

#[derive(Debug)]
struct Api(Option<&'static str>);

impl Discovery for Api {
    async fn find(&self) -> io::Result<Vec<String>> {
        self.0.map_or(Ok(Vec::new()), |error| Err(io::Error::other(error)))
    }
}

/// Answers each connection. With `None`, it closes the connection instead.
async fn serve(transport: impl Transport, answer: Option<&[u8]>) -> io::Result<()> {
    let mut open = Vec::new();
    loop {
        let mut stream = transport.accept().await?.0.await?;
        stream.read_u8().await?;
        if let Some(answer) = answer {
            stream.write_all(answer).await?;
            open.push(stream);
        }
    }
}

fn new_key() -> String {
    keys::generate().expect("randomness").to_text()
}

/// The problems of a node that has tried for a while to join despite this fault.
async fn problems(fault: Fault, is_encrypted: bool) -> Vec<Problem> {
    let key = new_key();
    let in_mode = |builder: Builder, is_encrypted| match is_encrypted {
        true => builder.keys(key.clone()),
        false => builder.plain(),
    };
    let secure = |builder| in_mode(builder, is_encrypted);
    let (network, mut cluster) = (Network::new(0), Cluster::new(0));
    let start = async |builder: Builder, address| {
        builder.start_on(network.bind(address)).await.expect("it starts")
    };
    let named = |name| Node::builder("c").name(name);
    let mut builder = secure(named("node"));
    let mut seed = None;
    match fault {
        Fault::Answers(bytes) => _ = tokio::spawn(serve(network.bind(SEED), Some(bytes))),
        Fault::Closes => _ = tokio::spawn(serve(network.bind(SEED), None)),
        Fault::OtherCluster => seed = Some(secure(Node::builder("other"))),
        Fault::OtherKey => seed = Some(named("seed").keys(new_key())),
        Fault::OtherMode => seed = Some(in_mode(named("seed"), !is_encrypted)),
        Fault::NameInUse => seed = Some(secure(named("node"))),
        Fault::Evicted | Fault::SeedLeaves | Fault::TooFewMembers => {
            seed = Some(secure(named("seed")));
        }
        _ => {}
    }
    let seed = match seed {
        Some(seed) => Some(start(seed, SEED).await),
        None => None,
    };
    builder = match fault {
        Fault::OwnAddress => builder.discover(OwnAddress),
        Fault::Name(name) => builder.seeds([name]),
        Fault::Source(error) => builder.discover(Api(error)),
        Fault::TooFewMembers => builder.seeds([SEED]).bootstrap_expect(3),
        _ => builder.seeds([SEED]),
    };
    let node = match (fault, &seed) {
        (Fault::Firewall | Fault::WrongClock, _) => {
            cluster.add("seed", secure).await;
            if matches!(fault, Fault::WrongClock) {
                cluster.set_clock("node", 20 * YEAR_MS);
            }
            let node = cluster.add("node", secure).await;
            if matches!(fault, Fault::Firewall) {
                cluster.cut(["seed"], ["node"]);
            }
            node
        }
        (Fault::Evicted, Some(seed)) => {
            seed.evict("node", Duration::from_secs(3_600), "").await.expect("there is room");
            start(builder, OWN).await
        }
        (Fault::SeedLeaves, Some(seed)) => {
            seed.leave(Duration::from_secs(1)).await;
            start(builder, OWN).await
        }
        _ => start(builder, OWN).await,
    };
    sleep(Duration::from_secs(15)).await;
    assert!(!node.is_ready(), "{fault:?}");
    node.problems()
}

#[derive(Debug)]
struct OwnAddress;

impl Discovery for OwnAddress {
    async fn find(&self) -> io::Result<Vec<String>> {
        Ok(vec![OWN.to_string()])
    }
}

#[tokio::test(start_paused = true)]
async fn each_failed_join_has_a_cause_and_a_remedy() {
    let mut wrong = Vec::new();
    for (fault, modes, kind, cause, remedy) in CASES {
        for is_encrypted in *modes {
            let found = problems(*fault, *is_encrypted).await;
            let is_expected = |problem: &Problem| {
                problem.kind == *kind
                    && problem.message.contains(cause)
                    && problem.remedy.as_ref().is_some_and(|it| it.contains(remedy))
            };
            if !found.iter().any(is_expected) || found.iter().any(|it| it.remedy.is_none()) {
                let found: Vec<_> = found.iter().map(|it| (&it.kind, &it.text)).collect();
                wrong.push(format!("{fault:?}, encrypted: {is_encrypted}: {found:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
