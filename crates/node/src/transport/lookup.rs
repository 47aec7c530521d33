//! Looks up host names with the system's resolver, which may be slow and cannot be cancelled.
//!
//! This module also serves the `headcount` program and the Python package. It is no stable
//! interface.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use std::{process, thread};

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::base::simulated;
use crate::base::task::BoxedCall;
use crate::base::text::ambiguity;

/// The resolver normally gives up first. glibc waits 5 s for each silent name server, in each
/// search domain.
const TIMEOUT: Duration = Duration::from_secs(60);

type Answer = io::Result<Vec<SocketAddr>>;

/// The callers of each running lookup, by process id and host name. A forked child lacks the
/// threads of its parent.
type Running = BTreeMap<(u32, String), Vec<Weak<Sender<Answer>>>>;

static RUNNING: Mutex<Running> = Mutex::new(BTreeMap::new());

/// Each seed that is a name, as `host:port`, with its latest addresses in sorted order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SeedNames(pub(crate) Vec<(String, Vec<SocketAddr>)>);

impl SeedNames {
    /// The names that list `address`, each with all its addresses.
    pub(crate) fn listing(
        &self,
        address: SocketAddr,
    ) -> impl Iterator<Item = &(String, Vec<SocketAddr>)> {
        self.0.iter().filter(move |(_, addresses)| addresses.binary_search(&address).is_ok())
    }

    /// The DNS name that lists `address`, without its port.
    pub(crate) fn host_of(&self, address: SocketAddr) -> Option<&str> {
        let hosts = self.listing(address).filter_map(|(name, _)| Some(name.rsplit_once(':')?.0));
        // The resolver also takes forms of IP addresses, such as 127.1 and fe80::1%eth0.
        hosts
            .filter(|host| !host.contains(':'))
            .find(|host| host.contains(char::is_alphabetic) && !is_localhost(host))
    }
}

/// Returns the addresses of `host:port`: at least one, in the resolver's order. An IP address needs
/// no lookup.
///
/// A process runs at most one lookup for each host name, and all callers share its answer. A caller
/// may stop waiting at any time. The lookup then continues, and delays neither the shutdown of the
/// runtime nor the exit.
///
/// # Errors
/// The port is missing, the address is ambiguous, the name does not resolve, or the resolver has not answered within 60 s
/// ([`ErrorKind::TimedOut`]).
pub async fn lookup(address: &str) -> io::Result<Vec<SocketAddr>> {
    lookup_boxed(address).await
}

fn lookup_boxed(address: &str) -> BoxedCall<'_, Answer> {
    Box::pin(lookup_with(address, |host| Ok(format!("{host}:0").to_socket_addrs()?.collect())))
}

/// What is wrong with a seed, given as `host:port`, whose host looks like a port, and the remedy.
/// The resolver would read 7001 as 0.0.27.89. It reads 0 and larger numbers as addresses that can
/// work.
pub fn port_as_host(seed: &str) -> Option<(String, String)> {
    let (host, _) = seed.rsplit_once(':')?;
    let port = host.parse::<u16>().ok().filter(|port| *port != 0)?;
    let remedy = format!("write host:port, or 127.0.0.1:{port} for this host");
    Some((format!("{host:?} is only a number"), remedy))
}

/// Whether a seed's text shows that it is on this host.
pub fn is_local(seed: &str) -> bool {
    let literal =
        seed.parse::<SocketAddr>().is_ok_and(|seed| seed.ip().to_canonical().is_loopback());
    literal || seed.rsplit_once(':').is_some_and(|(host, _)| host.eq_ignore_ascii_case("localhost"))
}

/// Whether a host name stands for loopback on every host, as `localhost` and its usual aliases in
/// /etc/hosts do.
pub(crate) fn is_localhost(host: &str) -> bool {
    let names = ["localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"];
    host.split('.').any(|label| names.iter().any(|name| label.eq_ignore_ascii_case(name)))
}

/// The address to use instead of a loopback address of `host`: one of `found` that this host has
/// and others can reach, IPv4 first. Debian maps a host's own name to 127.0.1.1, whatever other
/// addresses the name has.
pub(crate) fn beyond_loopback(host: &str, found: &[SocketAddr]) -> Option<SocketAddr> {
    if is_localhost(host) {
        return None;
    }
    let is_usable = |address: &SocketAddr| {
        let ip = address.ip().to_canonical();
        let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        !(ip.is_loopback() || ip.is_unspecified() || is_link_local)
            && UdpSocket::bind((ip, 0)).is_ok()
    };
    found.iter().copied().filter(is_usable).min_by_key(SocketAddr::is_ipv6)
}

async fn lookup_with(
    address: &str,
    resolver: impl FnOnce(&str) -> Answer + Send + 'static,
) -> Answer {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    if let Some(problem) = ambiguity(address) {
        return Err(io::Error::new(ErrorKind::InvalidInput, format!("the address {problem}")));
    }
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or_else(|| io::Error::new(ErrorKind::InvalidInput, "no port"))?;
    let mut addresses = match simulated::is_active() {
        true => simulated::addresses_of(host).into_iter().map(|ip| (ip, 0).into()).collect(),
        false => ask(host, resolver).await?,
    };
    addresses.iter_mut().for_each(|address| address.set_port(port));
    match addresses.is_empty() {
        true => Err(io::Error::new(ErrorKind::NotFound, "the name has no address")),
        false => Ok(addresses),
    }
}

async fn ask(host: &str, resolver: impl FnOnce(&str) -> Answer + Send + 'static) -> Answer {
    let (sender, receiver) = mpsc::channel();
    // This is the only strong reference, so dropping this future ends the blocking task.
    let sender = Arc::new(sender);
    subscribe(host, Arc::downgrade(&sender), resolver)?;
    // A blocking task keeps the paused clock of a test from jumping to the timeout.
    let answer = timeout(TIMEOUT, spawn_blocking(move || receiver.recv())).await;
    let silent = |_| io::Error::new(ErrorKind::TimedOut, "no answer from the name server");
    answer.map_err(silent)??.map_err(io::Error::other)?
}

/// Adds a caller to the lookup of `host`, and starts the lookup unless it is running.
fn subscribe(
    host: &str,
    caller: Weak<Sender<Answer>>,
    resolver: impl FnOnce(&str) -> Answer + Send + 'static,
) -> io::Result<()> {
    let key = (process::id(), host.to_owned());
    let mut lookups = running();
    if !lookups.contains_key(&key) {
        let key = key.clone();
        // A runtime that shuts down waits for its blocking tasks, but not for this thread.
        thread::Builder::new().name("headcount-dns".to_owned()).spawn(move || {
            let answer = resolver(&key.1);
            let callers = running().remove(&key).unwrap_or_default();
            for caller in callers.iter().filter_map(Weak::upgrade) {
                let copy = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
                // The caller may have stopped waiting.
                let _ = caller.send(answer.as_ref().cloned().map_err(copy));
            }
        })?;
    }
    let callers = lookups.entry(key).or_default();
    callers.retain(|caller| caller.strong_count() > 0);
    callers.push(caller);
    Ok(())
}

fn running() -> MutexGuard<'static, Running> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};

    use super::*;

    /// A resolver that answers when the sender is dropped.
    fn slow() -> (Sender<()>, impl FnOnce(&str) -> Answer + Send + 'static) {
        let (release, released) = mpsc::channel();
        (release, move |_: &str| {
            let _ = released.recv();
            Ok(vec![([10, 0, 0, 1], 0).into()])
        })
    }

    fn fails(_: &str) -> Answer {
        Err(io::Error::other("no such name"))
    }

    async fn begin(lookup: Pin<&mut impl Future<Output = Answer>>) {
        tokio::select! {
            biased;
            answer = lookup => panic!("the resolver has not answered yet: {answer:?}"),
            () = async {} => {}
        }
    }

    #[test]
    fn no_other_local_address_replaces_a_loopback_address() {
        let found = ["127.0.1.1:1", "[::ffff:127.0.0.1]:1", "0.0.0.0:1", "[fe80::1]:1"];
        assert_eq!(beyond_loopback("host", &found.map(|it| it.parse().unwrap())), None);
    }

    #[tokio::test]
    async fn a_caller_gets_the_late_answer_to_the_lookup_of_an_earlier_caller() {
        let (release, resolver) = slow();
        begin(pin!(lookup_with("late.test:1", resolver))).await;
        let mut second = pin!(lookup_with("late.test:2", fails));
        begin(second.as_mut()).await;
        assert!(lookup_with("other.test:1", fails).await.is_err(), "another name does not wait");
        drop(release);
        assert_eq!(second.await.expect("an answer"), [([10, 0, 0, 1], 2).into()]);
        assert!(lookup_with("late.test:2", fails).await.is_err(), "answers are not cached");
    }

    #[test]
    fn a_running_lookup_does_not_keep_the_runtime_from_shutting_down() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let (_release, resolver) = slow();
        runtime.spawn(lookup_with("exit.test:1", resolver));
        runtime.block_on(tokio::task::yield_now());
        drop(runtime);
        assert!(running().contains_key(&(process::id(), "exit.test".to_owned())));
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_resolves_while_the_clock_is_paused() {
        let found = lookup("localhost:7").await.expect("it resolves");
        assert!(!found.is_empty());
        assert!(found.iter().all(|it| it.ip().is_loopback() && it.port() == 7), "{found:?}");
    }

    #[tokio::test]
    async fn an_ambiguous_address_is_not_looked_up() {
        let error = lookup("0177.0.0.1:7").await.expect_err("ambiguous");
        assert!(error.to_string().contains("127.0.0.1:7"), "{error}");
    }

    #[test]
    fn numeric_hosts_that_can_work_are_not_taken_for_ports() {
        for seed in ["0:7001", "127.1:7001", "2130706433:7001"] {
            assert_eq!(port_as_host(seed), None, "{seed}");
        }
    }
}
