//! Starts nodes as [`harness`] does, but on a network in memory, so that a test can pause the
//! clock.

use std::net::Ipv4Addr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use headcount::testing::{Memory, Network};
use headcount::{Builder, Node};

use super::harness;
use crate::transports::{TRANSPORT, Transport};

/// Opens a port at an address that no test has used. The addresses begin at 127.1.0.0.
pub(crate) fn bind() -> Memory {
    static NETWORK: LazyLock<Network> = LazyLock::new(|| Network::new(0));
    static HOSTS: AtomicU32 = AtomicU32::new(0x7f01_0000);
    NETWORK.bind((Ipv4Addr::from_bits(HOSTS.fetch_add(1, Ordering::Relaxed)), 7_946).into())
}

pub(crate) async fn start(name: &str, seeds: &[&Node]) -> Node {
    TRANSPORT.scope(Transport::Memory, harness::start(name, seeds)).await
}

pub(crate) async fn started(builder: Builder) -> Node {
    TRANSPORT.scope(Transport::Memory, harness::started(builder)).await
}

pub(crate) async fn cluster(names: &[&str]) -> Vec<Node> {
    TRANSPORT.scope(Transport::Memory, harness::cluster(names)).await
}
