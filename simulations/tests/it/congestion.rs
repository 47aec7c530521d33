//! Clusters behind queues.

use headcount_sim::{EventKind, Scenario};
use headcount_state::Serving;

use crate::common::{SEC, events, simulate};

fn read(text: &str) -> Scenario {
    Scenario::from_toml(&format!("name = 'x'\nduration = '300s'\n{text}")).expect("a scenario")
}

#[test]
fn a_member_behind_a_long_queue_is_damped_from_its_fourth_outage() {
    let mut simulation = simulate(&read(
        "nodes = 3\n[[faults]]\nkind = 'latency'\nat = '15s'\nnodes = ['n2']\n\
         direction = 'out'\nlatency.constant = '8s'",
    ));
    let is_damped = (0..200).any(|_| {
        simulation.run_for(SEC);
        simulation.engine(2).unwrap().table().own_attributes().serving == Serving::Starting
    });
    assert_eq!((is_damped, events(&simulation, 0, EventKind::Failed).len()), (true, 4));
}
