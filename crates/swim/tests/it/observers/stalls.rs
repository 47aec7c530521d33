//! What a node reports after a stall of its own.

use headcount_swim::Event;

use crate::net::Net;
use crate::observers::{count, cut_off, secs};

fn is_isolated(event: &Event) -> bool {
    *event == Event::Isolated
}

#[test]
fn a_pause_of_all_members_isolates_none() {
    let mut net = Net::warmed_up(5);
    net.deliver();
    net.now += secs(12);
    net.run(secs(10));
    assert_eq!((0..5).map(|at| count(&net, at, is_isolated)).sum::<usize>(), 0);
}

#[test]
fn a_node_that_keeps_stalling_still_reports_its_isolation() {
    let mut net = Net::warmed_up(5);
    net.deliver();
    net.passes = cut_off(4);
    for _ in 0..3 {
        net.now += secs(3);
        net.run(secs(1) / 2);
    }
    assert_eq!(count(&net, 4, is_isolated), 1);
}
