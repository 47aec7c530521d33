//! Chooses the address of a node without `bind=`.
//!
//! The workers of a host have the same settings. The first takes the port of a seed that names this host, and the
//! others take any free port.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use futures_util::future::join_all;
use headcount::{Node, NodeError};
use pyo3::PyResult;
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::error::of_node;
use crate::options::Options;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn start(options: &Options) -> PyResult<Node> {
    let builder = options.builder()?;
    if let Some(address) = &options.bind {
        return builder.bind(address).start().await.map_err(of_node);
    }
    let seeds = options.all_seeds()?;
    let is_one_host = !options.allows_other_hosts()
        || options.advertise.is_none()
            && !seeds.is_empty()
            && seeds.iter().all(|it| is_loopback(it));
    let mut ip = if is_one_host { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED }.into();
    for seed in join_all(seeds.iter().map(|seed| on_this_host(seed))).await.into_iter().flatten() {
        if is_one_host {
            ip = seed.ip();
        }
        match builder.clone().bind(SocketAddr::new(ip, seed.port())).start().await {
            Err(NodeError::Bind { .. }) => {}
            started => return started.map_err(of_node),
        }
    }
    builder.bind(SocketAddr::new(ip, 0)).start().await.map_err(of_node)
}

/// By its text, because the name of a host may resolve to loopback on that host.
fn is_loopback(seed: &str) -> bool {
    seed.starts_with("localhost:") || seed.parse().is_ok_and(|it: SocketAddr| it.ip().is_loopback())
}

/// The address of a seed on this host, IPv4 first. The node itself reports seeds that do not resolve.
async fn on_this_host(seed: &str) -> Option<SocketAddr> {
    let addresses = timeout(LOOKUP_TIMEOUT, lookup_host(seed)).await.ok()?.ok()?;
    addresses.filter(|address| UdpSocket::bind((address.ip(), 0)).is_ok()).min()
}
