//! Ages an encrypted cluster of whole nodes in virtual time, and compares it with its fresh state.
//!
//! Three nodes never restart. A fourth restarts with each of two keys in turn, which makes all
//! nodes change their key. Guests come and go under new names.

use std::time::Duration;

use allocation_counter::measure;
use headcount::keys::Key;
use headcount::testing::Cluster;
use headcount::{GossipMode, Node, Status};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep, sleep_until};

use crate::churn::BYTES_PER_NAME_MAX;

const LASTING: [&str; 3] = ["n0", "n1", "n2"];
const RESTARTING: &str = "n3";
const GUEST: &str = "guest";

/// Room for the caches of a node, which fill during the first visits: attributes, and the keys of
/// ended processes.
const CACHE_BYTES: i64 = 32 << 10;

/// With a fanout of one, about one tag in twenty needs more than one gossip interval, however old
/// the cluster is. So a single write says little.
const TIMED_WRITES: usize = 5;

#[derive(Clone, Copy)]
struct Plan {
    mode: GossipMode,
    period: Duration,
    duration: Duration,
    /// The number of guests. Each visit comes with writes and a restart.
    visits: u32,
    /// Gives each record a datagram of its own, so that the table rounds of n0 use up sequence
    /// numbers faster. The other nodes get a fanout of 1, to save CPU time.
    is_accelerated: bool,
}

#[derive(Clone, Copy, Debug)]
enum Ending {
    Leave,
    Crash,
    DeadHost,
}

const ENDINGS: [Ending; 3] = [Ending::Leave, Ending::Crash, Ending::DeadHost];

/// How well a cluster works.
#[derive(Debug)]
struct Examination {
    /// The datagrams and bytes that arrive in 100 idle periods.
    arrivals: [u64; 2],
    /// For each way to stop a node: the times to spread writes, to detect the stop, and to join
    /// again.
    times: Vec<[Duration; 3]>,
}

struct Ageing {
    cluster: Cluster,
    plan: Plan,
    restarts: u32,
    writes: u32,
}

fn paused_runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap()
}

fn key(number: u32) -> String {
    Key::from_bytes([1 + (number % 2) as u8; Key::BYTES]).to_text()
}

impl Ageing {
    async fn start(plan: Plan) -> Ageing {
        let mut ageing = Ageing { cluster: Cluster::new(1), plan, restarts: 0, writes: 0 };
        for name in LASTING {
            ageing.add(name, name).await;
        }
        ageing.cluster.node("n0").store().set("first", "x").unwrap();
        ageing.join(RESTARTING, RESTARTING).await;
        // The cluster keeps the last node of each host, so the first guest belongs to the fresh
        // heap.
        ageing.join(GUEST, GUEST).await;
        ageing.end(GUEST, GUEST, Ending::Leave).await;
        ageing
    }

    async fn add(&mut self, host: &str, name: &str) {
        let Plan { mode, period, is_accelerated, .. } = self.plan;
        let keys = match host {
            RESTARTING => key(self.restarts),
            _ => [key(self.restarts), key(self.restarts + 1)].join("\n"),
        };
        let added = self.cluster.add(host, |builder| {
            let builder = builder.name(name).gossip(mode).period(period).voters(LASTING).keys(keys);
            // A small buffer is full from the start, so that it does not count as growth.
            let builder = builder.event_buffer(32);
            match is_accelerated {
                true => builder
                    .datagram_budget(530)
                    .tag("padding", "x".repeat(170))
                    .fanout(if name == "n0" { 3 } else { 1 }),
                false => builder,
            }
        });
        added.await;
    }

    /// The time until the condition holds on all running nodes.
    async fn time_until(&self, what: &str, holds: impl Fn(&Node) -> bool) -> Duration {
        let start = Instant::now();
        while !self.cluster.nodes().all(&holds) {
            assert!(
                start.elapsed() < self.plan.period * 30,
                "no {what} after {} restarts",
                self.restarts
            );
            sleep((start.elapsed() / 50).max(Duration::from_millis(1))).await;
        }
        start.elapsed()
    }

    async fn join(&mut self, host: &str, name: &str) -> Duration {
        self.add(host, name).await;
        let has_joined = |node: &Node| {
            node.member(name).is_some_and(|member| member.status() == Status::Alive)
                && node.store().get("n0", "first").is_some()
        };
        let time = self.time_until("join", has_joined).await;
        // Fast crash detection needs a moment to set up.
        sleep(self.plan.period * 20).await;
        time
    }

    async fn write(&mut self) -> Duration {
        self.writes += 1;
        let (writer, value) = (self.cluster.node("n1"), self.writes.to_string());
        let map = |node: &Node| node.store().map("brief", Some(self.plan.period * 60));
        writer.set_tag("tag", &value).await.unwrap();
        writer.store().set("key", value.clone()).unwrap();
        map(writer).put(value.clone(), "x").unwrap();
        let has_writes = |node: &Node| {
            node.members().with_tag("tag", &value).count() == 1
                && node.store().get("n1", "key").is_some_and(|it| it == value)
                && map(node).get(&value).is_some()
        };
        self.time_until("spread", has_writes).await
    }

    async fn end(&mut self, host: &str, name: &str, ending: Ending) -> Duration {
        match ending {
            Ending::Leave => _ = self.cluster.node(host).leave(self.plan.period * 5).await,
            Ending::Crash => {}
            Ending::DeadHost => self.cluster.cut([host], LASTING.into_iter().chain([RESTARTING])),
        }
        self.cluster.kill(host).await;
        let is_gone = |node: &Node| node.member(name).is_some_and(|member| !member.is_live());
        let time = self.time_until("detection", is_gone).await;
        self.cluster.heal();
        time
    }

    /// The first time is the median of the writes.
    async fn write_and_restart(&mut self, writes: usize, ending: Ending) -> [Duration; 3] {
        let mut spreads = Vec::new();
        for _ in 0..writes {
            sleep(self.plan.period).await;
            spreads.push(self.write().await);
        }
        spreads.sort();
        let spread = spreads[writes / 2];
        let detection = self.end(RESTARTING, RESTARTING, ending).await;
        self.restarts += 1;
        [spread, detection, self.join(RESTARTING, RESTARTING).await]
    }

    async fn age(&mut self) {
        let (start, Plan { duration, visits, .. }) = (Instant::now(), self.plan);
        for (visit, ending) in (1..=visits).zip(ENDINGS.into_iter().cycle()) {
            let name = format!("guest{visit}");
            self.join(GUEST, &name).await;
            self.cluster.node(GUEST).store().set("key", "x").unwrap();
            self.write_and_restart(1, ending).await;
            self.end(GUEST, &name, ending).await;
            sleep_until(start + duration * visit / visits).await;
        }
        // Missing members rightly cause problems and attempts to reconnect.
        let guests = Vec::from_iter((1..=visits).map(|visit| format!("guest{visit}")));
        self.cluster.node("n0").forget(&guests).await.unwrap();
    }

    async fn examine(&mut self) -> Examination {
        let received = || {
            let stats = self.cluster.nodes().map(|node| node.stats().protocol);
            stats.fold([0, 0], |sum, it| {
                [sum[0] + it.datagrams_received, sum[1] + it.bytes_received]
            })
        };
        sleep(self.plan.period * 40).await;
        let before = received();
        sleep(self.plan.period * 100).await;
        let arrivals = [0, 1].map(|at| received()[at] - before[at]);
        for node in self.cluster.nodes() {
            assert_eq!((node.problems(), node.stats().sockets.send_errors), (vec![], 0));
            assert!(node.quorum().is_majority());
        }
        let mut times = Vec::new();
        for ending in ENDINGS {
            times.push(self.write_and_restart(TIMED_WRITES, ending).await);
        }
        Examination { arrivals, times }
    }
}

/// Returns the number of table rounds that n0 has run.
fn assert_no_wear(plan: Plan) -> u64 {
    let runtime = paused_runtime();
    let mut ageing = runtime.block_on(Ageing::start(plan));
    let fresh = runtime.block_on(ageing.examine());
    // The heap is measured right after `examine` both times, so that the same connections are open.
    let mut aged = None;
    let growth = measure(|| {
        runtime.block_on(ageing.age());
        aged = Some(runtime.block_on(ageing.examine()));
    });
    let (growth, aged) = (growth.bytes_current, aged.unwrap());
    eprintln!(
        "{:?}: the heap grew by {growth} bytes\nfresh: {fresh:?}\naged:  {aged:?}",
        plan.mode
    );

    for (fresh, aged) in fresh.arrivals.into_iter().zip(aged.arrivals) {
        assert!(aged.abs_diff(fresh) < fresh / 10, "{aged} arrive instead of {fresh}");
    }
    // The phase of the timers may differ: by a gossip interval for news, and by a period for a
    // probe or a key.
    for ((ending, fresh), aged) in ENDINGS.into_iter().zip(fresh.times).zip(aged.times) {
        let (interval, period) = (plan.period / 5, plan.period);
        let detection = if matches!(ending, Ending::DeadHost) { period } else { interval };
        let slack = [interval, detection, period];
        assert!((0..3).all(|at| aged[at] <= fresh[at] + slack[at]), "slower with {ending:?}");
    }
    let ended_processes = i64::from(plan.visits) * 2 + ENDINGS.len() as i64;
    assert!(growth <= 4 * (ended_processes * BYTES_PER_NAME_MAX + CACHE_BYTES));
    ageing.cluster.node("n0").stats().protocol.table_rounds
}

fn short_plan(mode: GossipMode, minutes: u64) -> Plan {
    let (period, duration) = (Duration::from_secs(1), Duration::from_mins(minutes));
    Plan { mode, period, duration, visits: 6, is_accelerated: true }
}

#[test]
fn gossip_of_changes_does_not_wear_out() {
    assert_eq!(assert_no_wear(short_plan(GossipMode::Changes, 15)), 0);
}

#[cfg(feature = "system-tests")]
#[test]
fn gossip_of_tables_does_not_wear_out() {
    // A round has 12 datagrams. If they shared a sequence number, encryption would stop after 2^16
    // repetitions.
    assert!(assert_no_wear(short_plan(GossipMode::Tables, 100)) * 11 > 1 << 16);
}

#[cfg(feature = "release-tests")]
fn assert_no_wear_for(days: u64, period: Duration) {
    for &mode in GossipMode::ALL {
        let duration = Duration::from_hours(24 * days);
        assert_no_wear(Plan { mode, period, duration, visits: 200, is_accelerated: false });
    }
}

#[cfg(feature = "release-tests")]
#[test]
fn nothing_wears_out_in_a_day_with_the_default_period() {
    assert_no_wear_for(1, Duration::from_secs(1));
}

#[cfg(feature = "release-tests")]
#[test]
fn nothing_wears_out_in_60_days_with_a_long_period() {
    assert_no_wear_for(60, Duration::from_secs(60));
}

/// The history has the largest limit that cannot be lowered, so the test first fills it. The test
/// is unencrypted, because the replay windows need four times as many names. `headcount-seal` tests
/// their limit.
#[cfg(feature = "release-tests")]
#[test]
fn memory_levels_off_under_ever_new_names() {
    const BATCH: i64 = 4_096;
    let (runtime, period) = (paused_runtime(), Duration::from_secs(1));
    let mut cluster = runtime.block_on(async { Cluster::new(1) });
    for &mode in GossipMode::ALL {
        runtime.block_on(cluster.add(mode.as_str(), |builder| {
            let builder = builder.gossip(mode).missing_ttl(period * 10).tombstone_ttl(period * 5);
            builder.config(|config| (config.limits.graves, config.limits.roster) = (8, 8))
        }));
    }
    let mut visit = async |number: i64| {
        let guest = cluster.add(GUEST, |builder| builder.name(format!("guest{number:05}"))).await;
        guest.store().set("key", "x").unwrap();
        sleep(period).await;
        assert!(cluster.nodes().all(|node| node.member(guest.name()).is_some()));
        if number % 2 == 1 {
            guest.leave(period).await;
        }
        cluster.kill(GUEST).await;
        if (number + 1) % BATCH == 0 {
            // The buffers of open connections would outweigh a small leak.
            sleep(period * 120).await;
        }
    };
    // Four batches fill the history. Its B-trees then take some time to reach their lasting
    // density.
    let bytes_per_name = [0, 1, 2, 3, 4, 5, 6, 7].map(|batch| {
        let numbers = batch * BATCH..(batch + 1) * BATCH;
        let growth = measure(|| numbers.for_each(|number| runtime.block_on(visit(number))));
        growth.bytes_current / BATCH / 2
    });
    eprintln!("bytes that a node keeps for each name, by batch: {bytes_per_name:?}");
    // In the last batch, a node grows by less than the size of a member id for each new name.
    assert!(bytes_per_name[0] > 100 && bytes_per_name[7] < 8);
}
