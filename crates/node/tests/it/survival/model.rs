//! The table "What survives a restart" of `docs/upgrading.md`, checked against a model after random stops, kills, power
//! cuts, starts and steps of clocks.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use headcount::config::Detector;
use headcount::testing::Cluster;
use headcount::{Node, Serving};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use tokio::time::sleep;

use super::{DAY, DAY_MS, LEAVE, Names, SECOND, SETTLE, bans, caught_up, missing};

const HOSTS: [&str; 4] = ["a", "b", "c", "d"];

/// The bans and the parameters, which change together.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Settings {
    change: u32,
    bans: Names,
    detection_time: Option<Duration>,
}

/// What a state file holds.
#[derive(Clone, Debug, Default)]
struct File {
    /// The live and the missing members.
    members: Names,
    settings: Settings,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stop {
    Leave,
    Kill,
    PowerCut,
}

struct World {
    cluster: Cluster,
    folder: TempDir,
    rng: Xoshiro256PlusPlus,
    log: Vec<String>,
    // The model:
    running: Names,
    missing: Names,
    settings: Settings,
    changes: u32,
    map: BTreeMap<String, usize>,
    /// The members that have set a tag, a key and a drain since their start.
    marked: Names,
    /// Only hosts with a state file have one.
    files: BTreeMap<String, File>,
    wrong_clock: Option<String>,
}

impl World {
    async fn new(seed: u64) -> World {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        let with_file = HOSTS.iter().filter(|_| rng.random_bool(0.6));
        let mut world = World {
            cluster: Cluster::new(seed),
            folder: tempfile::tempdir().expect("a folder"),
            files: with_file.map(|host| (host.to_string(), File::default())).collect(),
            rng,
            log: vec![format!("seed {seed}")],
            running: Names::new(),
            missing: Names::new(),
            settings: Settings::default(),
            changes: 0,
            map: BTreeMap::new(),
            marked: Names::new(),
            wrong_clock: None,
        };
        for host in HOSTS {
            world.start(host).await;
        }
        world.settle().await;
        world
    }

    fn path(&self, host: &str) -> PathBuf {
        self.folder.path().join(host)
    }

    fn pick(&mut self, names: &Names) -> Option<String> {
        Vec::from_iter(names).choose(&mut self.rng).map(ToString::to_string)
    }

    async fn start(&mut self, host: &str) {
        let (path, file) = (self.path(host), self.files.get(host).cloned());
        self.log.push(format!("start {host} with {file:?}"));
        self.cluster.heal();
        self.cluster.add(host, |it| if file.is_some() { it.state_file(path) } else { it }).await;
        // On such links the transfer of the map takes longer than a restart.
        let others = &self.running | &Names::from([host.to_owned()]);
        self.cluster.delay(SECOND / 50, &others, &others);
        let file = file.unwrap_or_default();
        if self.running.is_empty() {
            self.missing = file.members;
        }
        self.settings = self.settings.clone().max(file.settings);
        self.missing.remove(host);
        self.running.insert(host.to_owned());
    }

    async fn stop(&mut self, host: &str, how: Stop) {
        self.log.push(format!("{how:?} {host}"));
        let on_disk = fs::read(self.path(host));
        match how {
            Stop::Leave => _ = self.cluster.node(host).leave(LEAVE).await,
            Stop::Kill => {}
            Stop::PowerCut => self.cluster.cut([host], HOSTS),
        }
        self.cluster.kill(host).await;
        if how != Stop::Leave {
            self.missing.insert(host.to_owned());
            // Only a graceful stop writes the file once more.
            on_disk.iter().for_each(|text| fs::write(self.path(host), text).expect("written"));
        }
        self.running.remove(host);
        self.marked.remove(host);
    }

    async fn rolling_restart(&mut self) {
        for host in self.running.clone() {
            self.stop(&host, Stop::Leave).await;
            self.start(&host).await;
            caught_up(self.cluster.node(&host)).await;
        }
    }

    /// All hosts lose power, and some return.
    async fn outage(&mut self) {
        self.correct_clock().await;
        for host in &self.running {
            self.cluster.cut([host], HOSTS);
        }
        for host in self.running.clone() {
            self.stop(&host, Stop::PowerCut).await;
        }
        (self.settings, self.map) = Default::default();
        let mut hosts = HOSTS;
        hosts.shuffle(&mut self.rng);
        let (returning, away) = hosts.split_at(self.rng.random_range(2..=HOSTS.len()));
        for host in returning {
            self.start(host).await;
            sleep(SECOND * *[2, 15].choose(&mut self.rng).expect("not empty")).await;
        }
        // Of two changes that do not know of each other, either may have the larger epoch.
        for host in away {
            if self.files.get(*host).is_some_and(|file| file.settings > self.settings) {
                fs::remove_file(self.path(host)).expect("a state file");
                self.files.insert(host.to_string(), File::default());
            }
        }
    }

    fn count_change(&mut self) {
        self.changes += 1;
        self.settings.change = self.changes;
    }

    async fn change_settings(&mut self, node: &Node) {
        let name = ["x", "y"].choose(&mut self.rng).expect("not empty").to_string();
        if self.rng.random_bool(0.3) {
            let time = SECOND * self.rng.random_range(6..=8);
            node.set_parameters(Detector::Observers, time).await.expect("in range");
            self.settings.detection_time = Some(time);
        } else if self.settings.bans.remove(&name) {
            assert!(node.unban(&name).await.expect("it runs"), "{:#?}", self.log);
        } else {
            node.evict(&name, DAY, "").await.expect("there is room");
            self.settings.bans.insert(name);
        }
        self.count_change();
        self.log.push(format!("{:?} at {}", self.settings, node.name()));
    }

    async fn forget(&mut self, node: &Node) {
        let Some(host) = self.pick(&self.missing.clone()) else { return };
        self.log.push(format!("forget {host} at {}", node.name()));
        node.evict(&host, SECOND * 20, "").await.expect("there is room");
        self.missing.remove(&host);
        self.count_change();
        sleep(SECOND * 20).await;
    }

    async fn write(&mut self, node: &Node) {
        self.log.push(format!("write at {}", node.name()));
        let (key, length) = (self.rng.random_range(0..3).to_string(), 60_000 + self.log.len());
        node.store().map("m", Some(DAY)).put(key.clone(), vec![0; length]).expect("it fits");
        self.map.insert(key, length);
        node.store().set("mark", "").expect("it fits");
        node.set_tag("mark", "").await.expect("it runs");
        node.set_serving(Serving::Draining).await.expect("it runs");
        self.marked.insert(node.name().to_owned());
    }

    /// A wrong clock stays in the minority.
    async fn step_clock(&mut self, host: &str) {
        if self.wrong_clock.is_some() || self.running.len() < HOSTS.len() {
            return self.correct_clock().await;
        }
        let days = *[-3_650, -2, 2, 1_000].choose(&mut self.rng).expect("not empty");
        self.log.push(format!("the clock of {host} is {days} days ahead"));
        self.cluster.set_clock(host, days * DAY_MS);
        self.wrong_clock = Some(host.to_owned());
    }

    async fn correct_clock(&mut self) {
        if let Some(host) = self.wrong_clock.take() {
            self.log.push(format!("the clock of {host} is right"));
            self.cluster.set_clock(&host, 0);
            self.settle().await;
        }
    }

    async fn step(&mut self) {
        let host = self.pick(&self.running.clone()).expect("some run");
        let node = self.cluster.node(&host).clone();
        let stopped = &Names::from(HOSTS.map(String::from)) - &self.running;
        match self.rng.random_range(0..12) {
            0..=1 if self.running.len() > 2 => {
                if self.running.len() == 3 {
                    self.correct_clock().await;
                }
                let how = [Stop::Leave, Stop::Kill, Stop::PowerCut].choose(&mut self.rng);
                self.stop(&host, *how.expect("not empty")).await;
            }
            0..=3 => match self.pick(&stopped) {
                Some(host) => self.start(&host).await,
                None => self.step_clock(&host).await,
            },
            4 => self.rolling_restart().await,
            5 => self.outage().await,
            6..=7 => self.change_settings(&node).await,
            8 => self.forget(&node).await,
            9 => self.step_clock(&host).await,
            _ => self.write(&node).await,
        }
        self.settle().await;
    }

    async fn settle(&mut self) {
        sleep(SETTLE).await;
        self.cluster.nodes().for_each(|node| self.check(node));
        let members = &self.running | &self.missing;
        for (_, file) in self.files.iter_mut().filter(|(host, _)| self.running.contains(*host)) {
            *file = File { members: members.clone(), settings: self.settings.clone() };
        }
    }

    fn check(&self, node: &Node) {
        let (members, at) = (node.members(), format!("at {}: {:#?}", node.name(), self.log));
        let live_with = |has: &dyn Fn(&headcount::Member) -> bool| -> Names {
            members.live().filter(|it| has(it)).map(|it| it.name().to_string()).collect()
        };
        assert_eq!(live_with(&|_| true), self.running, "members {at}");
        assert_eq!(missing(node), self.missing, "missing members {at}");
        assert_eq!(node.health().missing, self.missing.len(), "health {at}");
        assert_eq!(bans(node), self.settings.bans, "bans {at}");
        let detection_time = self.settings.detection_time.unwrap_or(SECOND * 5);
        assert_eq!(node.parameters().detection_time, detection_time, "parameters {at}");
        assert_eq!(live_with(&|it| it.serving() == Serving::Draining), self.marked, "drains {at}");
        assert_eq!(live_with(&|it| it.tags().contains_key("mark")), self.marked, "tags {at}");
        let has_key =
            |it: &headcount::Member| node.store().get(it.name().as_str(), "mark").is_some();
        assert_eq!(live_with(&has_key), self.marked, "own keys {at}");
        let entries = node.store().map("m", Some(DAY)).entries().into_iter();
        let map: BTreeMap<_, _> = entries.map(|(key, it)| (key.to_string(), it.len())).collect();
        assert_eq!(map, self.map, "shared map {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn what_survives_random_restarts_and_wrong_clocks_is_what_the_manual_says() {
    for seed in 0..if crate::thorough() { 40 } else { 8 } {
        let mut world = World::new(seed).await;
        for _ in 0..25 {
            world.step().await;
        }
    }
}
