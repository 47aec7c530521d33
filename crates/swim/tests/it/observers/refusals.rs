//! Firewalls that reject packets for a moment fail no member.

use headcount_state::Status;
use headcount_swim::Event;

use crate::net::{Net, config};
use crate::observers::{cut_off, events_about_others, is_failed, secs};

#[test]
fn no_member_fails_if_all_firewalls_reject_for_less_than_the_detection_time() {
    for nodes in [2, 3, 5, 30] {
        let mut net = Net::warmed_up(nodes);
        net.streams_hang = false;
        for span in [secs(2), config().detection_time - config().period] {
            net.passes = Box::new(|_, _| false);
            net.run(span);
            net.passes = Box::new(|_, _| true);
            net.run(secs(20));
        }
        assert_eq!(events_about_others(&net, is_failed, &[]), Vec::<String>::new(), "{nodes}");
    }
}

#[test]
fn a_refuted_refusal_does_not_count_towards_back_off() {
    let mut net = Net::warmed_up(12);
    net.streams_hang = false;
    for _ in 0..3 {
        net.passes = cut_off(4);
        net.run(secs(3));
        assert_eq!(net.status(0, 4), Some(Status::Failed));
        net.passes = Box::new(|_, _| true);
        net.run(secs(20));
        assert_eq!(net.status(0, 4), Some(Status::Alive));
    }
    assert!(!net.events_at(4).any(|event| matches!(event, Event::BackingOff { .. })));
}

#[test]
fn after_a_firewall_is_found_on_one_port_a_refusal_of_another_fails_no_member() {
    let mut net = Net::warmed_up(6);
    (net.streams, net.streams_hang) = (false, false);
    // The ports of 0 and 1 are tried, and refuse, although both are heard.
    net.datagrams_pass = Box::new(|from, to| from + to != 1);
    net.run(secs(10));
    net.datagrams_pass = cut_off(4);
    net.run(secs(3));
    assert_eq!(events_about_others(&net, is_failed, &[]), Vec::<String>::new());
}
