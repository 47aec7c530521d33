//! Joins, leaves and restarts, as all members see them.

use std::time::Duration;

use crate::net::{self, Net, address, config, id, identity, name};
use headcount_state::{Name, OwnAttributes, Serving, Standing, Status, Time};
use headcount_swim::{Config, Engine, Event, SeedError, Stored, StoredMember};
use headcount_wire::{Body, ClusterId};

#[test]
fn nodes_that_join_through_one_seed_know_each_other() {
    let mut net = Net::converged(8, &config());
    let view_id = net.engine(0).table().summary().view_id;
    net.run(Duration::from_secs(20));
    let now = net.now;
    for node in 0..8 {
        let engine = net.engine(node);
        assert_eq!(engine.table().summary().view_id, view_id);
        assert!(engine.agreement(now).is_complete(), "{:?}", engine.agreement(now));
    }
    assert!(net.events.iter().all(|(_, _, event)| matches!(event, Event::Agreed { .. })));
}

#[test]
fn a_bootstrapped_cluster_has_converged_and_gossips_nothing() {
    let nodes = 8;
    let mut net = Net::new(nodes, &config());
    let own_record =
        |engine: &Engine| engine.table().records().map(|r| r.update(Time::ZERO)).next();
    let all: Vec<_> = net.engines.iter().flatten().filter_map(own_record).collect();
    for node in 0..nodes {
        net.engine(node).set_seeds(vec![address(0)]);
        net.engine(node).bootstrap_with(Time::ZERO, &all);
    }
    net.run(Duration::from_secs(20));
    for node in 0..nodes {
        assert_eq!(net.count(node, Status::Alive), nodes);
        let stats = net.engine(node).stats();
        assert!(stats.probes >= 19 && stats.probes_failed == 0, "{stats:?}");
        assert_eq!(stats.exchanges_datagram + stats.exchanges_stream, 0);
    }
    assert!(net.events.iter().all(|(_, _, event)| matches!(event, Event::Agreed { .. })));
    let gossip = net.log.iter().filter(|(_, _, datagram)| !datagram.updates.is_empty()).count();
    assert_eq!(gossip, 0, "of {} datagrams", net.log.len());
}

#[test]
fn a_leave_is_acknowledged_and_is_not_a_failure() {
    let mut net = Net::converged(6, &config());
    let now = net.now;
    net.engine(5).leave(now);
    net.pump(5);
    let departed = |net: &Net| net.events_at(5).any(|e| matches!(e, Event::Departed { .. }));
    assert!(net.run_until(now + Duration::from_secs(1), departed));
    assert_eq!(net.engine(5).departed_acks(), 5);
    net.kill(5);
    net.run(Duration::from_secs(60));
    for node in 0..5 {
        assert_eq!(net.status(node, 5), Some(Status::Left));
        assert!(!net.events_at(node).any(|e| matches!(e, Event::Failed(_) | Event::Suspected(_))));
    }
}

#[test]
fn changed_attributes_reach_all_members_and_change_no_status() {
    let mut net = Net::converged(6, &config());
    let now = net.now;
    net.engine(2).set_own(now, OwnAttributes::Serving(Serving::Draining)).expect("set");
    let seen = |net: &Net| {
        (0..6).all(|at| {
            let member = net.engines[at].as_ref().and_then(|e| e.member(id(2)));
            member.is_some_and(|m| m.serving() == Serving::Draining)
        })
    };
    assert!(net.run_until(now + Duration::from_secs(5), seen));
    assert!(net.events.iter().all(|(_, _, e)| !matches!(e, Event::Suspected(_))));
}

#[test]
fn a_restart_at_a_new_address_is_one_restart_of_the_same_member() {
    let mut net = Net::converged(5, &config());
    net.kill(4);
    let own = identity(&name(4), address(9), 1, 999);
    let engine = Engine::new(config(), own, 77, net.now).expect("an engine");
    net.engines[4] = Some(engine);
    net.join(4, 0);
    let end = net.now + Duration::from_secs(5);
    let moved = |net: &Net| {
        (0..5).all(|at| {
            let member = net.engines[at].as_ref().and_then(|e| e.member(id(4)));
            member.is_some_and(|m| m.address() == address(9) && m.status() == Status::Alive)
        })
    };
    assert!(net.run_until(end, moved), "all views have the new address within five periods");
    net.run(Duration::from_secs(30));
    for node in 0..4 {
        let restarts = net.events_at(node).filter(|e| matches!(e, Event::Restarted(_))).count();
        assert_eq!(restarts, 1, "at {node}: {:?}", net.events_at(node).collect::<Vec<_>>());
        assert!(!net.events_at(node).any(|e| matches!(e, Event::Failed(_))));
    }
}

#[test]
fn of_two_processes_with_one_name_one_is_displaced_until_the_other_is_dead() {
    // The second pair resumed from one snapshot: both have the life that `Net` gives the node.
    for life in [(1, 5_000), (1_000, 103)] {
        settle_a_name_conflict(life);
    }
}

fn settle_a_name_conflict((generation, instance): (u64, u64)) {
    let mut net = Net::converged(4, &config());
    let own = identity(&name(3), address(7), generation, instance);
    let namesake = Engine::new(config(), own, 5, net.now).expect("an engine");
    net.engines.push(Some(namesake));
    net.join(4, 0);
    net.run(Duration::from_secs(20));
    let standings = [3, 4].map(|node| net.engine(node).standing());
    let displaced = standings.iter().filter(|s| matches!(s, Standing::Displaced { .. })).count();
    assert_eq!(displaced, 1, "{standings:?}");
    let (loser, winner) = if standings[0] == Standing::Member { (4, 3) } else { (3, 4) };
    let events = net.events_at(loser).filter(|e| matches!(e, Event::Displaced(_))).count();
    assert_eq!(events, 1);
    let shown = net.engine(0).member(id(3)).expect("a member").address();
    let winner_address = net.engine(winner).table().own_attributes().address;
    assert_eq!(shown, winner_address);

    net.kill(winner);
    net.run(Duration::from_secs(120));
    assert_eq!(net.engine(loser).standing(), Standing::Member);
    let loser_address = net.engine(loser).table().own_attributes().address;
    for node in 0..3 {
        let member = net.engine(node).member(id(3)).expect("a member");
        assert_eq!((member.status(), member.address()), (Status::Alive, loser_address));
    }
}

#[test]
fn a_newcomer_is_displaced_while_the_owner_of_its_name_answers() {
    for (generation, instance) in [(1, 5_000), (1_000_000, 1)] {
        let mut net = Net::converged(4, &config());
        let own = identity(&name(3), address(7), generation, instance);
        net.engines.push(Some(Engine::new(config(), own, 5, net.now).expect("an engine")));
        net.join(4, 0);
        net.run(Duration::from_secs(60));
        let displaced = matches!(net.engine(4).standing(), Standing::Displaced { .. });
        assert!(displaced, "{:?}", net.engine(4).standing());
        assert_eq!(net.engine(4).table().live_len(), 4, "it knows the cluster");
        assert!(net.events_at(3).all(|event| !matches!(event, Event::Displaced(_))));
        let moved = |e: &Event| matches!(e, Event::Restarted(_) | Event::NameTaken { .. });
        let noticed: Vec<_> = net.events.iter().filter(|(_, _, event)| moved(event)).collect();
        assert!(noticed.is_empty(), "{noticed:?}");
        for node in 0..4 {
            let wanted = |event: &&Event| matches!(event, Event::NameWanted { .. });
            assert_eq!(net.events_at(node).filter(wanted).count(), 1, "node {node} says it once");
            assert!(net.engine(node).member(id(3)).is_some_and(|it| it.namesake().is_some()));
        }

        net.kill(3);
        let end = net.now + Duration::from_secs(7);
        let returned = |net: &Net| {
            let member = net.engines[0].as_ref().and_then(|engine| engine.member(id(3)));
            member.is_some_and(|member| member.is_live() && member.address() == address(7))
        };
        assert!(net.run_until(end, returned));
    }
}

#[test]
fn a_name_conflict_is_cleared_two_minutes_after_the_other_process_stops() {
    let mut net = Net::converged(4, &config());
    let own = identity(&name(3), address(7), 1, 5_000);
    net.engines.push(Some(Engine::new(config(), own, 5, net.now).expect("an engine")));
    net.join(4, 0);
    net.run(Duration::from_secs(60));
    let has_namesake =
        |net: &mut Net| net.engine(0).member(id(3)).expect("a member").namesake().is_some();
    assert!(has_namesake(&mut net));
    net.kill(4);
    net.run(Duration::from_secs(2 * 60));
    assert!(!has_namesake(&mut net));
}

#[test]
fn a_missing_member_keeps_its_evidence_when_its_record_is_gone() {
    let mut net =
        Net::converged(4, &Config { missing_ttl: Duration::from_secs(20 * 60), ..config() });
    net.kill(3);
    net.run(Duration::from_secs(30));
    let failed = net.engine(0).member(id(3)).expect("a member");
    assert!(failed.accuser().is_some() && !failed.accusations().is_empty());
    assert!(net.engine(0).missing_members().eq([failed.clone().into()]));
    net.run(Duration::from_secs(15 * 60));
    assert_eq!(net.engine(0).member(id(3)), None);
    assert!(net.engine(0).missing().map(|(name, _)| name).eq([failed.name()]));
    assert!(net.engine(0).missing_members().eq([failed.into()]));
    net.run(Duration::from_secs(5 * 60));
    assert_eq!(net.engine(0).missing_members().count(), 0);
}

#[test]
fn two_newcomers_of_one_name_do_not_wait_for_each_other() {
    let mut net = Net::new(1, &config());
    let own = identity(&name(0), address(7), 1, 5_000);
    net.engines.push(Some(Engine::new(config(), own, 5, net.now).expect("an engine")));
    net.join(1, 0);
    net.join(0, 1);
    net.run(Duration::from_secs(20));
    let members = (0..2).filter(|node| net.engine(*node).standing() == Standing::Member).count();
    assert_eq!(members, 1);
}

#[test]
fn a_displaced_node_without_peers_notices_the_death_of_the_winner() {
    let mut net = Net::new(1, &config());
    let own = identity(&name(0), address(7), 1, 5_000);
    net.engines.push(Some(Engine::new(config(), own, 5, net.now).expect("an engine")));
    net.join(1, 0);
    net.run(Duration::from_secs(20));
    let displaced = |e: &Engine| matches!(e.standing(), Standing::Displaced { .. });
    let loser = if displaced(net.engine(0)) { 0 } else { 1 };
    assert!(displaced(net.engine(loser)) && !displaced(net.engine(1 - loser)));
    net.run(Duration::from_secs(60));
    assert!(displaced(net.engine(loser)), "the winner answers");
    net.kill(1 - loser);
    let end = net.now + Duration::from_secs(10);
    let back = |net: &Net| net.events_at(loser).any(|e| matches!(e, Event::Returned));
    assert!(net.run_until(end, back));
}

#[test]
fn a_node_that_started_before_its_seed_joins_later() {
    let mut net = Net::new(2, &config());
    let seed = net.kill(0);
    net.join(1, 0);
    net.run(Duration::from_secs(10));
    assert!(net.events_at(1).any(|e| matches!(e, Event::Seed { result: Err(_), .. })));
    drop(seed);
    let own = identity(&name(0), address(0), 2_000, 50);
    net.engines[0] = Some(Engine::new(config(), own, 3, net.now).expect("an engine"));
    let end = net.now + Duration::from_secs(15);
    let together = |net: &Net| (0..2).all(|at| net.count(at, Status::Alive) == 2);
    assert!(net.run_until(end, together));
    assert!(net.now > Time::ZERO);
}

#[test]
fn a_cluster_forms_without_streams() {
    let mut net = Net::new(5, &config());
    net.streams = false;
    for node in 1..5 {
        net.join(node, 0);
    }
    let end = net.now + Duration::from_secs(30);
    let together = |net: &Net| (0..5).all(|at| net.count(at, Status::Alive) == 5);
    assert!(net.run_until(end, together));
}

#[test]
fn a_node_that_reaches_itself_has_not_joined() {
    let mut net = Net::new(1, &config());
    let now = net.now;
    net.engine(0).join(now, address(0));
    net.pump(0);
    let seeds = net.events_at(0).filter_map(|event| match event {
        Event::Seed { result, .. } => Some(result.clone()),
        _ => None,
    });
    assert_eq!(seeds.collect::<Vec<_>>(), [Err(SeedError::Myself)]);
}

#[test]
fn a_node_whose_clock_is_centuries_ahead_is_told_why_it_cannot_join() {
    let mut net = Net::converged(2, &config());
    let year_2223 = 8_000_000_000_000;
    let own = identity(&name(2), address(2), year_2223, 9);
    net.engines.push(Some(Engine::new(config(), own, 1, net.now).expect("an engine")));
    net.join(2, 0);
    let refused = net.events_at(2).find_map(|event| match event {
        Event::Seed { result: Err(SeedError::Rejected { detail, .. }), .. } => Some(detail.clone()),
        _ => None,
    });
    assert!(refused.is_some_and(|why| why.contains("clock is 71804 days ahead")));
    assert!((0..2).all(|at| net.count(at, Status::Alive) == 2));
}

#[test]
fn a_node_of_another_cluster_learns_that_it_reached_the_wrong_one() {
    let mut net = Net::converged(2, &config());
    let other = Config::new(ClusterId::of("other"));
    let own = identity(&name(2), address(2), 1, 9);
    net.engines.push(Some(Engine::new(other, own, 1, net.now).expect("an engine")));
    net.join(2, 0);
    let foreign = net
        .events_at(2)
        .any(|event| matches!(event, Event::Seed { result: Err(SeedError::Foreign(_)), .. }));
    assert!(foreign, "{:?}", net.events);
    assert!((0..2).all(|at| net.count(at, Status::Alive) == 2));
}

#[test]
fn a_leave_ends_even_if_a_peer_that_was_asked_is_dead() {
    let mut net = Net::converged(3, &config());
    net.kill(2);
    let now = net.now;
    net.engine(0).leave(now);
    let departed = |net: &Net| net.events_at(0).any(|e| matches!(e, Event::Departed { .. }));
    assert!(net.run_until(now + Duration::from_secs(20), departed));
    assert_eq!(net.engine(0).departed_acks(), 1);
}

#[test]
fn an_older_process_of_the_same_name_gets_the_current_claim_with_the_ack() {
    let mut net = Net::converged(2, &config());
    let now = net.now;
    let own = identity(&name(0), address(9), 1, 5);
    let older = Engine::new(config(), own, 1, now).expect("an engine");
    let claim = older.table().get(id(0)).expect("itself").update(now);
    let body = Body::Ping { nonce: 1, target: None };
    let ping = net::datagram(&older, config().cluster, &body, &[claim]);
    net.engine(0).receive(now, address(9), &ping);
    net.pump(0);
    let (_, _, ack) = net.log.last().expect("an ack");
    assert!(ack.updates.iter().any(|u| u.claim.id == id(0)), "{ack:?}");
}

#[test]
fn a_life_that_ended_in_an_earlier_run_does_not_return() {
    let mut net = Net::new(2, &config());
    let (now, ended) = (net.now, net.engine(1).table().own_life());
    net.engine(0).restore(now, Stored { ended: vec![(id(1), ended)], ..Stored::default() });
    assert!(net.engine(0).table().ended_lives().eq([(id(1), ended)]));
    net.join(1, 0);
    net.run(Duration::from_secs(10));
    let shown = net.engine(0).member(id(1)).expect("its process runs, with a new generation");
    assert!(shown.is_live() && shown.life().generation > ended.generation, "{:?}", shown.life());
}

/// Otherwise that member would introduce this one as alive to newcomers, which would then declare
/// it failed.
#[test]
fn a_leave_reaches_a_member_that_is_still_leaving() {
    let mut net = Net::converged(2, &config());
    for node in [0, 1] {
        let now = net.now;
        net.engine(node).leave(now);
        net.pump(node);
        net.deliver();
        assert_eq!(net.status(1 - node, node), Some(Status::Left), "node {node}");
    }
}

#[test]
fn a_restart_at_the_same_address_is_not_reported_as_a_name_takeover() {
    let mut net = Net::converged(4, &config());
    net.kill(3);
    // An older generation must take the name over explicitly.
    let own = identity(&name(3), address(3), 0, 5_000);
    net.engines[3] = Some(Engine::new(config(), own, 5, net.now).expect("an engine"));
    net.join(3, 0);
    net.run(Duration::from_secs(20));
    assert!(net.events_at(0).any(|event| matches!(event, Event::Restarted(_))));
    assert!(!net.events_at(0).any(|event| matches!(event, Event::NameTaken { .. })));
}

#[test]
fn only_a_verdict_against_the_present_life_of_a_member_counts_as_refuted() {
    // The claim's subject, how many generations it lies back, its status, and whether the node has
    // left.
    for (subject, back, status, has_left, counts) in [
        (0, 0, Status::Failed, false, true),
        (0, 0, Status::Suspect, false, false),
        (0, 1, Status::Failed, false, false),
        (0, 0, Status::Failed, true, false),
        (9, 0, Status::Failed, false, false),
    ] {
        let mut net = Net::converged(3, &config());
        let (now, mut life) = (net.now, net.engine(0).table().own_life());
        life.generation -= back;
        let claim =
            net::update(net::attributes(&name(subject), address(subject), life, 0), 0, status);
        let body = Body::Gossip { table: None };
        let datagram = net::datagram(net.engine(1), config().cluster, &body, &[claim]);
        if has_left {
            net.engine(0).leave(now);
        }
        net.engine(0).receive(now, address(1), &datagram);
        assert_eq!(
            net.engine(0).take_refuted_failure(),
            counts,
            "{subject} {back} {status} {has_left}"
        );
    }
}

#[test]
fn a_missing_member_of_the_state_file_keeps_its_address_and_its_zone() {
    let mut net = Net::new(1, &config());
    let missing = Name::new(&name(9)).expect("a name");
    let (zone, now) = ("east".to_owned(), net.now);
    let member =
        StoredMember { name: missing, address: address(9), zone, version: None, missing_for: None };
    net.engine(0).restore(now, Stored { members: vec![member], ..Stored::default() });
    net.run(config().detection_time * 4);
    let member = net.engine(0).missing_members().next().expect("a missing member");
    assert_eq!((member.address(), member.zone()), (address(9), "east"));
}
