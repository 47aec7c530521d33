//! Wills: what a watcher needs for a verdict, and what a member that knows a secret can do with it.

use std::time::Duration;

use headcount_state::{Claim, Life, Status, Time, Update, Version};
use headcount_swim::{Engine, Event, Will, WillId, WillStep};
use headcount_wire::{Body, DatagramBuilder, DatagramMessage};

use crate::net::{self, LATENCY, Net, address, config, id, identity, name};
use crate::observers::{count, cut_off, is_failed, secs, times};

const NODES: usize = 6;
const WATCHED: usize = 1;
const WATCHER: usize = 2;

fn will(node: usize) -> Will {
    Will::new(id(node), [node as u8; Will::SECRET_BYTES])
}

fn made_up_will() -> Will {
    Will::new(id(WATCHED), [99; Will::SECRET_BYTES])
}

/// A cluster with wills. The tests stand in for their streams.
fn cluster() -> Net {
    let mut net = Net::new(NODES, &config());
    for node in 0..NODES {
        let instance = will(node).instance().expect("not zero").as_u64();
        let own = identity(&name(node), address(node), 1_000, instance);
        net.engines[node] = Engine::new(config(), own, node as u64, Time::ZERO).ok();
        net.engine(node).enable_wills(will(node));
    }
    (1..NODES).for_each(|node| net.join(node, 0));
    net.run(secs(20));
    net
}

fn steps(net: &mut Net, node: usize) -> Vec<WillStep> {
    std::iter::from_fn(|| net.engine(node).poll_will()).collect()
}

/// The streams that the watched process has wanted since the last call.
fn given(net: &mut Net) -> Vec<WillId> {
    let stream = |step| if let WillStep::Give(id, ..) = step { Some(id) } else { None };
    steps(net, WATCHED).into_iter().filter_map(stream).collect()
}

/// The watcher takes the will, and its stream ends.
fn end_stream(net: &mut Net, in_order: bool) -> WillId {
    let now = net.now;
    steps(net, WATCHER);
    let stream = net.engine(WATCHER).will_received(now, will(WATCHED)).expect("it is taken");
    net.engine(WATCHER).will_stream_ended(now, stream, in_order);
    stream
}

fn refuse_port_probe(net: &mut Net, stream: WillId) {
    let now = net.now;
    net.engine(WATCHER).knock_refused(now, stream);
    net.deliver();
}

fn failure(life: Life) -> Update {
    Update::claim(Claim {
        id: id(WATCHED),
        version: Version::new(life, 0, Status::Failed),
        over: None,
    })
}

fn life(net: &mut Net) -> Life {
    net.engine(WATCHED).table().own_life()
}

/// The watcher sends a claim to one node.
fn send(net: &mut Net, to: usize, update: &Update, proof: Option<&Will>) {
    let (cluster, body, now) = (config().cluster, Body::Gossip { table: None }, net.now);
    let empty = net::datagram(net.engine(WATCHER), cluster, &body, &[]);
    let heartbeat = DatagramMessage::decode(cluster, &empty, None).expect("valid").heartbeat;
    let mut datagram = DatagramBuilder::new(cluster, 1_400, &heartbeat, &body);
    assert!(datagram.push_with_proof(update, proof));
    net.engine(to).receive(now, address(WATCHER), &datagram.finish());
}

/// The number of failures that node 0 reports after this claim.
fn failures_after(net: &mut Net, update: &Update, proof: Will) -> usize {
    net.events.clear();
    send(net, 0, update, Some(&proof));
    net.run(secs(15));
    assert_eq!(net.count(0, Status::Alive), NODES);
    count(net, 0, is_failed)
}

#[test]
fn an_orderly_end_and_closed_ports_fail_a_process_everywhere_at_once() {
    let mut net = cluster();
    net.kill(WATCHED);
    let (killed, stream) = (net.now, end_stream(&mut net, true));
    assert_eq!(steps(&mut net, WATCHER), [WillStep::Knock(stream, address(WATCHED))]);
    refuse_port_probe(&mut net, stream);
    let failed = times(&net, WATCHED, is_failed);
    assert_eq!((failed.len(), failed.into_values().max()), (NODES - 1, Some(killed + LATENCY)));
    assert!(net.engine(0).member(id(WATCHED)).expect("known").is_proven_dead());
}

#[test]
fn a_reset_starts_no_port_probe() {
    let mut net = cluster();
    let stream = end_stream(&mut net, false);
    assert_eq!(steps(&mut net, WATCHER), []);
    refuse_port_probe(&mut net, stream);
    assert_eq!(count(&net, WATCHER, is_failed), 0);
}

#[test]
fn an_ack_ends_a_port_probe() {
    let mut net = cluster();
    let stream = end_stream(&mut net, true);
    net.deliver();
    refuse_port_probe(&mut net, stream);
    assert_eq!(count(&net, WATCHER, is_failed), 0);
}

#[test]
fn an_unanswered_port_probe_fails_no_member() {
    let mut net = cluster();
    net.streams_hang = true;
    net.kill(WATCHED);
    end_stream(&mut net, true);
    net.run(secs(3));
    assert_eq!((steps(&mut net, WATCHER).len(), count(&net, WATCHER, is_failed)), (5, 0));
}

#[test]
fn a_watcher_that_stalled_during_a_port_probe_fails_no_member() {
    let mut net = cluster();
    net.kill(WATCHED);
    let stream = end_stream(&mut net, true);
    net.now += Duration::from_millis(700);
    refuse_port_probe(&mut net, stream);
    assert_eq!(count(&net, WATCHER, is_failed), 0);
}

#[test]
fn only_the_will_of_a_live_peer_is_taken() {
    let mut net = cluster();
    let now = net.now;
    for will in [made_up_will(), will(WATCHER), will(NODES)] {
        assert_eq!(net.engine(WATCHER).will_received(now, will), None, "{will:?}");
    }
}

#[test]
fn wills_are_withdrawn_on_leave_and_when_file_descriptors_run_short() {
    for end in [Engine::leave, Engine::suspend_wills] {
        let mut net = cluster();
        let (now, streams) = (net.now, given(&mut net));
        end(net.engine(WATCHED), now);
        let closed = steps(&mut net, WATCHED);
        assert_eq!((streams.len(), closed.len()), (3, 3));
        assert!(streams.into_iter().all(|id| closed.contains(&WillStep::Close(id))));
        net.run(secs(30));
        assert_eq!(given(&mut net), []);
    }
}

#[test]
fn a_member_that_was_never_heard_gets_no_will() {
    let mut net = cluster();
    let (life, third_party) = (life(&mut net), address(NODES));
    for number in 0..100 {
        let invented = net::attributes(&format!("invented-{number}"), third_party, life, 0);
        send(&mut net, WATCHED, &net::update(invented, 0, Status::Alive), None);
    }
    net.run(secs(2));
    assert!(net.count(WATCHED, Status::Alive) > 100);
    let is_given_away = |step: &_| matches!(step, WillStep::Give(_, to, _) if *to == third_party);
    assert_eq!(steps(&mut net, WATCHED).into_iter().find(is_given_away), None);
}

#[test]
fn members_that_decline_are_asked_ever_more_rarely() {
    let mut net = cluster();
    let mut asked = 0;
    for _ in 0..500 {
        let now = net.now;
        for stream in given(&mut net) {
            net.engine(WATCHED).will_stream_ended(now, stream, false);
            asked += 1;
        }
        net.run(secs(1));
    }
    // The first three streams had lasted. Then at once, and after 1, 8 and 64 periods.
    assert_eq!(asked, 3 + 4 * (NODES - 1));
}

#[test]
fn a_forged_secret_fails_nobody() {
    let mut net = cluster();
    let claim = failure(life(&mut net));
    assert_eq!(failures_after(&mut net, &claim, made_up_will()), 0);
}

#[test]
fn a_made_up_instance_with_its_own_secret_and_a_larger_generation_fails_nobody() {
    let life = Life { generation: 2_000, instance: made_up_will().instance().expect("not zero") };
    assert_eq!(failures_after(&mut cluster(), &failure(life), made_up_will()), 0);
}

#[test]
fn a_valid_secret_does_not_prove_the_failure_of_a_refuted_version() {
    for refuted in [Status::Suspect, Status::Failed] {
        let mut net = cluster();
        let old = failure(life(&mut net));
        send(&mut net, WATCHED, &Update::claim(old.claim.with_status(refuted)), None);
        net.run(secs(5));
        assert_eq!(failures_after(&mut net, &old, will(WATCHED)), 0, "{refuted}");
    }
}

#[test]
fn a_proof_is_verified_if_the_process_was_heard_later() {
    let mut net = cluster();
    let ping = Body::Ping { nonce: 1, target: None };
    let (now, ping) = (net.now, net::datagram(net.engine(WATCHED), config().cluster, &ping, &[]));
    net.engine(0).receive(now, address(WATCHED), &ping);
    let claim = Update { age: LATENCY, ..failure(life(&mut net)) };
    assert_eq!(failures_after(&mut net, &claim, will(WATCHED)), 0);
}

#[test]
fn a_lying_watcher_fails_the_watched_process_once() {
    let mut net = cluster();
    let first = life(&mut net);
    given(&mut net);
    assert_eq!(failures_after(&mut net, &failure(first), will(WATCHED)), 1);
    assert_eq!(count(&net, WATCHED, |event| matches!(event, Event::WillUsed)), 1);
    let second = life(&mut net);
    assert_ne!(second.instance, first.instance);
    assert_eq!(given(&mut net), []);
    assert_eq!(failures_after(&mut net, &failure(second), will(WATCHED)), 0);
}

#[test]
fn a_secret_proves_only_one_failure_even_if_its_process_never_learns_that_it_was_used() {
    let mut net = cluster();
    let first = life(&mut net);
    send(&mut net, 0, &failure(first), Some(&will(WATCHED)));
    assert_eq!(net.status(0, WATCHED), Some(Status::Failed));
    // As if a member without wills had passed the claim on, and the refutation back.
    send(&mut net, WATCHED, &failure(first), None);
    let now = net.now;
    let refutation = net.engine(WATCHED).table().answer(id(WATCHED), now).expect("its record");
    send(&mut net, 0, &refutation, None);
    net.run(secs(5));
    let second = life(&mut net);
    assert_eq!(second.instance, first.instance);
    assert_eq!(failures_after(&mut net, &failure(second), will(WATCHED)), 0);
}

/// The watcher takes the will, and its stream stays open.
fn keep_will(net: &mut Net) {
    let now = net.now;
    net.engine(WATCHER).will_received(now, will(WATCHED)).expect("it is taken");
    net.run(secs(10));
}

#[test]
fn a_firewall_that_rejects_for_a_moment_fails_no_member_whose_will_is_kept() {
    for is_kept in [true, false] {
        let mut net = cluster();
        if is_kept {
            keep_will(&mut net);
        }
        net.passes = cut_off(WATCHED);
        net.run(secs(3));
        net.passes = Box::new(|_, _| true);
        net.run(secs(10));
        assert_eq!(times(&net, WATCHED, is_failed).is_empty(), is_kept);
    }
}

#[test]
fn a_kept_will_delays_the_verdict_on_a_refusing_port_by_no_more_than_the_detection_time() {
    let mut net = cluster();
    keep_will(&mut net);
    net.kill(WATCHED);
    net.run(config().detection_time + config().period * 2);
    assert_eq!(times(&net, WATCHED, is_failed).len(), NODES - 1);
}

#[test]
fn a_refused_datagram_proves_nothing_about_a_member_that_answers_over_streams_alone() {
    let mut net = cluster();
    net.datagrams_pass = Box::new(|_, to| to != WATCHED);
    net.run(secs(20));
    let now = net.now;
    let stream = net.engine(WATCHER).will_received(now, will(WATCHED)).expect("it is taken");
    net.engine(WATCHER).will_stream_ended(now, stream, true);
    net.engine(WATCHER).knock_refused(now, stream);
    assert_eq!(net.status(WATCHER, WATCHED), Some(Status::Alive));
}
