//! The whole stack under random faults: nodes, voters with their logs on disk, and campaigns. Time
//! is virtual.
//!
//! Each round has faults, then a calm phase in which a new leader must appear, then a check of its
//! history for linearizability. The seed determines the faults and the requests. It does not
//! determine openraft's election timeouts, so a failure may need a few runs of its seed.

mod history;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use headcount::Node;
use headcount::testing::Cluster;
use headcount_arbiter::{Elections, Voters};
use headcount_lead::ledger::{Keeper, Order, Status};
use headcount_lead::{ArbiterError, Token, ask_to_resign};
use history::{History, Leadership, Operation};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use stateright::semantics::register::{Register, RegisterOp, RegisterRet};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::suite::LEASE;

/// The first three are the voters. All are candidates.
const HOSTS: [&str; 4] = ["a", "b", "c", "d"];
const VOTERS: usize = 3;
const GROUP: &str = "job";
const ROUNDS: usize = 4;

/// More log entries than lie between two snapshots.
const SNAPSHOT_ENTRIES: usize = 105;

/// Once a majority of the voters is connected, they answer and a leader appears within this time.
const RECOVERY: Duration = Duration::from_secs(30);

/// Leaves no room for another key, not even for those of leader election.
pub(crate) fn fill_store(node: &Node) {
    for prefix in ["f", "resign/"] {
        let (mut bytes, mut number) = (60_000, 0);
        loop {
            number += 1;
            match node.store().set(format!("{prefix}{number}"), vec![0; bytes]) {
                Ok(_) => {}
                Err(_) if bytes == 0 => break,
                Err(_) => bytes /= 2,
            }
        }
    }
}

struct Process {
    node: Node,
    elections: Elections,
    candidate: Option<JoinHandle<()>>,
}

/// What one round has recorded.
#[derive(Clone)]
struct Round {
    value: History<Register<u64>>,
    leadership: History<Leadership>,
    /// The latest token.
    leaders: watch::Sender<Token>,
}

/// Records the end of a leadership, also if the leader is killed.
struct Leading(History<Leadership>);

impl Drop for Leading {
    fn drop(&mut self) {
        self.0.end(self.0.begin(None), Operation::Stop, true);
    }
}

/// The loop of a singleton job, which also resigns by itself after a while.
async fn compete(elections: Elections, fitness: i64, round: Round) {
    let group = elections.group(GROUP).lease(LEASE).fitness(move || fitness);
    loop {
        let begun = round.leadership.begin(None);
        let seat = group.campaign().await;
        let token = seat.token().unwrap();
        round.leadership.end(begun, Operation::Lead(token), true);
        round.leaders.send_replace(token);
        let leading = Leading(round.leadership.clone());
        tokio::select! {
            () = sleep(LEASE * 3) => {}
            () = seat.must_resign() => {}
            () = seat.lost() => {}
        }
        drop(leading);
        seat.resign().await;
    }
}

struct World {
    random: RefCell<Xoshiro256PlusPlus>,
    disks: TempDir,
    running: RefCell<BTreeMap<usize, Process>>,
    last_written: Cell<u64>,
    /// Whether the clients go on.
    is_busy: Cell<bool>,
}

impl World {
    fn draw(&self, range: Range<usize>) -> usize {
        self.random.borrow_mut().random_range(range)
    }

    async fn wait_ms(&self, range: Range<usize>) {
        sleep(Duration::from_millis(self.draw(range) as u64)).await;
    }

    fn node(&self, host: usize) -> Option<Node> {
        self.running.borrow().get(&host).map(|process| process.node.clone())
    }

    async fn start(&self, cluster: &mut Cluster, host: usize, round: &Round) {
        if self.node(host).is_none() {
            let node = cluster.add(HOSTS[host], |builder| builder).await;
            let voters = Voters::new(HOSTS[..VOTERS].iter().copied()).unwrap();
            let elections = match host < VOTERS {
                true => Elections::voter(&node, voters, self.disks.path().join(HOSTS[host]))
                    .await
                    .unwrap(),
                false => Elections::client(&node, voters),
            };
            self.running.borrow_mut().insert(host, Process { node, elections, candidate: None });
        }
        let mut running = self.running.borrow_mut();
        let Process { elections, candidate, .. } = running.get_mut(&host).unwrap();
        let compete = compete(elections.clone(), host as i64, round.clone());
        candidate.get_or_insert_with(|| tokio::spawn(compete));
    }

    async fn stop_candidate(&self, host: usize) {
        let candidate = self.running.borrow_mut().get_mut(&host).and_then(|it| it.candidate.take());
        if let Some(candidate) = candidate {
            candidate.abort();
            assert!(candidate.await.unwrap_err().is_cancelled(), "the candidate has panicked");
        }
    }

    async fn kill(&self, host: usize) {
        self.stop_candidate(host).await;
        let process = self.running.borrow_mut().remove(&host);
        if let Some(process) = process {
            process.node.shutdown().await;
        }
    }

    /// Sends an order through a random host.
    async fn order(&self, group: &str, order: &Order) -> Result<Status, ArbiterError> {
        let elections = {
            let running = self.running.borrow();
            let process = running.values().nth(self.draw(0..running.len().max(1)));
            process.map(|process| process.elections.clone())
        };
        elections
            .ok_or(ArbiterError::Unreachable("no host runs".to_owned()))?
            .order(group, order)
            .await
    }

    async fn insist(&self, order: &Order, context: &str) -> Status {
        let answer = async {
            loop {
                match self.order(GROUP, order).await {
                    Ok(status) => return status,
                    Err(_) => self.wait_ms(50..100).await,
                }
            }
        };
        timeout(RECOVERY, answer)
            .await
            .unwrap_or_else(|_| panic!("{context}: no answer to {order:?}"))
    }

    async fn read(&self, round: &Round) -> Option<u64> {
        let begun = (round.value.begin(None), round.leadership.begin(None));
        let status = self.order(GROUP, &Order::Look).await.ok()?;
        let value = status.values.get("k").map_or(0, |value| value.parse().unwrap());
        round.value.end(begun.0, RegisterOp::Read, RegisterRet::ReadOk(value));
        round.leadership.end(begun.1, Operation::SeePaused(status.is_paused), true);
        Some(value)
    }

    /// Asks again at once after a failure, and so gets the first answer of a recovering voter.
    async fn reader(&self, round: &Round) {
        while self.is_busy.get() {
            let has_read = self.read(round).await.is_some();
            self.wait_ms(if has_read { 100..700 } else { 1..5 }).await;
        }
    }

    /// Ends at its first failure, because each write with an unknown outcome multiplies the work of
    /// the check.
    async fn writer(&self, round: &Round) {
        while self.is_busy.get() {
            let value = self.last_written.get() + 1;
            self.last_written.set(value);
            let begun = round.value.begin(Some(RegisterOp::Write(value)));
            if self.order(GROUP, &Order::Set("k".to_owned(), value.to_string())).await.is_err() {
                return;
            }
            round.value.end(begun, RegisterOp::Write(value), RegisterRet::WriteOk);
            self.wait_ms(100..1_500).await;
        }
    }

    /// Pauses and resumes the group. Ends as a writer does.
    async fn operator(&self, round: &Round) {
        for (order, is_paused) in [(Order::Pause, true), (Order::ForceResume, false)].iter().cycle()
        {
            self.wait_ms(500..4_000).await;
            if !self.is_busy.get() {
                return;
            }
            let begun = round.leadership.begin(Some(Operation::SetPaused(*is_paused)));
            if self.order(GROUP, order).await.is_err() {
                return;
            }
            round.leadership.end(begun, Operation::SetPaused(*is_paused), true);
        }
    }

    async fn force_snapshot(&self) {
        for count in 0..SNAPSHOT_ENTRIES {
            if self.order("bulk", &Order::Set("k".to_owned(), count.to_string())).await.is_err() {
                return;
            }
        }
    }

    /// Causes a random fault, and returns its description.
    async fn fault(&self, cluster: &mut Cluster, round: &Round) -> String {
        let host = self.draw(0..HOSTS.len());
        let name = HOSTS[host];
        match self.draw(0..8) {
            0 => {
                self.kill(host).await;
                format!("kill {name}")
            }
            1 => {
                // The host comes back to a log that has moved on.
                self.kill(host).await;
                self.force_snapshot().await;
                self.force_snapshot().await;
                self.start(cluster, host, round).await;
                format!("restart {name} after two snapshots")
            }
            2 => {
                self.force_snapshot().await;
                self.wait_ms(500..1_500).await;
                for host in 0..VOTERS {
                    self.kill(host).await;
                }
                for step in 0..VOTERS {
                    self.wait_ms(0..300).await;
                    self.start(cluster, (host + step) % VOTERS, round).await;
                }
                "restart all voters after a snapshot".to_owned()
            }
            3 | 4 => {
                let (from, to) = match self.draw(0..3) {
                    0 => (vec![name], HOSTS.to_vec()),
                    1 => (HOSTS.to_vec(), vec![name]),
                    _ => {
                        cluster.cut([name], HOSTS);
                        return format!("isolate {name}");
                    }
                };
                cluster.cut_one_way(&from, &to);
                format!("cut from {from:?} to {to:?}")
            }
            5 => {
                let delay = Duration::from_millis(self.draw(5..60) as u64);
                cluster.delay(delay, HOSTS, HOSTS);
                // The voters take this long to change their heartbeat, which restarts Raft.
                self.wait_ms(0..20_000).await;
                format!("delay {delay:?}")
            }
            6 => {
                // The two fittest hosts. The others can always lead.
                let host = HOSTS.len() - 1 - host % 2;
                self.node(host).inspect(fill_store);
                format!("fill the store of {}", HOSTS[host])
            }
            _ => {
                self.node(host).map(|node| ask_to_resign(&node, GROUP));
                format!("{name} asks the leader to resign")
            }
        }
    }

    async fn faults(&self, cluster: &mut Cluster, round: &Round) -> String {
        let mut faults = Vec::new();
        for _ in 0..3 {
            self.wait_ms(200..1_500).await;
            faults.push(self.fault(cluster, round).await);
            self.wait_ms(200..2_000).await;
        }
        cluster.heal();
        // One host may stay down, and full stores stay full.
        let down = self.draw(0..HOSTS.len() * 2);
        for host in (0..HOSTS.len()).filter(|host| *host != down) {
            self.start(cluster, host, round).await;
        }
        self.wait_ms(2_000..3_000).await;
        self.is_busy.set(false);
        faults.join("; ")
    }
}

/// Returns the number of operations that were checked.
async fn run(seed: u64) -> usize {
    let cluster = &mut Cluster::new(seed);
    let world = World {
        random: RefCell::new(Xoshiro256PlusPlus::seed_from_u64(seed)),
        disks: tempfile::tempdir().unwrap(),
        running: RefCell::default(),
        last_written: Cell::new(0),
        is_busy: Cell::new(false),
    };
    let (mut value, mut last, mut checked) = (0, Token(0), 0);
    for number in 0..ROUNDS {
        let leaders = watch::Sender::new(last);
        let round = Round { value: History::new(), leadership: History::new(), leaders };
        let context = format!("HEADCOUNT_TEST_SEED={seed}, round {number}");
        for host in 0..HOSTS.len() {
            world.start(cluster, host, &round).await;
        }
        // The faults begin only once the voters answer.
        world.insist(&Order::Set("round".to_owned(), number.to_string()), &context).await;

        world.is_busy.set(true);
        let (faults, ..) = tokio::join!(
            world.faults(cluster, &round),
            world.reader(&round),
            world.writer(&round),
            world.writer(&round),
            world.operator(&round),
        );
        let context = format!("{context} ({faults})");

        let begun = round.leadership.begin(None);
        world.insist(&Order::ForceResume, &context).await;
        round.leadership.end(begun, Operation::SetPaused(false), true);
        let has_leader = timeout(RECOVERY, round.leaders.subscribe().changed()).await.is_ok();
        assert!(has_leader, "{context}: no new leader within {RECOVERY:?}");
        let begun = round.value.begin(None);
        let status = world.insist(&Order::Look, &context).await;
        let final_value = status.values.get("k").map_or(0, |value| value.parse().unwrap());
        round.value.end(begun, RegisterOp::Read, RegisterRet::ReadOk(final_value));
        for host in 0..HOSTS.len() {
            world.stop_candidate(host).await;
        }

        checked += round.value.check(Register(value), &context);
        checked +=
            round.leadership.check(Leadership { is_held: false, last, is_paused: false }, &context);
        (value, last) = (final_value, *round.leaders.borrow());
    }
    for host in 0..HOSTS.len() {
        world.kill(host).await;
    }
    checked
}

#[tokio::test(start_paused = true)]
async fn leases_values_and_pauses_are_linearizable_and_a_leader_appears() {
    for seed in headcount_tiers::seeds(0..1, 20) {
        let checked = run(seed).await;
        eprintln!("seed {seed}: {checked} operations");
        assert!(checked > 100, "seed {seed} has checked only {checked} operations");
    }
}
