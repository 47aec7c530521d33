//! Resolves the seeds, which are names or addresses, again and again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument;

use crate::discovery::Source;
use crate::problem::diagnosis::unresolved_seed;
use crate::problem::{LogFields, Problem, ProblemReporter, ReportedProblems};
use crate::transport::udp::canonical;

/// Log filters name this released target, which differs from the module path.
const LOG_TARGET: &str = "headcount::seeds";

/// All seeds together resolve to at most this many addresses.
const ADDRESSES_MAX: usize = 1_024;

/// Capacity of the queue of results for the driver.
const RESULT_QUEUE_CAPACITY: usize = 4;

/// At most this many DNS lookups at once.
const LOOKUPS_MAX: usize = 8;

/// Timeout of one DNS lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// A node that has joined looks up its seeds this often.
const JOINED_INTERVAL: Duration = Duration::from_secs(60);

/// Results so far of one round of lookups.
#[derive(Debug)]
pub(crate) struct ResolvedSeeds {
    /// The latest addresses of all seeds.
    pub(crate) all: Vec<SocketAddr>,
    /// The same without the peers of the last run, unless a seed leads to them.
    pub(crate) configured: Vec<SocketAddr>,
    /// The addresses resolved since the last result. The driver tries them now.
    pub(crate) fresh: Vec<SocketAddr>,
    /// Why names do not resolve.
    pub(crate) unresolved: Vec<String>,
    /// Whether this round has looked up every seed.
    pub(crate) complete: bool,
}

/// The resolver task and its results. Dropping this ends the task.
#[derive(Debug)]
pub(crate) struct Seeds {
    /// The seeds that an application may replace.
    chosen: watch::Sender<Vec<String>>,
    found: mpsc::Receiver<ResolvedSeeds>,
    resolver: JoinSet<()>,
    /// Reports that a source has panicked.
    stopped: ProblemReporter,
}

/// Where the seeds of a node come from.
#[derive(Debug, Default)]
pub(crate) struct SeedSettings {
    /// The seeds that an application may replace.
    pub(crate) chosen: Vec<String>,
    /// The seeds of a ticket.
    pub(crate) fixed: Vec<String>,
    /// The peers of the last run.
    pub(crate) old_peers: Vec<SocketAddr>,
    pub(crate) sources: Vec<Source>,
}

impl SeedSettings {
    /// All seeds that are known so far.
    pub(crate) fn all(&self) -> Vec<String> {
        let found = self.sources.iter().flat_map(|source| &source.seeds);
        self.chosen.iter().chain(&self.fixed).chain(found).cloned().collect()
    }
}

impl Seeds {
    /// Resolves all seeds at once, and then once per `interval`. While `has_peers` holds and the seeds stay the same,
    /// the pauses double up to [`JOINED_INTERVAL`]. So nodes that start together still find each other soon.
    pub(crate) fn start(
        settings: SeedSettings,
        interval: Duration,
        has_peers: impl Fn() -> bool + Send + 'static,
        problems: &ReportedProblems,
    ) -> Seeds {
        let SeedSettings { chosen, fixed, old_peers, sources } = settings;
        let (sender, found) = mpsc::channel(RESULT_QUEUE_CAPACITY);
        let (chosen, current) = watch::channel(chosen);
        let sources = sources.into_iter().map(|source| (source, problems.reporter())).collect();
        let task = Resolver {
            chosen: current,
            fixed,
            old_peers,
            sources,
            known: BTreeMap::new(),
            found: sender,
        };
        let mut resolver = JoinSet::new();
        resolver.spawn(task.run(interval, has_peers).in_current_span());
        Seeds { chosen, found, resolver, stopped: problems.reporter() }
    }

    /// Replaces the chosen seeds. They are resolved at once.
    pub(crate) fn replace(&mut self, chosen: Vec<String>) {
        self.chosen.send_replace(chosen);
    }

    /// The next result; `None` if the task has ended. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<ResolvedSeeds> {
        let found = self.found.recv().await;
        if found.is_none()
            && let Some(Err(error)) = self.resolver.try_join_next()
        {
            let message = format!("this node has stopped looking for seeds: {error}");
            self.stopped.set(Some(Problem::new("seed_source", message, "restart it")));
        }
        found
    }
}

/// Resolves `seed`, given as `host:port`. The error is a message for people.
pub(crate) async fn resolve(seed: &str) -> Result<Vec<SocketAddr>, String> {
    let found = match tokio::time::timeout(LOOKUP_TIMEOUT, lookup_host(seed)).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => return Err(format!("{seed:?} does not resolve: {error}")),
        Err(_) => return Err(format!("{seed:?} does not resolve: no answer from the name server")),
    };
    let mut addresses: Vec<SocketAddr> = found.map(canonical).collect();
    addresses.sort_unstable();
    addresses.dedup();
    match addresses.is_empty() {
        true => Err(format!("{seed:?} resolves to no address")),
        false => Ok(addresses),
    }
}

/// The state of the resolver task.
struct Resolver {
    chosen: watch::Receiver<Vec<String>>,
    fixed: Vec<String>,
    old_peers: Vec<SocketAddr>,
    sources: Vec<(Source, ProblemReporter)>,
    known: BTreeMap<String, Lookup>,
    found: mpsc::Sender<ResolvedSeeds>,
}

impl Resolver {
    async fn run(mut self, interval: Duration, has_peers: impl Fn() -> bool) {
        let (mut pause, mut due) = (interval, Instant::now());
        loop {
            let mut seeds: BTreeSet<String> = self.fixed.iter().cloned().collect();
            seeds.extend(self.chosen.borrow_and_update().iter().cloned());
            for (source, reporter) in &self.sources {
                seeds.extend(source.seeds.iter().cloned());
                reporter.set(source.problem.clone());
            }
            let is_idle = seeds.is_empty() && self.sources.is_empty() && self.old_peers.is_empty();
            let is_urgent = !has_peers() || !self.known.keys().eq(&seeds);
            if is_urgent || due <= Instant::now() {
                pause = if is_urgent { interval } else { (pause * 2).min(JOINED_INTERVAL) };
                due = Instant::now() + pause;
                self.resolve_all(seeds).await;
            }
            tokio::select! {
                () = tokio::time::sleep(interval), if !is_idle => {}
                changed = self.chosen.changed() => if changed.is_err() { return },
            }
            for (source, _) in &mut self.sources {
                source.refresh().await;
            }
        }
    }

    /// Resolves the seeds in parallel. A seed that fails to resolve keeps its previous addresses.
    async fn resolve_all(&mut self, seeds: BTreeSet<String>) {
        self.known.retain(|seed, _| seeds.contains(seed));
        if seeds.is_empty() || !self.old_peers.is_empty() {
            self.send(self.old_peers.clone(), seeds.is_empty()).await;
        }
        let permits = Arc::new(Semaphore::new(LOOKUPS_MAX));
        let mut lookups = JoinSet::new();
        for seed in seeds {
            let permits = Arc::clone(&permits);
            lookups.spawn(async move {
                // Only names need a DNS lookup, so addresses do not wait for a permit. The
                // semaphore is never closed.
                let is_name = seed.parse::<SocketAddr>().is_err();
                let _permit = if is_name { permits.acquire().await.ok() } else { None };
                let result = resolve(&seed).await;
                (seed, result)
            });
        }
        while let Some(first) = lookups.join_next().await {
            let mut fresh = Vec::new();
            let mut next = Some(first);
            while let Some(done) = next {
                let Ok((seed, result)) = done else { break };
                let lookup = self.known.entry(seed).or_default();
                lookup.update(result);
                fresh.extend_from_slice(&lookup.addresses);
                next = lookups.try_join_next();
            }
            self.send(fresh, lookups.is_empty()).await;
        }
    }

    async fn send(&self, mut fresh: Vec<SocketAddr>, complete: bool) {
        let all: BTreeSet<_> = self.known.values().flat_map(|lookup| &lookup.addresses).collect();
        let configured = all.iter().map(|address| **address).take(ADDRESSES_MAX).collect();
        let all: BTreeSet<_> = all.into_iter().chain(&self.old_peers).collect();
        let all = all.into_iter().copied().take(ADDRESSES_MAX).collect();
        fresh.truncate(ADDRESSES_MAX);
        let unresolved = self.known.values().filter_map(|lookup| lookup.error.clone()).collect();
        // This task ends with its receiver.
        let _ =
            self.found.send(ResolvedSeeds { all, configured, fresh, unresolved, complete }).await;
    }
}

/// The latest addresses of a seed, and why the last lookup failed.
#[derive(Debug, Default)]
struct Lookup {
    addresses: Vec<SocketAddr>,
    error: Option<String>,
}

impl Lookup {
    fn update(&mut self, result: Result<Vec<SocketAddr>, String>) {
        match result {
            Ok(addresses) => (self.addresses, self.error) = (addresses, None),
            Err(error) => {
                if self.error.is_none() {
                    unresolved_seed(&error).log(LogFields::default());
                } else {
                    tracing::debug!(target: LOG_TARGET, "still cannot resolve a seed: {error}");
                }
                self.error = Some(error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    fn start(chosen: Vec<String>, fixed: Vec<String>, interval: Duration) -> Seeds {
        let settings = SeedSettings { chosen, fixed, ..Default::default() };
        Seeds::start(settings, interval, || false, &ReportedProblems::default())
    }

    /// The seconds before each of the next rounds of lookups.
    async fn pauses<const N: usize>(seeds: &mut Seeds) -> [u64; N] {
        let mut pauses = [0; N];
        for pause in &mut pauses {
            let begun = Instant::now();
            seeds.next().await.expect("it never ends");
            *pause = begun.elapsed().as_secs();
        }
        pauses
    }

    #[tokio::test(start_paused = true)]
    async fn seeds_are_looked_up_once_a_minute_while_the_node_has_peers() {
        static HAS_PEERS: AtomicBool = AtomicBool::new(false);
        let settings =
            SeedSettings { chosen: vec!["localhost:7".to_owned()], ..Default::default() };
        let (interval, has_peers) = (Duration::from_secs(3), || HAS_PEERS.load(Ordering::Relaxed));
        let mut seeds = Seeds::start(settings, interval, has_peers, &ReportedProblems::default());
        assert_eq!(pauses(&mut seeds).await, [0, 3, 3]);
        HAS_PEERS.store(true, Ordering::Relaxed);
        assert_eq!(pauses(&mut seeds).await, [3, 6, 12, 24, 48, 60, 60]);
        seeds.replace(vec!["localhost:8".to_owned()]);
        assert_eq!(pauses(&mut seeds).await, [0, 3, 6, 12]);
        HAS_PEERS.store(false, Ordering::Relaxed);
        assert_eq!(pauses(&mut seeds).await, [3, 3]);
    }

    #[tokio::test]
    async fn an_unresolvable_seed_does_not_block_the_others() {
        let seeds = vec!["no-such-host.invalid:1".to_owned(), "127.0.0.1:7".to_owned()];
        let interval = Duration::from_millis(10);
        let mut seeds = start(seeds, Vec::new(), interval);
        let good: SocketAddr = "127.0.0.1:7".parse().expect("an address");
        let mut times = 0;
        while times < 3 {
            let round = seeds.next().await.expect("it never ends");
            assert!(round.fresh.iter().all(|address| *address == good));
            times += usize::from(round.all == [good]);
        }
    }

    #[tokio::test]
    async fn replaced_seeds_are_resolved_at_once() {
        let fixed = vec!["127.0.0.1:1".to_owned()];
        for before in [vec![], fixed] {
            let day = Duration::from_secs(86_400);
            let mut seeds = start(before.clone(), before.clone(), day);
            if !before.is_empty() {
                seeds.next().await.expect("the first round");
            }
            seeds.replace(vec!["127.0.0.1:2".to_owned()]);
            let last = loop {
                let round = seeds.next().await.expect("the next round");
                if round.complete {
                    break round;
                }
            };
            let ports: Vec<u16> = last.all.iter().map(SocketAddr::port).collect();
            assert_eq!(ports, if before.is_empty() { vec![2] } else { vec![1, 2] });
        }
    }

    #[tokio::test]
    async fn the_error_for_a_seed_without_a_port_names_the_seed() {
        let error = resolve("orders").await.expect_err("no port");
        assert!(error.contains("orders"), "{error}");
    }
}
