//! The rounds of the benchmark, and its table.

use std::any::Any;
use std::thread;
use std::time::{Duration, Instant};

use headcount_tests::networks::{Failures, HOSTS, Member, NETWORKS, Network, Site, new_key};

use crate::serf::{self, Serf};

const ROUNDS: usize = 3;

/// How long a cluster may take to form.
const JOIN_LIMIT: Duration = Duration::from_secs(20);

/// How long the clusters run before the power-off.
const WARM_UP: Duration = Duration::from_secs(8);

/// A round ends this long after the power-off at the latest.
const LIMIT: Duration = Duration::from_secs(50);

#[derive(Clone, Copy, PartialEq)]
enum Product {
    Headcount,
    Serf,
}

/// Agents of one product, on a copy of a network that they have to themselves.
struct Cluster {
    product: Product,
    /// Each host's process, which ends when it is dropped, and its reports.
    agents: Vec<(Box<dyn Any + Send>, Failures)>,
    site: Site,
}

/// What one cluster did in one round.
struct Outcome {
    product: Product,
    network: &'static str,
    /// Seconds until the last survivor reported the failure. Infinite if one did not within the
    /// limit.
    seconds: f64,
    false_failures: usize,
}

/// Whether `done` holds within `limit`.
fn within(limit: Duration, done: impl Fn() -> bool) -> bool {
    let began = Instant::now();
    while !done() {
        if began.elapsed() > limit {
            return false;
        }
        thread::sleep(Duration::from_millis(200));
    }
    true
}

impl Cluster {
    /// `None` if the agents do not form one cluster.
    fn start(product: Product, network: &'static Network, key: &str) -> Option<Cluster> {
        let site = Site::new(network);
        let mut agents: Vec<(Box<dyn Any + Send>, Failures)> = Vec::new();
        let has_formed = match product {
            Product::Headcount => {
                let all: Vec<_> = (1..=HOSTS).map(|n| Member::start(&site, n, key, &[])).collect();
                let is_whole = |member: &Member| member.names("alive").len() == HOSTS;
                let has_formed = within(JOIN_LIMIT, || all.iter().all(is_whole));
                agents.extend(all.into_iter().map(|it| (Box::new(it.agent) as _, it.failures)));
                has_formed
            }
            Product::Serf => {
                let joins = |number| {
                    let serf = Serf::start(&site, number, key);
                    let failures = serf.failures.clone();
                    agents.push((Box::new(serf), failures));
                    within(JOIN_LIMIT, || serf::alive(&site, number) == number)
                };
                (1..=HOSTS).all(joins)
                    && within(JOIN_LIMIT, || (1..=HOSTS).all(|n| serf::alive(&site, n) == HOSTS))
            }
        };
        has_formed.then_some(Cluster { product, agents, site })
    }

    /// Powers off a host, and waits until all others have reported it.
    fn power_off(&mut self, victim: usize) -> Outcome {
        self.site.unplug(victim);
        let began = Instant::now();
        self.agents.remove(victim - 1);
        let name = format!("n{victim}");
        let is_true = |(at, of): &(Instant, String)| *of == name && *at >= began;
        let reports = || self.agents.iter().map(|(_, failures)| failures.list());
        let slowest = || {
            let first = reports().map(|list| list.into_iter().find(is_true));
            let seconds =
                first.map(|it| it.map_or(f64::INFINITY, |(at, _)| (at - began).as_secs_f64()));
            seconds.fold(0.0, f64::max)
        };
        within(LIMIT, || slowest().is_finite());
        Outcome {
            product: self.product,
            network: self.site.network.name,
            seconds: slowest(),
            false_failures: reports().flatten().filter(|report| !is_true(report)).count(),
        }
    }
}

/// Calls `work` for all items at once.
fn side_by_side<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        threads.into_iter().map(|it| it.join().expect("the cause is printed above")).collect()
    })
}

/// New clusters of both products on all networks lose a host at the same moment, so all have the
/// same load.
fn round(number: usize, key: &str) -> Vec<Outcome> {
    let say = |text: &str| eprintln!("round {number} of {ROUNDS}: {text}");
    let pairs = NETWORKS.map(|network| [(Product::Headcount, network), (Product::Serf, network)]);
    say(&format!("starting {} clusters of {HOSTS} hosts", 2 * NETWORKS.len()));
    let start = |(product, network)| Cluster::start(product, network, key);
    let mut clusters = side_by_side(pairs.into_iter().flatten(), start);
    thread::sleep(WARM_UP);
    let victim = number + 1;
    say(&format!("host {victim} loses power; waiting up to {} s", LIMIT.as_secs()));
    side_by_side(clusters.iter_mut().flatten(), |cluster| cluster.power_off(victim))
}

/// The times of all rounds in ascending order, and their false failures.
fn cells<'a>(outcomes: impl Iterator<Item = &'a Outcome> + Clone) -> (String, usize) {
    let mut times: Vec<f64> = outcomes.clone().map(|outcome| outcome.seconds).collect();
    times.sort_by(f64::total_cmp);
    let cell = |rank| match times.get(rank) {
        Some(seconds) if f64::is_finite(*seconds) => format!("{seconds:6.1}"),
        Some(_) => format!("{:>6}", format!(">{}", LIMIT.as_secs())),
        None => format!("{:>6}", "-"),
    };
    ((0..ROUNDS).map(cell).collect(), outcomes.map(|outcome| outcome.false_failures).sum())
}

#[expect(clippy::print_stdout, reason = "the table is the program's result")]
pub(crate) fn run() {
    let key = new_key();
    let outcomes: Vec<Outcome> = (1..=ROUNDS).flat_map(|number| round(number, &key)).collect();
    println!("\nSeconds until every survivor reports the failure, in {ROUNDS} rounds, sorted.");
    println!("A dash is a round in which the agents formed no cluster.\n");
    println!("{:20}{:>18}{:>22}    false failures", "network", "Headcount", "Serf");
    for network in NETWORKS {
        let [(ours, our_false), (theirs, their_false)] =
            [Product::Headcount, Product::Serf].map(|product| {
                let is_meant = |it: &&Outcome| it.product == product && it.network == network.name;
                cells(outcomes.iter().filter(is_meant))
            });
        println!("{:20}{ours}    {theirs}    {our_false} and {their_false}", network.name);
    }
}
