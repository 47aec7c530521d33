//! A node that advertises an address at which nobody reaches it.

use headcount_state::{Standing, Status};
use headcount_swim::{Engine, Event};

use crate::net::{Net, address, config, id, identity, name};
use crate::observers::secs;

#[test]
fn a_node_with_a_wrong_address_fails_once_and_returns_when_the_address_works() {
    for hang in [false, true] {
        let mut net = Net::warmed_up(5);
        net.streams_hang = hang;
        let own = identity(&name(5), address(50), 2_000, 900);
        net.engines.push(Some(Engine::new(config(), own, 9, net.now).expect("an engine")));
        net.bound.insert(5, address(5));
        net.join(5, 0);
        let told = |event: &Event| matches!(event, Event::NotReached { .. });
        let knows = |net: &Net| net.events_at(5).any(told);
        assert!(net.run_until(net.now + secs(8), knows), "it is told soon");
        // Members show a failed one for 300 s, and some may know of it before the node itself is
        // told.
        net.run(secs(290));
        assert_eq!(net.engine(5).standing(), Standing::BackingOff);
        for node in 0..5 {
            assert_eq!(net.status(node, 5), Some(Status::Failed));
            let about = |event: &&Event| event.member().is_some_and(|it| it.id() == id(5));
            let mut events: Vec<&str> =
                net.events_at(node).filter(about).map(Event::name).collect();
            // Once a node may also find that it cannot reach the member itself.
            if let Some(found) = events.iter().position(|event| *event == "unreachable") {
                events.remove(found);
            }
            assert!(
                events.len() <= 6 && events.ends_with(&["failed", "still_heard"]),
                "{node}: {events:?}"
            );
        }

        net.bound.clear();
        let back = |net: &Net| (0..5).all(|node| net.status(node, 5) == Some(Status::Alive));
        assert!(net.run_until(net.now + secs(15), back));
        net.run(secs(60));
        assert!(back(&net));
        assert_eq!(net.events_at(5).filter(|event| told(event)).count(), 1);
    }
}
