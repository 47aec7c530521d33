//! A zone outage is detected almost as fast as one dead host, and a partition that heals stays
//! safe.

use std::time::Duration;

use headcount_fanout::Ring;
use headcount_state::{Claim, Evidence, MemberId, Reason, Status, Update, Version, Witnesses};
use headcount_wire::{Body, Process};

use crate::net::{self, Net, config, id};
use crate::observers::{OBSERVERS, events_about_others, is_accusation, is_failed, secs, times};

#[test]
fn a_zone_outage_is_known_in_seconds_and_few_verdicts_are_verified() {
    let nodes = 100;
    for dead in [33, 50] {
        let mut net = Net::warmed_up(nodes);
        let zone: Vec<usize> = (nodes - dead..nodes).collect();
        zone.iter().for_each(|node| drop(net.kill(*node)));
        let killed = net.now;
        net.run(secs(10));
        let known_to_all = |member: &usize| {
            let failed = times(&net, *member, is_failed);
            assert_eq!(failed.len(), nodes - dead, "n{member}, one of {dead}");
            failed.values().max().expect("survivors").since(killed)
        };
        let mut took: Vec<Duration> = zone.iter().map(known_to_all).collect();
        took.sort();
        assert!(took[dead / 2] <= secs(7), "{took:?}");
        let verified: u64 = net.engines.iter().flatten().map(|it| it.stats().verifications).sum();
        assert!(verified as usize * 3 <= dead * (nodes - dead), "{verified} with {dead} dead");
        assert_eq!(events_about_others(&net, is_accusation, &zone), Vec::<String>::new());
    }
}

#[test]
fn a_ping_to_a_suspect_carries_no_accusations_of_others() {
    let mut net = Net::warmed_up(20);
    (12..20).for_each(|node| drop(net.kill(node)));
    net.run(secs(10));
    let mut pings = 0;
    for (at, _, datagram) in &net.log {
        let Body::Ping { target: Some(target), .. } = datagram.body else { continue };
        let claims = datagram.updates.iter().map(|update| update.claim);
        let (own, others): (Vec<Claim>, Vec<Claim>) =
            claims.partition(|claim| Process::of(claim.id, claim.life().instance) == target);
        pings += own.len();
        assert!(own.is_empty() || others.is_empty(), "{at}: {others:?}");
    }
    assert!(pings >= 8, "{pings}");
}

/// The partition ends while the suspicions and the verdicts of its sides are spreading.
#[cfg(feature = "system-tests")]
#[test]
fn no_member_fails_on_its_own_side_whenever_a_partition_heals() {
    let side = |node: usize| node < 20;
    for (lasts_ms, is_one_way) in [(3_500, false), (4_500, false), (5_500, false), (8_000, true)] {
        let mut net = Net::warmed_up(60);
        net.passes = Box::new(move |from, to| side(from) == side(to) || (is_one_way && side(from)));
        net.run(Duration::from_millis(lasts_ms));
        net.passes = Box::new(|_, _| true);
        net.run(secs(10));
        for member in 0..60 {
            let mut failed_at = times(&net, member, is_failed).into_keys();
            let own_side = failed_at.find(|node| side(*node) == side(member));
            assert_eq!(own_side, None, "n{member} after {lasts_ms} ms");
        }
    }
}

/// Witnesses on the same side of a partition prove nothing about the other side.
#[test]
fn the_verdicts_of_a_partitioned_node_name_no_witness() {
    let mut net = Net::warmed_up(40);
    net.passes = Box::new(|from, to| (from < 10) == (to < 10));
    net.run(secs(15));
    let sent = net.log.iter().filter(|(_, from, _)| *from < 10).flat_map(|(_, _, it)| &it.updates);
    let verdicts = sent.filter(|update| update.claim.status() == Status::Failed);
    let witnessed: Vec<bool> = verdicts
        .filter_map(|update| Some(update.evidence?.witnesses != Witnesses::of(update.accuser)))
        .collect();
    assert!(witnessed.len() >= 30 && !witnessed.contains(&true), "{witnessed:?}");
}

/// A dead member, and a node that knows of it only what the test sends.
struct Bystander {
    net: Net,
    node: usize,
    observers: Vec<MemberId>,
    /// A datagram that the member sent before it died.
    last_datagram: Vec<u8>,
}

const DEAD: usize = 11;

impl Bystander {
    fn new() -> Bystander {
        let mut net = Net::warmed_up(40);
        let ring = Ring::new(net.engine(0).table(), OBSERVERS);
        let observers = ring.observers(id(DEAD), OBSERVERS, |_| false);
        let is_bystander = |node: &usize| *node != DEAD && !observers.contains(&id(*node));
        let node = (0..40).find(is_bystander).expect("a node");
        let body = Body::Gossip { table: None };
        let last_datagram = net::datagram(&net.kill(DEAD), config().cluster, &body, &[]);
        net.drop_updates = true;
        net.run(secs(3));
        Bystander { net, node, observers, last_datagram }
    }

    fn claim(&mut self, member: MemberId) -> Claim {
        self.net.engine(self.node).table().get(member).expect("a record").claim
    }

    fn receive(&mut self, update: Update) {
        let sender = (0..40).find(|node| id(*node) == self.observers[0]).expect("an observer");
        let body = Body::Gossip { table: None };
        let datagram = net::datagram(self.net.engine(sender), config().cluster, &body, &[update]);
        let now = self.net.now;
        self.net.engine(self.node).receive(now, net::address(sender), &datagram);
    }

    /// The first observer accuses the member. It counts as one of the witnesses.
    fn receive_accusation(&mut self, member: MemberId, status: Status, witnesses: usize) {
        let witnesses = Witnesses::of(self.observers[..witnesses].iter().copied());
        let evidence = Some(Evidence { reason: Reason::Silent, last_ack_age: secs(5), witnesses });
        let claim = Update::claim(self.claim(member).with_status(status));
        self.receive(Update { accuser: Some(self.observers[0]), evidence, ..claim });
    }

    /// Members that are not among the witnesses refute accusations.
    fn receive_refutations(&mut self, count: usize) {
        for observer in 4..4 + count {
            let claim = self.claim(self.observers[observer]);
            let version =
                Version::new(claim.life(), claim.version.incarnation() + 1, Status::Alive);
            self.receive(Update::claim(Claim { version, ..claim }));
        }
    }

    /// Whether a verdict without further witnesses is accepted at once, this long after a
    /// suspicion.
    fn accepts_verdict(mut self, suspicion_witnesses: usize, after_ms: u64) -> bool {
        self.receive_accusation(id(DEAD), Status::Suspect, suspicion_witnesses);
        self.net.run(Duration::from_millis(after_ms));
        self.receive_accusation(id(DEAD), Status::Failed, 1);
        self.net.status(self.node, DEAD) == Some(Status::Failed)
    }
}

#[test]
fn a_verdict_is_accepted_if_a_witnessed_suspicion_preceded_the_last_pings() {
    assert!(Bystander::new().accepts_verdict(2, 700));
    assert!(!Bystander::new().accepts_verdict(2, 500), "the suspicion came too late");
    assert!(!Bystander::new().accepts_verdict(1, 700), "nobody confirmed the suspicion");
}

#[test]
fn a_verdict_with_a_witnessed_suspicion_is_verified_after_any_refutation() {
    let mut bystander = Bystander::new();
    bystander.receive_refutations(1);
    assert!(!bystander.accepts_verdict(2, 700));
}

#[test]
fn a_verdict_with_a_witnessed_suspicion_is_verified_if_the_member_was_heard() {
    let mut bystander = Bystander::new();
    let Bystander { net, node, last_datagram, .. } = &mut bystander;
    let now = net.now;
    net.engine(*node).receive(now, net::address(DEAD), last_datagram);
    assert!(!bystander.accepts_verdict(2, 700));
}

#[test]
fn a_verdict_with_a_witnessed_suspicion_is_verified_if_its_accuser_is_suspected() {
    let mut bystander = Bystander::new();
    bystander.receive_accusation(bystander.observers[0], Status::Suspect, 1);
    assert!(!bystander.accepts_verdict(3, 700));
}

#[test]
fn a_verdict_of_silence_without_a_known_suspicion_is_verified_whatever_its_witnesses() {
    let mut bystander = Bystander::new();
    bystander.receive_accusation(id(DEAD), Status::Failed, 3);
    assert_eq!(bystander.net.status(bystander.node, DEAD), Some(Status::Suspect));
}
