//! Random schedules: candidates and arbiters whose clocks drift, which stand still, and which lose,
//! repeat and delay messages. There is never more than one leader, always one soon after all is
//! calm, and what a leader tells its clients is as if there were a single one.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

mod register;

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_lead::{
    Answer, ArbiterError, Campaign, Candidate, Claim, Decision, Desk, GrantedSeat, Token,
};
use headcount_state::Time;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use register::{Request, Service};

const LEASE: Duration = Duration::from_secs(1);
const MS: u64 = 1_000;
/// Faults end here.
const CALM: u64 = 30_000 * MS;
const END: u64 = 40_000 * MS;

/// What must be done besides asking a [`Desk`] and a [`Campaign`].
#[derive(Clone, Copy, Debug, PartialEq)]
enum Omitted {
    Nothing,
    /// A server that begins to lead the others takes a new desk.
    NewDesk,
    /// It counts leases from when an earlier one can have renewed them last.
    LastRenewal,
    /// The log grants a seat only if it is still the one that was decided about.
    Replaces,
    /// A leader stops when its lease is over, though the arbiter has not said so.
    Deadline,
    /// The resource refuses requests with an older token than it has seen.
    Fencing,
}

enum Event {
    Wake(usize),
    /// A claim arrives at a server.
    Claim {
        server: usize,
        ask: Ask,
    },
    /// The server has made sure that it leads, and decides.
    Decide {
        server: usize,
        term: u64,
        ask: Ask,
    },
    /// The others have the entry.
    Commit {
        server: usize,
        term: u64,
        ask: Ask,
        replaces: Option<Token>,
    },
    Answer {
        ask: Ask,
        answer: Result<Answer, ArbiterError>,
    },
    Elect,
    Pause,
    /// Of the service that the leader runs.
    Client(usize),
    AskDisk(usize),
    Disk(Request),
    DiskAnswers(Request),
}

#[derive(Clone)]
struct Ask {
    node: usize,
    number: u64,
    claim: Claim,
}

/// A clock that drifts, and a process that may stand still.
struct Host {
    rate: f64,
    paused_until: u64,
}

impl Host {
    fn new(random: &mut Xoshiro256PlusPlus) -> Host {
        Host { rate: random.random_range(0.92..1.08), paused_until: 0 }
    }

    fn local(&self, now: u64) -> Time {
        Time::ZERO + Duration::from_micros(now).mul_f64(self.rate)
    }
}

struct World {
    omitted: Omitted,
    random: Xoshiro256PlusPlus,
    now: u64,
    events: BTreeMap<(u64, u64), Event>,
    last_event: u64,
    nodes: Vec<(Host, Campaign)>,
    /// The number of the claim that each node waits for.
    asked: Vec<u64>,
    servers: Vec<(Host, Desk)>,
    leader: usize,
    term: u64,
    /// When a leader last began to make sure that it leads. A majority has heard it since, if it
    /// went on.
    heard: u64,
    seat: Option<GrantedSeat>,
    last_token: u64,
    /// The token of each leader so far.
    led: Vec<Token>,
    service: Service,
}

fn campaign(node: usize, term: u64) -> Campaign {
    let candidate = Candidate { name: node.to_string(), term };
    Campaign::new(Claim { group: "g".to_owned(), candidate, lease: LEASE })
}

impl World {
    fn new(seed: u64, omitted: Omitted) -> World {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let nodes = (0..3).map(|node| (Host::new(&mut random), campaign(node, 0))).collect();
        let servers = (0..3).map(|_| (Host::new(&mut random), Desk::new(Time::ZERO))).collect();
        let mut world = World {
            omitted,
            random,
            now: 0,
            events: BTreeMap::new(),
            last_event: 0,
            nodes,
            asked: vec![0; 3],
            servers,
            leader: 0,
            term: 1,
            heard: 0,
            seat: None,
            last_token: 0,
            led: Vec::new(),
            service: Service::new(3),
        };
        (0..3).for_each(|node| world.after(0, Event::Wake(node)));
        world.after(0, Event::Elect);
        world.after(0, Event::Pause);
        world.start_clients();
        world
    }

    fn after(&mut self, delay: u64, event: Event) {
        self.last_event += 1;
        self.events.insert((self.now + delay, self.last_event), event);
    }

    fn is_calm(&self) -> bool {
        self.now >= CALM
    }

    /// Sends a message: it may get lost, and arrive late or twice.
    fn send(&mut self, event: impl Fn() -> Event) {
        let copies = match self.random.random_range(0..20) {
            _ if self.is_calm() => 1,
            0..3 => 0,
            3 => 2,
            _ => 1,
        };
        for _ in 0..copies {
            let late = !self.is_calm() && self.random.random_ratio(1, 10);
            let delay = self.random.random_range(0..if late { 3_000 * MS } else { 5 * MS });
            self.after(delay, event());
        }
    }

    /// The leaders at this moment.
    fn leaders(&self) -> Vec<Token> {
        (0..self.nodes.len()).filter_map(|node| self.token_of(node)).collect()
    }

    /// The token with which a node leads.
    fn token_of(&self, node: usize) -> Option<Token> {
        let (host, campaign) = &self.nodes[node];
        let stops_in_time = self.omitted != Omitted::Deadline;
        campaign.leads(if stops_in_time { host.local(self.now) } else { Time::ZERO })
    }

    fn wake(&mut self, node: usize) {
        let (host, campaign) = &mut self.nodes[node];
        let now = host.local(self.now);
        if campaign.deadline().is_some_and(|until| until <= now) {
            *campaign = self::campaign(node, self.last_event);
        }
        if let Some(claim) = campaign.poll_claim(now).cloned() {
            self.asked[node] = self.last_event;
            let ask = Ask { node, number: self.last_event, claim };
            let timeout = campaign.answer_timeout().min(LEASE).as_micros() as u64;
            let problem = ArbiterError::Unreachable("timeout".to_owned());
            self.after(timeout, Event::Answer { ask: ask.clone(), answer: Err(problem) });
            let server = match self.is_calm() || self.random.random_ratio(9, 10) {
                true => self.leader,
                false => self.random.random_range(0..3),
            };
            self.send(|| Event::Claim { server, ask: ask.clone() });
        }
        self.after(10 * MS, Event::Wake(node));
    }

    fn decide(&mut self, server: usize, term: u64, ask: Ask) {
        // The desk belongs to the term in which this server leads now.
        if (self.leader, self.term) != (server, term) {
            return;
        }
        let (host, desk) = &mut self.servers[server];
        match desk.decide(host.local(self.now), &ask.claim, self.seat.as_ref()) {
            Decision::Answer(answer) => {
                self.send(|| Event::Answer { ask: ask.clone(), answer: Ok(answer.clone()) });
            }
            Decision::Grant { replaces } => {
                let delay = self.random.random_range(0..20 * MS);
                self.after(delay, Event::Commit { server, term, ask, replaces });
            }
        }
    }

    /// Until when the host that handles this event stands still.
    fn paused_until(&self, event: &Event) -> u64 {
        match event {
            Event::Wake(node)
            | Event::AskDisk(node)
            | Event::Answer { ask: Ask { node, .. }, .. } => self.nodes[*node].0.paused_until,
            Event::Claim { server, .. } | Event::Decide { server, .. } => {
                self.servers[*server].0.paused_until
            }
            _ => 0,
        }
    }

    fn run(&mut self, event: Event) {
        let paused_until = self.paused_until(&event);
        if paused_until > self.now {
            return self.after(paused_until - self.now, event);
        }
        match event {
            Event::Wake(node) => self.wake(node),
            Event::Claim { server, ask } if server == self.leader => {
                self.heard = self.now;
                let (term, delay) = (self.term, self.random.random_range(0..2 * MS));
                self.after(delay, Event::Decide { server, term, ask });
            }
            Event::Claim { .. } => {}
            Event::Decide { server, term, ask } => self.decide(server, term, ask),
            Event::Commit { server, term, ask, replaces } => {
                // The entry of an earlier leader may be in the logs of the others, or not.
                if term < self.term && self.random.random() {
                    return;
                }
                let token = self.seat.as_ref().map(|seat| seat.token);
                if token == replaces || self.omitted == Omitted::Replaces {
                    self.last_token += 1;
                    let (holder, token) = (ask.claim.candidate.clone(), Token(self.last_token));
                    self.seat = Some(GrantedSeat { holder, token, lease: LEASE });
                }
                self.decide(server, term, ask);
            }
            Event::Answer { ask, answer } => {
                // The node waits for the answer to its last claim only.
                if self.asked[ask.node] != ask.number {
                    return;
                }
                self.asked[ask.node] = 0;
                let (host, campaign) = &mut self.nodes[ask.node];
                campaign.answered(host.local(self.now), answer);
            }
            Event::Client(client) => self.client(client),
            Event::AskDisk(node) => self.ask_disk(node),
            Event::Disk(request) => self.disk(request),
            Event::DiskAnswers(answer) => self.disk_answers(&answer),
            Event::Elect => {
                if !self.is_calm() {
                    self.elect();
                    let delay = self.random.random_range(0..6_000 * MS);
                    self.after(delay, Event::Elect);
                }
            }
            Event::Pause => self.pause_a_host(),
        }
    }

    fn pause_a_host(&mut self) {
        if !self.is_calm() {
            let until = self.now + self.random.random_range(0..3_000 * MS);
            match self.random.random_range(0..6) {
                server @ 0..3 => self.servers[server].0.paused_until = until,
                node => self.nodes[node - 3].0.paused_until = until,
            }
            let delay = self.random.random_range(0..4_000 * MS);
            self.after(delay, Event::Pause);
        }
    }

    /// Another server leads. It has applied all entries that are in the log.
    fn elect(&mut self) {
        let pending = self.events.extract_if(.., |_, event| matches!(event, Event::Commit { .. }));
        let pending: Vec<Event> = pending.map(|(_, event)| event).collect();
        pending.into_iter().for_each(|event| self.run(event));
        (self.leader, self.term) = (self.random.random_range(0..3), self.term + 1);
        if self.omitted != Omitted::NewDesk {
            let heard = if self.omitted == Omitted::LastRenewal { 0 } else { self.heard };
            let (host, desk) = &mut self.servers[self.leader];
            *desk = Desk::new(host.local(heard));
        }
    }
}

/// Runs a schedule. Returns what went wrong.
fn check(seed: u64, omitted: Omitted) -> Result<usize, String> {
    let mut world = World::new(seed, omitted);
    while let Some(((at, _), event)) = world.events.pop_first() {
        if at > END {
            break;
        }
        world.now = at;
        world.run(event);
        let leaders = world.leaders();
        if leaders.len() > 1 {
            return Err(format!("{at} us: two leaders, {leaders:?}"));
        }
        if let Some(token) = leaders.first()
            && world.led.last() != Some(token)
        {
            if world.led.last() > Some(token) {
                return Err(format!("{at} us: {token} leads after {:?}", world.led));
            }
            world.led.push(*token);
        }
    }
    if world.leaders().is_empty() {
        return Err("nobody leads although all is calm".to_owned());
    }
    match world.service.is_linearizable() {
        true => Ok(world.led.len()),
        false => Err("clients saw an old value after a newer one".to_owned()),
    }
}

#[test]
fn no_schedule_has_two_leaders_or_a_stale_value() {
    let seeds = headcount_tiers::seeds(0..50, 1_000);
    let runs = seeds.end - seeds.start;
    let mut changes = 0;
    for seed in seeds {
        changes +=
            check(seed, Omitted::Nothing).map_err(|why| format!("seed {seed}: {why}")).unwrap();
    }
    assert!(changes as u64 > runs * 3, "the schedules change the leader often: {changes}");
}

#[test]
fn omitting_any_safety_rule_causes_a_violation() {
    let rules = [Omitted::NewDesk, Omitted::LastRenewal, Omitted::Replaces, Omitted::Deadline];
    for omitted in rules {
        let problem = (0..1_000).find_map(|seed| check(seed, omitted).err()).unwrap_or_default();
        assert!(problem.contains("two leaders"), "without {omitted:?}: {problem:?}");
    }
    let problem = (0..1_000).find_map(|seed| check(seed, Omitted::Fencing).err());
    assert!(problem.is_some_and(|problem| problem.contains("an old value")));
}
