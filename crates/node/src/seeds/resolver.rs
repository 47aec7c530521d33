//! Resolves the seeds, which are names or addresses, again and again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::Instrument;

use crate::base::task::{boxed, node_span};
use crate::diagnosis::seeds::{slow_seed, unresolved_seed};
use crate::diagnosis::{LogFields, Problem, ProblemKind, ProblemReporter, ReportedProblems};
use crate::seeds::source::Source;
use crate::transport::lookup::{SeedNames, lookup, port_as_host};
use crate::transport::udp::canonical;

/// All seeds together resolve to at most this many addresses.
const ADDRESSES_MAX: usize = 1_024;

/// Capacity of the queue of results for the driver.
const RESULT_QUEUE_CAPACITY: usize = 4;

/// At most this many DNS lookups at once. Each needs threads of its own.
const LOOKUPS_MAX: usize = 64;

/// A name without an address is reported once its lookup has taken this long. The lookup continues.
const SLOW_LOOKUP: Duration = Duration::from_secs(5);

/// A node that has joined looks up its seeds this often.
const JOINED_INTERVAL: Duration = Duration::from_secs(60);

/// What is known about the seeds so far.
#[derive(Debug)]
pub(crate) struct ResolvedSeeds {
    /// The latest addresses of all seeds, sorted.
    pub(crate) all: Vec<SocketAddr>,
    /// The same without the peers of the last run, unless a seed leads to them.
    pub(crate) configured: Vec<SocketAddr>,
    /// The addresses resolved since the last result. A node that has not joined tries them.
    pub(crate) fresh: Vec<SocketAddr>,
    pub(crate) names: SeedNames,
    /// Why names do not resolve.
    pub(crate) unresolved: Vec<Problem>,
    /// Whether every source and every name has answered or failed at least once.
    pub(crate) complete: bool,
}

/// The resolver task and its results. Dropping this ends the task.
#[derive(Debug)]
pub(crate) struct Seeds {
    /// The seeds that an application may replace.
    chosen: watch::Sender<Vec<String>>,
    saved_changed: watch::Sender<()>,
    peers_missing: Arc<Notify>,
    found: mpsc::Receiver<ResolvedSeeds>,
    _resolver: JoinSet<()>,
}

/// Where the seeds of a node come from.
#[derive(Debug, Default)]
pub(crate) struct SeedSettings {
    /// The seeds that an application may replace.
    pub(crate) chosen: Vec<String>,
    /// The seeds of a ticket.
    pub(crate) fixed: Vec<String>,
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
    /// Resolves all seeds at once, and then once per `interval`. While `has_peers` holds and the
    /// seeds stay the same, the pauses double up to [`JOINED_INTERVAL`]. So nodes that start
    /// together still find each other soon.
    pub(crate) fn start(
        settings: SeedSettings,
        interval: Duration,
        has_peers: impl Fn() -> bool + Send + Sync + 'static,
        saved_peers: impl Fn() -> Vec<SocketAddr> + Send + Sync + 'static,
        problems: &ReportedProblems,
    ) -> Seeds {
        let resolve = |seed: String| Box::pin(async move { resolve(&seed).await }) as Resolving;
        Seeds::start_with(
            settings,
            interval,
            Arc::new(has_peers),
            Box::new(saved_peers),
            problems,
            resolve,
        )
    }

    fn start_with(
        settings: SeedSettings,
        interval: Duration,
        has_peers: HasPeers,
        saved_peers: SavedPeers,
        problems: &ReportedProblems,
        resolve: fn(String) -> Resolving,
    ) -> Seeds {
        let SeedSettings { chosen, fixed, sources } = settings;
        let (sender, found) = mpsc::channel(RESULT_QUEUE_CAPACITY);
        let (chosen, current) = watch::channel(chosen);
        let saved_changed = watch::Sender::new(());
        let peers_missing = Arc::new(Notify::new());

        let task = Resolver {
            chosen: current,
            fixed,
            saved_peers,
            saved_changed: saved_changed.subscribe(),
            peers_missing: Arc::clone(&peers_missing),
            sources: sources.into_iter().map(|source| (source, problems.reporter())).collect(),
            source_calls: JoinSet::new(),
            source_panic: problems.reporter(),
            known: BTreeMap::new(),
            resolve,
            lookups: JoinSet::new(),
            permits: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            has_peers,
            interval,
            pause: interval,
            next_round: Instant::now(),
            found: sender,
        };

        let mut resolver = JoinSet::new();
        resolver.spawn(boxed(task.run().instrument(node_span())));
        Seeds { chosen, saved_changed, peers_missing, found, _resolver: resolver }
    }

    /// Replaces the chosen seeds. They are resolved at once.
    pub(crate) fn replace(&mut self, chosen: Vec<String>) {
        self.chosen.send_replace(chosen);
    }

    pub(crate) fn is_chosen(&self, seed: &str) -> bool {
        self.chosen.borrow().iter().any(|chosen| chosen == seed)
    }

    /// Sends a result with the present saved peers. An address remains a seed if it is also
    /// configured.
    pub(crate) fn saved_peers_changed(&self) {
        self.saved_changed.send_replace(());
    }

    /// Ends a long pause. The driver calls this while `has_peers` is false, so that the task need
    /// not poll `has_peers`.
    pub(crate) fn peers_missing(&self) {
        self.peers_missing.notify_one();
    }

    /// The next result; `None` if the task has ended. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<ResolvedSeeds> {
        self.found.recv().await
    }
}

/// Resolves `seed`, given as `host:port`. The error is a message for people.
pub(crate) async fn resolve(seed: &str) -> Resolved {
    if let Some((message, remedy)) = port_as_host(seed) {
        return Err(format!("{message}; {remedy}"));
    }
    let found =
        lookup(seed).await.map_err(|error| format!("{seed:?} does not resolve: {error}"))?;
    Ok(Vec::from_iter(BTreeSet::from_iter(found.into_iter().map(canonical))))
}

type Resolved = Result<Vec<SocketAddr>, String>;
type Resolving = Pin<Box<dyn Future<Output = Resolved> + Send>>;
type SavedPeers = Box<dyn Fn() -> Vec<SocketAddr> + Send + Sync>;
type HasPeers = Arc<dyn Fn() -> bool + Send + Sync>;

/// The state of the resolver task. Each source and each name has a task of its own, so that none
/// delays another.
struct Resolver {
    chosen: watch::Receiver<Vec<String>>,
    fixed: Vec<String>,
    saved_peers: SavedPeers,
    saved_changed: watch::Receiver<()>,
    peers_missing: Arc<Notify>,
    /// Each source as it was after its last call.
    sources: Vec<(Source, ProblemReporter)>,
    /// The next call of each source, with the index of the source.
    source_calls: JoinSet<(usize, Source)>,
    source_panic: ProblemReporter,
    known: BTreeMap<String, Seed>,
    resolve: fn(String) -> Resolving,
    lookups: JoinSet<(String, Resolved)>,
    permits: Arc<Semaphore>,
    has_peers: HasPeers,
    interval: Duration,
    /// The time between the last round of lookups and `next_round`.
    pause: Duration,
    next_round: Instant,
    found: mpsc::Sender<ResolvedSeeds>,
}

impl Resolver {
    async fn run(mut self) {
        (0..self.sources.len()).for_each(|index| self.follow_source(index));
        loop {
            self.start_round_if_due().await;
            let is_idle =
                self.known.is_empty() && self.sources.is_empty() && (self.saved_peers)().is_empty();
            let next_check = Instant::now() + self.interval;
            loop {
                let check = async {
                    if (self.has_peers)() {
                        _ = timeout_at(self.next_round, self.peers_missing.notified()).await;
                    }
                    sleep_until(next_check).await;
                };
                tokio::select! {
                    biased;
                    changed = self.chosen.changed() => if changed.is_ok() { break } else { return },
                    Ok(()) = self.saved_changed.changed() => self.send(Vec::new()).await,
                    Some(done) = self.lookups.join_next() => self.take_lookups(done).await,
                    Some(call) = self.source_calls.join_next() => if self.take_call(call) { break },
                    () = check, if !is_idle => break,
                }
            }
        }
    }

    /// Reports the problem of a source, and schedules its next call.
    fn follow_source(&mut self, index: usize) {
        let (source, reporter) = &self.sources[index];
        reporter.set(source.problem.clone());
        let mut source = source.clone();
        let has_peers = Arc::clone(&self.has_peers);
        let interval = self.interval;
        let call = async move {
            source.ask_when_due(interval, &*has_peers).await;
            (index, source)
        };
        self.source_calls.spawn(boxed(call.instrument(node_span())));
    }

    /// Returns whether the call has brought news.
    fn take_call(&mut self, call: Result<(usize, Source), JoinError>) -> bool {
        match call {
            Ok((index, source)) => {
                let old = std::mem::replace(&mut self.sources[index].0, source);
                self.follow_source(index);
                let new = BTreeSet::from_iter(&self.sources[index].0.seeds);
                !old.was_asked || BTreeSet::from_iter(&old.seeds) != new
            }
            Err(error) => {
                let message = format!("this node has stopped asking a source of seeds: {error}");
                let problem = ProblemKind::SeedSource.private(message, "restart the node");
                self.source_panic.set(Some(problem));
                false
            }
        }
    }

    /// Starts a lookup of each name that has none running.
    async fn start_round_if_due(&mut self) {
        let chosen = self.chosen.borrow_and_update().clone();
        let found = self.sources.iter().flat_map(|(source, _)| &source.seeds);
        let seeds = BTreeSet::from_iter(self.fixed.iter().chain(&chosen).chain(found).cloned());

        let is_urgent = !(self.has_peers)() || !self.known.keys().eq(&seeds);
        if !is_urgent && Instant::now() < self.next_round {
            return;
        }
        self.pause = if is_urgent { self.interval } else { (self.pause * 2).min(JOINED_INTERVAL) };
        self.next_round = Instant::now() + self.pause;

        self.known.retain(|seed, _| seeds.contains(seed));
        let mut fresh = (self.saved_peers)();
        let mut is_any_slow = false;
        for text in seeds {
            let seed = self.known.entry(text.clone()).or_default();
            if let Ok(address) = text.parse() {
                seed.addresses = vec![canonical(address)];
            } else if let Some((since, _)) = seed.lookup {
                is_any_slow = true;
                if seed.is_new() && since.elapsed() >= SLOW_LOOKUP {
                    seed.update(Err(slow_seed(&text)));
                }
            } else {
                let permits = Arc::clone(&self.permits);
                let resolve = self.resolve;
                let task = self.lookups.spawn(async move {
                    // The semaphore is never closed.
                    let _permit = permits.acquire().await;
                    (text.clone(), resolve(text).await)
                });
                seed.lookup = Some((Instant::now(), task));
                continue;
            }
            fresh.extend_from_slice(&seed.addresses);
        }

        // Otherwise the first answer is the first news.
        if !fresh.is_empty() || is_any_slow || self.known.is_empty() {
            self.send(fresh).await;
        }
    }

    /// Takes the result of a lookup, and those of all others that have ended.
    async fn take_lookups(&mut self, first: Result<(String, Resolved), JoinError>) {
        let others = std::iter::from_fn(|| self.lookups.try_join_next());
        let mut fresh = Vec::new();
        for (text, result) in std::iter::once(first).chain(others).flatten() {
            if let Some(seed) = self.known.get_mut(&text) {
                seed.lookup = None;
                seed.update(result.map_err(|error| unresolved_seed(&text, &error)));
                fresh.extend_from_slice(&seed.addresses);
            }
        }
        self.send(fresh).await;
    }

    async fn send(&self, mut fresh: Vec<SocketAddr>) {
        let addresses = self.known.values().flat_map(|seed| &seed.addresses);
        let mut configured = Vec::from_iter(BTreeSet::from_iter(addresses.copied()));
        let all = BTreeSet::from_iter(configured.iter().copied().chain((self.saved_peers)()));
        let mut all = Vec::from_iter(all);
        for addresses in [&mut configured, &mut all, &mut fresh] {
            addresses.truncate(ADDRESSES_MAX);
        }

        let unresolved = self.known.values().filter_map(|seed| seed.error.clone()).collect();
        let complete = self.sources.iter().all(|(source, _)| source.was_asked)
            && !self.known.values().any(Seed::is_new);
        let names = self.known.iter().filter(|(text, _)| text.parse::<SocketAddr>().is_err());
        let names = names.map(|(text, seed)| (text.clone(), seed.addresses.clone()));
        let names = SeedNames(names.collect());
        let resolved = ResolvedSeeds { all, configured, fresh, names, unresolved, complete };
        // This task ends with its receiver.
        let _ = self.found.send(resolved).await;
    }
}

/// The latest addresses of a seed, and why the last lookup failed.
#[derive(Debug, Default)]
struct Seed {
    addresses: Vec<SocketAddr>,
    error: Option<Problem>,
    /// The running lookup, and when it began.
    lookup: Option<(Instant, AbortHandle)>,
}

impl Seed {
    fn is_new(&self) -> bool {
        self.addresses.is_empty() && self.error.is_none()
    }

    /// A seed that fails to resolve keeps its previous addresses.
    fn update(&mut self, result: Result<Vec<SocketAddr>, Problem>) {
        match result {
            Ok(addresses) => (self.addresses, self.error) = (addresses, None),
            Err(error) => {
                if self.error.is_none() {
                    error.log(LogFields::default());
                } else {
                    tracing::debug!("still cannot resolve a seed: {error}");
                }
                self.error = Some(error);
            }
        }
    }
}

impl Drop for Seed {
    fn drop(&mut self) {
        if let Some((_, task)) = &self.lookup {
            task.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use super::*;
    use crate::seeds::discovery::{Discovery, Schedule};

    fn start(chosen: Vec<String>, fixed: Vec<String>, interval: Duration) -> Seeds {
        let settings = SeedSettings { chosen, fixed, ..Default::default() };
        Seeds::start(settings, interval, || false, Vec::new, &ReportedProblems::default())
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
        let mut seeds =
            Seeds::start(settings, interval, has_peers, Vec::new, &ReportedProblems::default());
        assert_eq!(pauses(&mut seeds).await, [0, 3, 3]);
        HAS_PEERS.store(true, Ordering::Relaxed);
        assert_eq!(pauses(&mut seeds).await, [3, 6, 12, 24, 48, 60, 60]);
        seeds.replace(vec!["localhost:8".to_owned()]);
        assert_eq!(pauses(&mut seeds).await, [0, 3, 6, 12]);
        HAS_PEERS.store(false, Ordering::Relaxed);
        seeds.peers_missing();
        assert_eq!(pauses(&mut seeds).await, [3, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_task_sleeps_between_two_rounds_while_the_node_has_peers() {
        static CHECKS: AtomicUsize = AtomicUsize::new(0);
        let settings =
            SeedSettings { chosen: vec!["127.0.0.1:7".to_owned()], ..Default::default() };
        let has_peers = || {
            CHECKS.fetch_add(1, Ordering::Relaxed);
            true
        };
        let (interval, problems) = (Duration::from_secs(3), ReportedProblems::default());
        let mut seeds = Seeds::start(settings, interval, has_peers, Vec::new, &problems);
        assert_eq!(pauses(&mut seeds).await, [0, 3, 6, 12, 24, 48]);

        CHECKS.store(0, Ordering::Relaxed);
        assert_eq!(pauses(&mut seeds).await, [60]);
        assert_eq!(CHECKS.load(Ordering::Relaxed), 2, "one for the round, and one for the pause");
    }

    /// Resolves `SECONDS.test:PORT` to loopback after that time.
    fn start_slow(settings: SeedSettings) -> Seeds {
        let resolve = |seed: String| {
            let (seconds, port) = seed.split_once(".test:").expect("a test name");
            let (delay, port) = (seconds.parse().unwrap(), port.parse().unwrap());
            Box::pin(async move {
                tokio::time::sleep(Duration::from_secs(delay)).await;
                Ok(vec![SocketAddr::from(([127, 0, 0, 1], port))])
            }) as Resolving
        };
        let (interval, problems) = (Duration::from_secs(3), ReportedProblems::default());
        Seeds::start_with(
            settings,
            interval,
            Arc::new(|| false),
            Box::new(Vec::new),
            &problems,
            resolve,
        )
    }

    /// The seconds at which the driver is told to try each port, within the next 13 s.
    async fn tries(seeds: &mut Seeds) -> BTreeMap<u16, Vec<u64>> {
        let (begun, mut tries) = (Instant::now(), BTreeMap::<_, Vec<_>>::new());
        let end = begun + Duration::from_secs(13);
        while let Ok(Some(found)) = timeout_at(end, seeds.next()).await {
            for address in found.fresh {
                tries.entry(address.port()).or_default().push(begun.elapsed().as_secs());
            }
        }
        tries
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_name_is_reported_and_used_late_and_delays_no_other_seed() {
        let chosen = ["11.test:1", "0.test:2", "127.0.0.1:3"].map(String::from).into();
        let mut seeds = start_slow(SeedSettings { chosen, ..Default::default() });
        let always = vec![0, 3, 6, 9, 12];
        assert_eq!(
            tries(&mut seeds).await,
            [(1, vec![11]), (2, always.clone()), (3, always)].into()
        );

        let (chosen, begun) = (vec!["11.test:1".to_owned()], Instant::now());
        let mut seeds = start_slow(SeedSettings { chosen, ..Default::default() });
        while seeds.next().await.expect("it never ends").unresolved.is_empty() {}
        assert_eq!(begun.elapsed().as_secs(), 6);
        while !seeds.next().await.expect("it never ends").unresolved.is_empty() {}
        assert_eq!(begun.elapsed().as_secs(), 11);
    }

    /// Lists a port after some seconds, or panics if the port is 0.
    #[derive(Debug)]
    struct Api(u64, u16);

    impl Discovery for Api {
        async fn find(&self) -> std::io::Result<Vec<String>> {
            tokio::time::sleep(Duration::from_secs(self.0)).await;
            assert_ne!(self.1, 0, "a faulty source");
            Ok(vec![format!("127.0.0.1:{}", self.1)])
        }

        fn schedule(&self) -> Schedule {
            Schedule::default().in_background(Duration::from_secs(60))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_that_hangs_or_panics_delays_no_other_source_or_seed() {
        let sources = [Api(1_000, 1), Api(0, 0), Api(1, 2)].map(Source::new).into();
        let chosen = vec!["127.0.0.1:3".to_owned()];
        let mut seeds = start_slow(SeedSettings { chosen, sources, ..Default::default() });
        let expected = [(2, vec![1, 4, 7, 10]), (3, vec![0, 1, 4, 7, 10])];
        assert_eq!(tries(&mut seeds).await, expected.into());
    }

    /// Otherwise a node that is its own seed could start a cluster beside the one that the source
    /// lists.
    #[tokio::test(start_paused = true)]
    async fn the_seeds_are_incomplete_until_each_source_has_answered() {
        let (sources, begun) = (vec![Source::new(Api(20, 1))], Instant::now());
        let mut seeds = start_slow(SeedSettings { sources, ..Default::default() });
        while !seeds.next().await.expect("it never ends").complete {}
        assert_eq!(begun.elapsed().as_secs(), 20);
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
