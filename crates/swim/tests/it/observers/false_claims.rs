//! False claims of a broken node, some in the name of others: no member that answers fails.

use std::time::Duration;

use headcount_fanout::Ring;
use headcount_state::{Evidence, MemberId, Reason, Status, Update, Witnesses};
use headcount_swim::Event;
use headcount_wire::{Body, Target};

use crate::net::{self, Net, config, id};
use crate::observers::{OBSERVERS, events_about_others, is_failed, secs, times};

/// The false claims that a broken node sends about all others.
#[derive(Clone, Copy, Debug)]
struct Attack {
    nodes: usize,
    /// Number of rounds, one second apart.
    rounds: usize,
    reason: Option<Reason>,
    last_ack_age: Duration,
    /// Whether suspicions come first, and for how long.
    suspects_for: Option<Duration>,
    /// The accuser in the claims: the broken node or another one.
    accuser: Option<usize>,
    age: Duration,
    /// Whether the accused members receive the claims too.
    to_accused: bool,
}

/// The broken node.
const BROKEN: usize = 5;

/// The broken node sends claims about all members to all members.
fn run(attack: Attack) -> Net {
    let mut net = Net::warmed_up(attack.nodes);
    let invented = Witnesses::of((0..3).map(|n| MemberId::of(&format!("nobody {n}"))));
    let evidence = attack.reason.map(|reason| Evidence {
        reason,
        last_ack_age: attack.last_ack_age,
        witnesses: invented,
    });
    for _ in 0..attack.rounds {
        let phases = attack.suspects_for.map(|wait| (Status::Suspect, wait));
        for (status, wait) in phases.into_iter().chain([(Status::Failed, Duration::ZERO)]) {
            for at in (0..attack.nodes).filter(|at| *at != BROKEN) {
                for of in (0..attack.nodes).filter(|of| *of != BROKEN) {
                    if of == at && !attack.to_accused {
                        continue;
                    }
                    send_claim(&mut net, at, of, status, attack, evidence);
                }
            }
            net.run(wait);
        }
        net.run(secs(1).saturating_sub(attack.suspects_for.unwrap_or_default()));
    }
    net.run(secs(10));
    net
}

fn send_claim(
    net: &mut Net,
    at: usize,
    of: usize,
    status: Status,
    attack: Attack,
    evidence: Option<Evidence>,
) {
    // The claim is about the current life and incarnation: the broken node receives gossip.
    let Some(record) = net.engine(at).table().get(id(of)) else { return };
    let update = Update {
        age: attack.age,
        accuser: attack.accuser.map(id),
        evidence,
        ..Update::claim(record.claim.with_status(status))
    };
    let now = net.now;
    let body = Body::Gossip { table: None };
    let sender = net.engines[BROKEN].as_ref().expect("a running node");
    let datagram = net::datagram(sender, config().cluster, &body, &[update]);
    net.engine(at).receive(now, net::address(BROKEN), &datagram);
    net.pump(at);
}

/// Attacks over many seconds, in all variations.
fn attacks() -> Vec<Attack> {
    let base = Attack {
        nodes: 12,
        rounds: 20,
        reason: None,
        last_ack_age: secs(6),
        suspects_for: None,
        accuser: Some(BROKEN),
        age: Duration::ZERO,
        to_accused: false,
    };
    let reasons = [None, Some(Reason::Silent), Some(Reason::Refused), Some(Reason::Link)];
    let mut all = Vec::new();
    for reason in reasons {
        let base = Attack { reason, ..base };
        for (suspects_for, to_accused) in [
            (None, false),
            (None, true),
            (Some(Duration::from_millis(10)), false),
            (Some(secs(2)), false),
            (Some(secs(2)), true),
        ] {
            all.push(Attack { suspects_for, to_accused, ..base });
        }
        all.push(Attack { last_ack_age: Duration::ZERO, accuser: None, ..base });
        all.push(Attack { last_ack_age: Duration::MAX, accuser: Some(7), ..base });
        all.push(Attack { age: secs(3), ..base });
        all.push(Attack { age: secs(600), ..base });
        all.push(Attack { nodes: 40, rounds: 8, suspects_for: Some(secs(2)), ..base });
    }
    all.push(Attack { rounds: 60, ..base });
    all
}

/// Descriptions of the attacks by which a live member failed at a healthy node.
fn successful(attacks: impl IntoIterator<Item = Attack>) -> Vec<String> {
    let mut successful = Vec::new();
    for attack in attacks {
        let failures = events_about_others(&run(attack), is_failed, &[BROKEN]);
        let first = failures.first();
        successful
            .extend(first.map(|first| format!("{attack:?}: {} times, {first}", failures.len())));
    }
    successful
}

#[cfg(feature = "system-tests")]
#[test]
fn a_broken_node_cannot_make_live_members_fail() {
    assert_eq!(successful(attacks()), Vec::<String>::new());
}

#[test]
fn a_single_false_claim_cannot_make_a_live_member_fail() {
    let bad_link = |attack: &Attack| attack.reason == Some(Reason::Link);
    let once = attacks().into_iter().filter(|attack| !bad_link(attack));
    let once = once.map(|attack| Attack { rounds: 1, ..attack });
    assert_eq!(successful(once), Vec::<String>::new());
}

#[test]
fn a_failure_with_witnesses_that_do_not_observe_the_member_is_verified() {
    for lives in [true, false] {
        let mut net = Net::warmed_up(40);
        let attack = Attack { nodes: 40, rounds: 1, ..attacks()[5] };
        let evidence = Evidence {
            reason: Reason::Silent,
            last_ack_age: secs(6),
            witnesses: Witnesses::of([MemberId::of("nobody"), MemberId::of("no one")]),
        };
        if !lives {
            net.kill(11);
        }
        // The receiver does not observe the member, and so has no evidence of its own.
        let ring = Ring::new(net.engine(0).table(), OBSERVERS);
        let observers = ring.observers(id(11), OBSERVERS, |_| false);
        let at = (0..40).find(|at| *at != 11 && !observers.contains(&id(*at))).expect("a node");
        let verifications = net.engine(at).stats().verifications;
        send_claim(&mut net, at, 11, Status::Failed, attack, Some(evidence));
        assert_eq!(net.status(at, 11), Some(Status::Suspect), "suspect during the verification");
        assert_eq!(net.engine(at).stats().verifications, verifications + 1);
        net.run(secs(4));
        let expected = if lives { Status::Alive } else { Status::Failed };
        assert_eq!(net.status(at, 11), Some(expected));
        net.run(secs(8));
        for at in (0..40).filter(|at| *at != 11) {
            assert_eq!(net.status(at, 11), Some(expected), "at {at}");
        }
        assert_eq!(times(&net, 11, is_failed).is_empty(), lives);
    }
}

#[test]
fn a_member_that_answers_does_not_fail_even_if_it_never_learns_of_its_suspicion() {
    let mut net = Net::warmed_up(12);
    // Pings and acks get through, but no updates.
    net.drop_updates = true;
    let attack = attacks()[0];
    let evidence = Evidence {
        reason: Reason::Silent,
        last_ack_age: secs(6),
        witnesses: Witnesses::of([id(BROKEN)]),
    };
    send_claim(&mut net, 0, 1, Status::Suspect, attack, Some(evidence));
    assert_eq!(net.status(0, 1), Some(Status::Suspect));
    net.run(secs(3));
    assert_eq!(net.status(0, 1), Some(Status::Suspect), "attack did not refute");
    let verifications = net.engine(0).stats().verifications;
    send_claim(&mut net, 0, 1, Status::Failed, attack, Some(evidence));
    assert_eq!(net.engine(0).stats().verifications, verifications + 1);
    net.run(secs(8));
    assert_eq!(events_about_others(&net, is_failed, &[]), Vec::<String>::new());
}

#[test]
fn a_member_that_sends_frames_over_a_stream_passes_a_verification_whose_pings_get_lost() {
    let mut net = Net::warmed_up(12);
    (net.streams, net.datagrams_pass) = (false, Box::new(|from, _| from != 0));
    send_claim(&mut net, 0, 1, Status::Failed, attacks()[0], None);
    net.streams = true;
    net.join(1, 0);
    net.streams = false;
    net.run(secs(3));
    assert_eq!(net.status(0, 1), Some(Status::Alive));
}

/// The first observer of a member receives a suspicion just before its next ping, when its own last
/// ack is old. It reaches only one other observer, whose last ack is nearly as old.
#[test]
fn a_suspicion_can_be_refuted_for_a_while_however_old_the_last_ack_is() {
    let mut net = Net::in_turns(12);
    let ring = Ring::new(net.engine(0).table(), OBSERVERS);
    let observers: Vec<usize> =
        ring.observers(id(1), OBSERVERS, |_| false).iter().map(node_at).collect();
    let subject = Target::of(id(1), net.engine(1).table().own_life()).process;
    let pinged = |net: &Net, by: usize| {
        let ping =
            |body: &Body| matches!(body, Body::Ping { target, .. } if *target == Some(subject));
        let mut pings = net.log.iter().filter(|(_, at, d)| *at == by && ping(&d.body));
        pings.next_back().map(|(at, _, _)| *at)
    };
    let first = observers[0];
    let end = net.now + secs(9);
    assert!(net.run_until(end, |net| pinged(net, first).is_some()));
    net.run(Duration::from_millis(6_900));
    let others = observers.iter().copied().filter(|at| *at != first);
    let next = others.min_by_key(|at| pinged(&net, *at)).expect("seven others");
    net.passes = Box::new(move |from, to| {
        from != 1 && to != 1 && (from == first) <= (to == next) && (to == first) <= (from == next)
    });
    let suspected = net.now;
    let evidence = Evidence {
        reason: Reason::Silent,
        last_ack_age: secs(6),
        witnesses: Witnesses::of([id(BROKEN)]),
    };
    send_claim(&mut net, first, 1, Status::Suspect, attacks()[0], Some(evidence));
    net.run(secs(3));
    let failed = *times(&net, 1, is_failed).get(&first).expect("a failure");
    assert!(
        failed.since(suspected) >= config().detection_time / 4,
        "after {:?}",
        failed.since(suspected)
    );
}

/// The broken node sends claims in which its victims themselves are the accusers.
#[test]
fn a_forged_accusation_starts_no_link_test() {
    let mut net = Net::warmed_up(12);
    let evidence = Evidence {
        reason: Reason::Silent,
        last_ack_age: secs(3),
        witnesses: Witnesses::of([id(BROKEN)]),
    };
    for victim in [0, 2, 7] {
        let forged = Attack { accuser: Some(victim), ..attacks()[0] };
        send_claim(&mut net, victim, 1, Status::Suspect, forged, Some(evidence));
        net.run(secs(1));
    }
    net.run(secs(9));
    let refuted = |event: &Event| matches!(event, Event::Refuted(_));
    assert!(!times(&net, 1, refuted).is_empty());
    let link_tests: u64 = net.engines.iter().flatten().map(|e| e.stats().link_tests).sum();
    assert_eq!(link_tests, 0);
}

fn node_at(member: &MemberId) -> usize {
    (0..40).find(|at| id(*at) == *member).expect("one of them")
}
