//! Chooses the address of a node whose `bind=` is missing or a port range.
//!
//! The workers of a host have the same settings. The first takes the port of a seed that names this
//! host, or may name it later. The others take any free port.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::future::join_all;
use headcount::internal::{BuilderInternals, OpenedNode, lookup};
use headcount::{Node, NodeError};
use pyo3::PyResult;
use tokio::time::timeout;

use crate::error::{BindError, invalid, of_node};
use crate::lead;
use crate::options::Options;
use crate::seed_port::{SeedPorts, is_held_by_worker};

/// A slow name delays the start for this long if another seed is usable.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

const ANY_PORT: RangeInclusive<u16> = 0..=0;

pub(crate) async fn start(options: &Options) -> PyResult<(Node, SeedPorts)> {
    let mut builder = options.builder()?;
    let seeds = options.all_seeds()?;
    let (ip, ports, seed_addresses) = match &options.bind {
        None => default_choice(options, &seeds).await,
        Some(bind) => match port_range(bind, &builder).await? {
            Some((ip, ports)) => {
                let local = on_this_host(&seeds).await.into_iter();
                let local = local.filter(|it| {
                    ports.contains(&it.port()) && (ip.is_unspecified() || ip == it.ip())
                });
                let named = ports_of_names(options, &seeds).filter(|port| ports.contains(port));
                let local = at_ports(ip, local.map(|seed| seed.port()).chain(named));
                (ip, ports, local)
            }
            None => {
                let opened = builder.bind(bind).open().await.map_err(|error| match error {
                    error if is_in_use(&error) => with_advice(
                        error,
                        "if several workers share this setting, use a port range such as 0.0.0.0:7950-7959",
                    ),
                    error => of_node(error),
                })?;
                return Ok((launch(opened, options).await?, SeedPorts::default()));
            }
        },
    };

    let mut of_workers = Vec::new();
    for address in &seed_addresses {
        // Asked first, because the worker may exit between this and the attempt to bind.
        if is_held_by_worker(*address) {
            of_workers.push(*address);
        }
        match builder.clone().bind(address).open().await {
            Err(NodeError::Bind { .. }) => {}
            opened => {
                let node = launch(opened.map_err(of_node)?, options).await?;
                let ports = SeedPorts::start(&node, &seed_addresses, Some(*address), &of_workers);
                return Ok((node, ports));
            }
        }
    }

    let are_literal = seeds.iter().all(|seed| seed.parse::<SocketAddr>().is_ok());
    if !of_workers.is_empty() && are_literal && options.bootstrap_expect == 0 {
        // If all seeds lead to this node after a takeover, it starts the cluster, as the first
        // worker did.
        builder = builder.bootstrap_expect(1);
    }

    let mut port = *ports.start();
    loop {
        match builder.clone().bind(SocketAddr::new(ip, port)).open().await {
            Ok(opened) => {
                let node = launch(opened, options).await?;
                let ports = SeedPorts::start(&node, &seed_addresses, None, &of_workers);
                return Ok((node, ports));
            }
            Err(error) if !is_in_use(&error) || ports == ANY_PORT => return Err(of_node(error)),
            Err(_) if port < *ports.end() => port += 1,
            Err(error) => {
                let advice = format!(
                    "all ports from {} to {port} are in use, and a reload needs two for each worker",
                    ports.start()
                );
                return Err(with_advice(error, &advice));
            }
        }
    }
}

/// Checks the voter first, so that a failed start adds no member to the cluster.
async fn launch(opened: OpenedNode, options: &Options) -> PyResult<Node> {
    lead::check_voter(opened.name.as_str(), opened.address, options).await?;
    Ok(opened.launch())
}

/// The IP address, the ports, and the addresses to bind in order to be a seed.
async fn default_choice(
    options: &Options,
    seeds: &[String],
) -> (IpAddr, RangeInclusive<u16>, Vec<SocketAddr>) {
    let is_one_host = !options.allows_other_hosts()
        || options.advertise.is_none()
            && !seeds.is_empty()
            && seeds.iter().all(|it| is_loopback(it));
    let local = on_this_host(seeds).await;
    if is_one_host {
        return (local.last().map_or(Ipv4Addr::LOCALHOST.into(), SocketAddr::ip), ANY_PORT, local);
    }
    let ports = local.iter().map(SocketAddr::port).chain(ports_of_names(options, seeds));
    let ip = Ipv4Addr::UNSPECIFIED.into();
    (ip, ANY_PORT, at_ports(ip, ports))
}

/// With `bootstrap_expect=1`, a seed's name is meant to list all hosts. A registry often lists a new
/// host only after its start, when the node can no longer change its port.
fn ports_of_names(options: &Options, seeds: &[String]) -> impl Iterator<Item = u16> {
    let lists_all_hosts = options.bootstrap_expect == 1;
    let is_name = |seed: &&String| !is_loopback(seed) && seed.parse::<SocketAddr>().is_err();
    let names = seeds.iter().filter(is_name).filter(move |_| lists_all_hosts);
    names.filter_map(|name| name.rsplit_once(':')?.1.parse().ok())
}

/// `ip` with each port, in order and without repetition.
fn at_ports(ip: IpAddr, ports: impl Iterator<Item = u16>) -> Vec<SocketAddr> {
    let mut seen = BTreeSet::new();
    ports.filter(|port| seen.insert(*port)).map(|port| SocketAddr::new(ip, port)).collect()
}

/// Reads `host:first-last`. `None` for any other form.
async fn port_range(
    bind: &str,
    builder: &headcount::Builder,
) -> PyResult<Option<(IpAddr, RangeInclusive<u16>)>> {
    let parts =
        bind.rsplit_once(':').and_then(|(host, ports)| Some((host, ports.split_once('-')?)));
    let Some((host, (first, last))) = parts else { return Ok(None) };
    let wrong =
        || invalid("bind", format!("{bind:?} is no port range; write it as 0.0.0.0:7950-7959"));
    let (Ok(first @ 1..), Ok(last)) = (first.parse::<u16>(), last.parse()) else {
        return Err(wrong());
    };
    let address = builder.clone().bind(format!("{host}:0")).bind_address().await.ok();
    let address = address.filter(|_| first <= last).ok_or_else(wrong)?;
    Ok(Some((address.ip(), first..=last)))
}

fn is_in_use(error: &NodeError) -> bool {
    matches!(error, NodeError::Bind { source, .. } if source.kind() == ErrorKind::AddrInUse)
}

fn with_advice(error: NodeError, advice: &str) -> pyo3::PyErr {
    let NodeError::Bind { source, .. } = &error else { return of_node(error) };
    BindError::new_err((source.raw_os_error(), format!("{error}; {advice}")))
}

/// By its text, because the name of a host may resolve to loopback on that host.
fn is_loopback(seed: &str) -> bool {
    seed.starts_with("localhost:") || seed.parse().is_ok_and(|it: SocketAddr| it.ip().is_loopback())
}

/// The address of each seed on this host, IPv4 first. The node itself reports seeds that do not
/// resolve.
async fn on_this_host(seeds: &[String]) -> Vec<SocketAddr> {
    let quick = join_all(seeds.iter().map(|seed| timeout(LOOKUP_TIMEOUT, lookup(seed)))).await;
    let is_pending = quick.iter().any(Result::is_err);
    let mut answers: Vec<_> = quick.into_iter().flatten().flatten().collect();
    if answers.is_empty() && is_pending {
        // The node cannot join before a name resolves, and without the answer no worker would take
        // the seed's port.
        answers.extend(join_all(seeds.iter().map(|seed| lookup(seed))).await.into_iter().flatten());
    }
    let is_own = |address: &SocketAddr| UdpSocket::bind((address.ip(), 0)).is_ok();
    answers.into_iter().filter_map(|addresses| addresses.into_iter().filter(is_own).min()).collect()
}
