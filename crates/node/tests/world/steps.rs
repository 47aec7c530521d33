//! What operators and applications do, and what goes wrong.

use std::rc::Rc;
use std::time::Duration;

use headcount::Serving;
use headcount::internal::Link;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use crate::hosts::Process;
use crate::setup::{Maps, Random, Seeds, Setup};
use crate::world::{SAMPLE, World, ensure};
use crate::{SECOND, calls, doubts, facts, jobs, keys, maps, members, messages};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Work,
    Purge,
    StuckHandlers,
    Session,
    // Operators.
    Start,
    Deploy,
    Drain,
    Leave,
    ScaleToOne,
    ScaleToZero,
    ReplaceHost,
    ReplaceSeeds,
    LoseDisk,
    OldVolume,
    Evict,
    Ban,
    Forget,
    Set,
    // Faults.
    Crash,
    Stall,
    Outage,
    Partition,
    CutLinks,
    WeakLinks,
    WrongClock,
}

#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) number: usize,
    kind: Kind,
    /// The cluster settles first, and no other step overlaps this one.
    is_paced: bool,
    /// Each step draws for itself, so that it stays the same if others are removed.
    random: Random,
}

impl Step {
    /// Each history has only some kinds of steps, so that these few meet in many orders.
    pub(crate) fn draw_all(setup: &Setup, random: &mut Random) -> Vec<Step> {
        use Kind::*;

        let (mut kinds, share) = (vec![Work], random.pick(&[0.4, 0.7, 1.0]));
        for (kind, chance) in [
            (Purge, if setup.maps == Maps::Tiny { 1.0 } else { 0.0 }),
            (StuckHandlers, if setup.has_calls { 0.2 } else { 0.0 }),
            (WrongClock, if setup.size >= 4 { 0.2 } else { 0.0 }),
        ]
        .into_iter()
        .chain([Work, Start, Deploy, Leave, Crash, Drain, Partition].map(|kind| (kind, 0.6)))
        .chain(
            [ScaleToOne, ScaleToZero, LoseDisk, OldVolume, Stall, Outage].map(|kind| (kind, 0.3)),
        )
        .chain([CutLinks, WeakLinks, Evict, Ban, Forget, Set].map(|kind| (kind, 0.25)))
        .chain([ReplaceHost, ReplaceSeeds, Session].map(|kind| (kind, 0.15)))
        {
            let weight = 1 + random.below(2);
            kinds.extend(vec![kind; if random.chance(chance * share) { weight } else { 0 }]);
        }
        let paced = random.pick(&[0.0, 0.1, 0.5, 0.9]);
        let count = 4 + random.below(22);
        let step = |number| {
            let kind = random.pick(&kinds);
            let is_paced = random.chance(paced) || matches!(kind, StuckHandlers | WrongClock);
            Step { number, kind, is_paced, random: random.fork() }
        };
        (0..count).map(step).collect()
    }
}

impl World {
    pub(crate) async fn take_all(self: &Rc<World>, steps: &[Step], mut random: Random) {
        self.start_all(&random.shuffled(self.setup.size), &mut random).await;
        self.work(random.pick(&[0, 10, 10]), &mut random).await;
        if random.chance(0.7) {
            sleep(self.settle_time() + SECOND).await;
        }
        for step in steps {
            if step.is_paced && !self.settle().await {
                return;
            }
            self.report.borrow_mut().steps.push(step.number);
            self.note(format!("step {}: {:?}", step.number, step.kind));
            let Step { kind, is_paced, mut random, .. } = step.clone();
            let (pause, mut after) = (self.pause(&mut random), random.fork());
            if is_paced {
                self.take(kind, true, random).await;
            } else {
                self.spawn(async move |world| world.take(kind, false, random).await);
            }
            sleep(pause).await;
            self.work(after.pick(&[0, 0, 2, 5]), &mut after).await;
        }

        if self.settle().await && (random.chance(0.7) || self.running().is_empty()) {
            self.start_all(&random.shuffled(self.setup.size), &mut random).await;
        }
        sleep(self.settle_time() + self.detection_time.get()).await;
        self.settle().await;
    }

    /// Nothing, a moment, or a time below or above the detection time.
    fn pause(&self, random: &mut Random) -> Duration {
        let detection = self.detection_time.get();
        random.up_to(&[Duration::ZERO, SECOND, detection, detection, 4 * detection, 4 * detection])
    }

    /// The processes that an operator can act on, in a random order.
    fn shuffled(&self, random: &mut Random) -> Vec<Rc<Process>> {
        let processes =
            random.shuffled(self.setup.size).into_iter().filter_map(|it| self.process(it));
        processes.filter(|process| !process.is_leaving.get()).collect()
    }

    async fn take(self: &Rc<World>, kind: Kind, is_paced: bool, mut random: Random) {
        let random = &mut random;
        let all = self.shuffled(random);
        let Some(process) = all.first().filter(|_| kind != Kind::Start) else {
            let stopped =
                random.shuffled(self.setup.size).into_iter().filter(|it| self.is_stopped(*it));
            let hosts = Vec::from_iter(stopped.take(random.pick(&[1, 1, 2, usize::MAX])));
            return self.start_all(&hosts, random).await;
        };
        let is_healthy = is_paced && self.is_healthy();
        let time = self.pause(random);
        match kind {
            Kind::Start => {}
            Kind::Work => self.work(random.pick(&[10, 10, 60]), random).await,
            Kind::Purge => maps::purge(self, process, random).await,
            Kind::StuckHandlers if is_healthy => calls::answer_beside_stuck(self, &all).await,
            Kind::Session if process.is_awake() => self.add_session(process).await,
            Kind::Deploy => self.deploy(is_healthy, random).await,
            Kind::Drain => {
                self.drain(process, true).await;
                sleep(time).await;
                if random.chance(0.8) {
                    self.drain(process, false).await;
                }
            }
            Kind::Leave if is_healthy && random.chance(0.5) => {
                self.leave_with_writes(process, random).await
            }
            Kind::Leave | Kind::Crash => {
                self.end(process, kind == Kind::Leave, random).await;
                if random.chance(0.5) {
                    sleep(time).await;
                    self.start(process.host).await;
                }
            }
            Kind::ScaleToOne => self.end_all(&all[1..], random).await,
            Kind::ScaleToZero => {
                let shown = self.shown_by_all();
                let count = random.pick(&[1, 2, all.len(), all.len()]).min(all.len());
                self.end_all(&all, random).await;
                sleep(time).await;
                let hosts =
                    Vec::from_iter(random.shuffled(all.len()).iter().map(|it| all[*it].host));
                self.start_all(&hosts[..count], random).await;
                if is_healthy && count == all.len() && hosts.iter().all(|it| self.setup.files[*it])
                {
                    self.expect_everywhere(shown);
                }
            }
            Kind::ReplaceHost | Kind::LoseDisk | Kind::OldVolume => {
                let stopped =
                    random.shuffled(self.setup.size).into_iter().find(|it| self.is_stopped(*it));
                if stopped.is_none() {
                    self.end(process, random.chance(0.5), random).await;
                }
                let host = stopped.unwrap_or(process.host);
                if self.is_stopped(host) {
                    self.change_host(host, kind, random);
                    sleep(time).await;
                    self.start(host).await;
                }
            }
            Kind::ReplaceSeeds => {
                let count = self.seeds.borrow().len();
                let seeds =
                    Vec::from_iter(random.shuffled(self.setup.size).into_iter().take(count));
                self.note(format!("the seeds are {seeds:?}"));
                let stopped =
                    Vec::from_iter(seeds.iter().copied().filter(|it| self.is_stopped(*it)));
                // The manual adds the new hosts with the old seeds.
                if is_paced {
                    self.start_all(&stopped, random).await;
                }
                self.seeds.replace(seeds);
                self.start_all(&stopped, random).await;
                self.deploy(is_healthy && stopped.is_empty(), random).await;
            }
            Kind::Evict => facts::evict(self, process, &all[random.below(all.len())], random).await,
            Kind::Ban => facts::change_ban(self, process, random).await,
            Kind::Forget => facts::forget(self, process).await,
            Kind::Set => facts::set(self, process, random).await,
            Kind::Stall if process.is_awake() => {
                self.freeze(process).await;
                sleep(time).await;
                self.thaw(process);
            }
            Kind::Outage | Kind::Partition | Kind::CutLinks | Kind::WeakLinks => {
                let fault = self.draw_fault(kind, random);
                let number = self.add_fault(fault);
                // Some faults last through the next steps.
                let more = if is_paced { Duration::ZERO } else { 60 * SECOND };
                sleep(time + random.up_to(&[Duration::ZERO, Duration::ZERO, time, more])).await;
                self.end_fault(number);
            }
            // A wrong clock stays in the minority.
            Kind::WrongClock if is_healthy && all.len() >= 4 => {
                let days = random.pick(&[-3_650, -2, 2, 1_000]);
                self.note(format!("the clock of {process} is {days} days ahead"));
                self.has_wrong_clock.set(true);
                self.simulation.set_clock(process.node.address().ip(), days * 86_400_000);
                sleep(25 * SECOND).await;
                let kind = random.pick(&[Kind::Work, Kind::Deploy, Kind::Ban, Kind::Set]);
                Box::pin(self.take(kind, true, random.fork())).await;
                self.settle().await;
                self.simulation.set_clock(process.node.address().ip(), 0);
                sleep(25 * SECOND).await;
            }
            Kind::StuckHandlers | Kind::Session | Kind::Stall | Kind::WrongClock => {}
        }
    }

    async fn work(self: &Rc<World>, count: usize, random: &mut Random) {
        for _ in 0..count {
            let Some(process) = &self.shuffled(random).pop() else { return };
            let Setup { maps, has_messages, has_calls, jobs, .. } = self.setup;
            match random.below(20) {
                0..8 if maps != Maps::Off => maps::write(self, process, random),
                8..11 if has_messages => keys::act(self, process, random),
                11..14 if has_messages => messages::publish_any(self, process, random),
                14..17 if has_calls => calls::act(self, process, random),
                17 | 18 if jobs.is_some() => jobs::act(self, process, random),
                19 => members::set_tag(self, process, random),
                _ => continue,
            }
            keys::check(self, process);
            sleep(Duration::from_millis(2) + random.up_to(&[Duration::ZERO, SECOND / 3])).await;
        }
    }

    async fn start_all(self: &Rc<World>, hosts: &[usize], random: &mut Random) {
        let longest = random.pick(&[Duration::ZERO, SECOND / 50, 2 * SECOND, 15 * SECOND]);
        for &host in hosts {
            if self.is_stopped(host) {
                self.start(host).await;
                sleep(random.up_to(&[Duration::ZERO, longest])).await;
            }
        }
    }

    async fn drain(&self, process: &Process, is_drained: bool) {
        if process.runs() && !process.is_leaving.get() {
            self.note(format!("{process} {}", if is_drained { "drains" } else { "serves" }));
            process.is_drained.set(is_drained);
            let serving = if is_drained { Serving::Draining } else { Serving::Serving };
            // Fails only if the node has stopped.
            _ = process.node.set_serving(serving).await;
        }
    }

    async fn end(&self, process: &Rc<Process>, is_graceful: bool, random: &mut Random) {
        if !is_graceful {
            return self.crash(process, random.chance(0.4)).await;
        }
        if random.chance(0.5) {
            if process.number.is_multiple_of(2) {
                jobs::stop(self, process).await;
            }
            self.drain(process, true).await;
            sleep(SECOND).await;
        }
        self.leave(process, SECOND * random.pick(&[3, 3, 33, 33, 33])).await;
    }

    /// The processes end together or in turn.
    async fn end_all(self: &Rc<World>, processes: &[Rc<Process>], random: &mut Random) {
        let graceful = random.pick(&[0.0, 0.5, 1.0, 1.0]);
        let longest = random.pick(&[Duration::ZERO, SECOND / 10, 8 * SECOND]);
        let mut ends = Vec::new();
        for process in processes {
            let process = Rc::clone(process);
            let (world, is_graceful, mut own) =
                (Rc::clone(self), random.chance(graceful), random.fork());
            ends.push(spawn_local(async move { world.end(&process, is_graceful, &mut own).await }));
            sleep(random.up_to(&[longest])).await;
        }
        for end in ends {
            end.await.expect("a process ends");
        }
    }

    /// Restarts one host after the other. A healthy cluster must keep all that it knows.
    async fn deploy(self: &Rc<World>, is_healthy: bool, random: &mut Random) {
        let (shown, all) = (self.shown_by_all(), self.shuffled(random));
        let waits = is_healthy || random.chance(0.7);
        for process in &all {
            self.end(process, true, random).await;
            sleep(random.up_to(&[Duration::ZERO, SECOND])).await;
            self.start(process.host).await;
            let Some(new) = self.process(process.host).filter(|_| waits) else { continue };
            let catching_up = async {
                while all.len() > 1 && !new.has_peer() || new.node.catching_up().await.is_some() {
                    sleep(SAMPLE).await;
                }
            };
            if timeout(2 * self.settle_time(), catching_up).await.is_err() {
                return self.note(format!("the deploy stops at {new}"));
            }
        }
        if is_healthy {
            self.expect_everywhere(shown);
        }
    }

    /// In a healthy cluster, everybody gets the last writes of a member that leaves, and none of its
    /// keys.
    pub(crate) async fn leave_with_writes(
        self: &Rc<World>,
        process: &Rc<Process>,
        random: &mut Random,
    ) {
        if self.setup.has_messages {
            messages::publish(self, process, 10);
        }
        if self.setup.maps != Maps::Off {
            maps::write(self, process, random);
        }
        let leave = self.leave(process, 3 * SECOND).await;
        let is_whole = leave.is_some_and(|leave| leave.complete && leave.writes_delivered);
        ensure!(self, Leave, is_whole, "{process}: {leave:?}");
        sleep(2 * SECOND).await;
        for reader in self.running() {
            let status = reader.node.member(process.node.name()).map(|member| member.status());
            let has_key = reader.node.store().get(process.node.name(), keys::PROCESS).is_some();
            let is_right = status == Some(headcount::Status::Left) && !has_key;
            ensure!(self, Leave, is_right, "{process} is {status:?} at {reader}");
            ensure!(
                self,
                Leave,
                messages::has_last(self, &reader, process),
                "{reader} lacks a message"
            );
        }
        self.expect_everywhere(process.holdings.borrow().shown.clone());
    }

    /// Gives a stopped host an old volume, or an empty disk. A replacement also has another name or
    /// address.
    fn change_host(&self, number: usize, kind: Kind, random: &mut Random) {
        let mut volume = Default::default();
        {
            let (host, unique) =
                (&mut self.hosts.borrow_mut()[number], self.processes.borrow().len());
            if kind == Kind::OldVolume && !host.volumes.is_empty() {
                volume = host.volumes[random.below(host.volumes.len())].clone();
            } else if kind == Kind::ReplaceHost {
                host.volumes.clear();
                let is_renamed = number >= self.setup.voters && random.chance(0.7);
                if is_renamed {
                    host.name = format!("n{number}-{unique}");
                }
                // A fixed seed changes with the step that replaces the seeds.
                let is_fixed =
                    self.setup.seeds == Seeds::Fixed(1) && self.seeds.borrow().contains(&number);
                if !is_fixed && (!is_renamed || random.chance(0.5)) {
                    host.silent_ips.extend(random.chance(0.5).then_some(host.ip));
                    host.ip =
                        [127, 1 + (unique / 256) as u8, unique as u8, number as u8 + 1].into();
                    let ip = host.ip;
                    host.silent_ips.retain(|silent| *silent != ip);
                }
            }
            self.note(format!("{kind:?} for host {number}, as {} at {}", host.name, host.ip));
        }
        self.set_disk(number, volume.0, volume.1);
        doubts::lose_memory(self, number, kind == Kind::ReplaceHost);
    }

    fn draw_fault(&self, kind: Kind, random: &mut Random) -> crate::world::Fault {
        let hosts = random.shuffled(self.setup.size);
        let count = random.pick(&[1, 1, hosts.len() / 2]);
        let (side, rest) = hosts.split_at(count);
        let cut = Link { cut: true, ..Link::default() };
        let weak = [
            Link { loss: random.pick(&[0.1, 0.3, 1.0]), ..Link::default() },
            Link { delay: random.up_to(&[SECOND / 10, SECOND]), ..Link::default() },
            Link { bytes_per_s: Some(random.pick(&[8_000, 125_000])), ..Link::default() },
        ];
        match (kind, random.below(4)) {
            (Kind::Outage, _) => (between(&hosts, &hosts), cut),
            (Kind::Partition, 0) => (between(side, rest), Link { rejects: true, ..cut }),
            (Kind::Partition, _) => (between(side, rest), cut),
            (Kind::CutLinks, 0 | 1) => (between(side, &rest[..1]), cut),
            (Kind::CutLinks, way) => {
                let mut pairs = between(side, rest);
                pairs.retain(|(from, _)| side.contains(from) == (way == 2));
                (pairs, cut)
            }
            (_, 0 | 1) => (between(side, rest), random.pick(&weak)),
            _ => (between(&hosts, &hosts), random.pick(&weak)),
        }
    }

    /// Returns the number of the fault.
    pub(crate) fn add_fault(&self, (pairs, link): crate::world::Fault) -> usize {
        let number = self.report.borrow().log.len();
        let shown =
            if pairs.len() > 12 { format!("{} links", pairs.len()) } else { format!("{pairs:?}") };
        self.note(format!("fault {number}: {shown} {link:?}"));
        self.is_calm.set(false);
        self.faults.borrow_mut().insert(number, (pairs, link));
        self.apply_network();
        number
    }

    fn end_fault(&self, number: usize) {
        self.note(format!("fault {number} ends"));
        self.faults.borrow_mut().remove(&number);
        self.apply_network();
    }
}

/// The links between two groups of hosts, in both directions.
pub(crate) fn between(one: &[usize], other: &[usize]) -> Vec<(usize, usize)> {
    let pairs = one.iter().flat_map(|a| other.iter().flat_map(move |b| [(*a, *b), (*b, *a)]));
    std::collections::BTreeSet::from_iter(pairs.filter(|(from, to)| from != to))
        .into_iter()
        .collect()
}
