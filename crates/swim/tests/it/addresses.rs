//! Nodes whose address changes, and seeds that are no member's address.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{Standing, Status};
use headcount_swim::Event;

use crate::net::{Net, address, config, id};

const MINUTE: Duration = Duration::from_secs(60);

/// Whether all nodes show this one as alive at an address.
fn is_known_at(net: &Net, node: usize, address: SocketAddr) -> bool {
    net.engines.iter().flatten().all(|engine| {
        let member = engine.member(id(node));
        member.is_some_and(|it| it.status() == Status::Alive && it.address() == address)
    })
}

#[test]
fn a_node_that_announces_its_new_address_in_time_does_not_fail() {
    let mut net = Net::warmed_up(5);
    net.bound.insert(4, address(40));
    net.run(config().period);
    let (now, instance) = (net.now, net.engine(4).table().own_life().instance);
    net.engine(4).set_address(now, address(40)).expect("it fits");
    net.run(MINUTE);
    assert!(is_known_at(&net, 4, address(40)));
    assert_eq!(net.engine(4).table().own_life().instance, instance);
    assert!(!net.events.iter().any(|(_, _, event)| matches!(event, Event::Failed(_))));
}

#[test]
fn a_node_that_failed_at_its_old_address_rejoins_at_once_at_the_new_one() {
    let mut net = Net::warmed_up(5);
    net.bound.insert(4, address(40));
    net.run(MINUTE);
    assert_eq!(net.engine(4).standing(), Standing::BackingOff);
    let now = net.now;
    net.engine(4).set_address(now, address(40)).expect("it fits");
    assert!(net.run_until(now + config().period, |net| is_known_at(net, 4, address(40))));
    net.run(MINUTE);
    assert!(is_known_at(&net, 4, address(40)) && !net.engine(4).is_not_reached());
}

/// The address of a load balancer for streams.
fn balancer() -> SocketAddr {
    address(99)
}

/// Nodes whose only seed is the load balancer. It sends each caller to the node in `picks`.
fn joined_through_balancer(picks: &[usize]) -> Net {
    let mut net = Net::new(picks.len(), &config());
    for (node, pick) in picks.iter().enumerate() {
        net.balanced.insert((node, balancer()), *pick);
        net.join(node, 99);
    }
    net
}

#[test]
fn clusters_that_formed_behind_one_load_balancer_merge() {
    // Two pairs, and a node that has reached only itself.
    for (picks, caller) in [(&[1, 0, 3, 2][..], 0), (&[0, 2, 1], 0)] {
        for (apart, within) in [(5, 10), (3_600, 300)] {
            let mut net = joined_through_balancer(picks);
            net.run(Duration::from_secs(apart));
            assert!(net.count(caller, Status::Alive) <= 2);
            net.balanced.insert((caller, balancer()), 2);
            let all = |net: &Net, node| net.count(node, Status::Alive) == picks.len();
            let merged = |net: &Net| (0..picks.len()).all(|node| all(net, node));
            let end = net.now + Duration::from_secs(within);
            assert!(net.run_until(end, merged), "{picks:?}, apart for {apart} s");
        }
    }
}

#[test]
fn a_load_balancer_is_tried_less_and_less_often() {
    let mut net = joined_through_balancer(&[1, 0, 0]);
    net.run(MINUTE * 10);
    net.calls.clear();
    net.run(MINUTE * 60);
    let calls = net.calls.iter().filter(|(caller, _, to)| (*caller, *to) == (0, balancer()));
    let calls = calls.count();
    assert!((15..=22).contains(&calls), "{calls} streams in an hour");
}

#[test]
fn a_seed_that_is_the_address_of_a_member_gets_no_further_streams() {
    let loopback = SocketAddr::from(([127, 0, 0, 1], address(0).port()));
    let mut net = Net::warmed_up(4);
    for node in 0..4 {
        net.engine(node).set_seeds(vec![address(0), address(1), loopback]);
    }
    net.calls.clear();
    net.run(MINUTE * 10);
    assert_eq!(net.calls, []);
}
