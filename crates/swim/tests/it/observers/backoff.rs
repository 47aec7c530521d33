//! Rejoining: a member that can be reached is alive, and only a lossy link keeps it out.

use std::cell::Cell;
use std::time::Duration;

use headcount_state::{OwnAttributes, Reason, Serving, Standing, Status};
use headcount_swim::{Detector, Event};

use crate::net::{self, Net, id};
use crate::observers::{count, cut_off, events_about_others, is_failed, secs};

fn is_backing_off(event: &Event) -> bool {
    matches!(event, Event::BackingOff { .. })
}

/// Applies a rule to the network for `span`, and then runs for two detection times without it.
fn disturb(net: &mut Net, rule: net::Rule, span: Duration) {
    net.passes = rule;
    net.run(span);
    net.passes = Box::new(|_, _| true);
    net.run(secs(10));
}

/// The serving state of node 4, which all nodes must show alike.
fn serving(net: &mut Net) -> Serving {
    let shown = |at| net.engine(at).member(id(4)).expect("a record").serving();
    let all: Vec<Serving> = (0..12).map(shown).collect();
    assert!(all.iter().all(|it| *it == all[0]), "{all:?}");
    all[0]
}

/// Node 4 has four outages, in which it can send nothing or is cut off.
fn flapped(is_one_way: bool) -> Net {
    let mut net = Net::warmed_up(12);
    for _ in 0..4 {
        assert_eq!(serving(&mut net), Serving::Serving);
        let rule = if is_one_way { Box::new(|from, _| from != 4) } else { cut_off(4) };
        disturb(&mut net, rule, secs(10));
        assert!((0..12).all(|at| net.status(at, 4) == Some(Status::Alive)));
    }
    net
}

/// Node 4 loses four of five packets, until it waits to rejoin.
fn backing_off() -> Net {
    let (mut net, packets) = (Net::warmed_up(12), Cell::new(0));
    net.passes = Box::new(move |from, _| from != 4 || packets.replace(packets.get() + 1) % 5 == 0);
    net.run(secs(60));
    assert_eq!(net.engine(4).standing(), Standing::BackingOff);
    net
}

#[test]
fn a_member_takes_no_work_for_three_minutes_after_its_fourth_outage() {
    for is_one_way in [false, true] {
        let mut net = flapped(is_one_way);
        net.run(secs(150));
        assert_eq!(serving(&mut net), Serving::Starting);
        for at in [0, 4] {
            let until = net.engine(at).member(id(4)).and_then(|member| member.damped_until());
            assert!(until.is_some_and(|it| it > net.now && it < net.now + secs(30)), "at {at}");
        }
        net.run(secs(30));
        assert_eq!(serving(&mut net), Serving::Serving);
        assert_eq!(count(&net, 4, is_backing_off), 0);
        assert_eq!(events_about_others(&net, is_failed, &[4]), Vec::<String>::new());
    }
}

#[test]
fn damping_ends_when_under_half_of_the_members_with_the_same_tags_would_serve() {
    let mut net = flapped(false);
    let mut set = |node, change: &OwnAttributes| {
        let now = net.now;
        net.engine(node).set_own(now, change.clone()).expect("it fits");
        net.run(secs(2));
        serving(&mut net)
    };
    let api = OwnAttributes::Tags([("role".to_owned(), "api".to_owned())].into());
    assert_eq!([set(5, &api), set(4, &api)], [Serving::Starting; 2]);
    assert_eq!(set(5, &OwnAttributes::Serving(Serving::Draining)), Serving::Serving);
    assert_eq!(set(5, &OwnAttributes::Serving(Serving::Serving)), Serving::Serving);
    for at in [0, 4] {
        let member = net.engine(at).member(id(4)).expect("a record");
        assert!(member.is_flapping(net.now) && !member.is_flapping(net.now + secs(180)), "at {at}");
    }
}

#[test]
fn a_damped_member_can_drain_and_then_has_the_state_that_its_application_set_last() {
    let mut net = flapped(false);
    let mut set = |state, wait| {
        let now = net.now;
        net.engine(4).set_own(now, OwnAttributes::Serving(state)).expect("it fits");
        net.run(secs(wait));
        serving(&mut net)
    };
    assert_eq!(set(Serving::Draining, 5), Serving::Draining);
    assert_eq!(set(Serving::Serving, 5), Serving::Starting);
    assert_eq!(set(Serving::NotServing, 200), Serving::NotServing);
}

#[test]
fn a_member_with_a_lossy_link_rejoins_when_the_link_has_been_good_for_ten_seconds() {
    let mut net = backing_off();
    let backing_off = Event::BackingOff { reason: Reason::Link, wait: secs(10) };
    assert!(net.events_at(4).any(|event| *event == backing_off));
    net.passes = Box::new(|_, _| true);
    net.run(secs(9));
    assert!((0..12).all(|at| net.status(at, 4) == Some(Status::Failed)));
    net.run(secs(11));
    assert!((0..12).all(|at| net.status(at, 4) == Some(Status::Alive)));
    assert_eq!(count(&net, 4, is_backing_off), 1);
}

#[test]
fn back_off_survives_a_new_detection_time_and_ends_with_another_detector() {
    for (detector, stays) in [(Detector::Observers, true), (Detector::Lifeguard, false)] {
        let mut net = backing_off();
        net.passes = Box::new(|_, _| true);
        let now = net.now;
        net.engine(4).set_parameters(now, detector, secs(4)).expect("in range");
        net.run(secs(2));
        assert_eq!(net.engine(4).standing() == Standing::BackingOff, stays);
        net.run(secs(60));
        assert_eq!(net.engine(4).standing(), Standing::Member);
        assert!((0..12).all(|at| net.status(at, 4) == Some(Status::Alive)));
    }
}

#[test]
fn partitions_neither_keep_members_out_nor_reset_the_time_of_those_that_stayed() {
    let mut net = Net::warmed_up(12);
    let since = |net: &mut Net| [0, 1].map(|of| net.engine(0).member(id(of)).map(|it| it.since()));
    let before = since(&mut net);
    for _ in 0..5 {
        net.passes = Box::new(|from, to| (from < 6) == (to < 6));
        net.run(secs(30));
        assert_eq!(net.count(0, Status::Failed), 6);
        net.passes = Box::new(|_, _| true);
        net.run(secs(20));
        for at in 0..12 {
            assert!(net.engine(at).members().all(|member| member.is_serving()), "at {at}");
            assert_eq!(count(&net, at, is_backing_off), 0);
        }
    }
    assert_eq!(since(&mut net), before);
}
