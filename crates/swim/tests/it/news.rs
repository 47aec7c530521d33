//! News is forwarded at once, within a budget. `Net::deliver` fires no timer, so it shows what
//! bursts alone achieve.

use std::time::Duration;

use headcount_state::{OwnAttributes, Serving, Status, Tags};

use crate::net::{Net, id};

const NODES: usize = 40;

fn change(net: &mut Net, node: usize, change: OwnAttributes) {
    let now = net.now;
    net.engine(node).set_own(now, change).expect("it fits");
    net.deliver();
}

/// Changes a tag of `node`, and returns how many nodes know of it before any timer fires.
fn retag(net: &mut Net, node: usize) -> usize {
    let tags = Tags::from([("color".to_owned(), "blue".to_owned())]);
    change(net, node, OwnAttributes::Tags(tags));
    know_tags(net, node)
}

fn know_tags(net: &Net, node: usize) -> usize {
    let records = net.engines.iter().flatten().filter_map(|engine| engine.member(id(node)));
    records.filter(|member| !member.tags().is_empty()).count()
}

#[test]
fn a_drain_and_a_leave_reach_all_members_without_a_timer() {
    let mut net = Net::warmed_up(NODES);
    change(&mut net, 7, OwnAttributes::Serving(Serving::Draining));
    assert!((0..NODES).all(|at| net.engine(at).member(id(7)).is_some_and(|it| !it.is_serving())));
    let now = net.now;
    net.engine(7).leave(now);
    net.deliver();
    assert!((0..NODES).all(|at| net.status(at, 7) == Some(Status::Left)));
}

#[test]
fn news_beyond_two_bursts_in_a_period_is_batched() {
    let mut net = Net::warmed_up(NODES);
    assert_eq!([1, 2, 3].map(|node| retag(&mut net, node)), [NODES, NODES, 1]);
    net.run(Duration::from_secs(2));
    assert_eq!(know_tags(&net, 3), NODES);
    assert_eq!(retag(&mut net, 4), NODES);
}

#[test]
fn changes_that_are_sent_together_cost_one_burst() {
    let mut net = Net::warmed_up(NODES);
    let now = net.now;
    net.engine(1).set_own(now, OwnAttributes::Serving(Serving::Draining)).expect("it fits");
    assert_eq!(retag(&mut net, 1), NODES);
    change(&mut net, 1, OwnAttributes::Tags(Tags::new()));
    assert_eq!(know_tags(&net, 1), 0);
}
