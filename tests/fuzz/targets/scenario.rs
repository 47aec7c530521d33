//! A scenario is refused, or can be written and read again.

#![no_main]

use headcount_fuzz::{files, released, seed};
use headcount_sim::Scenario;

libfuzzer_sys::fuzz_target!(init: seed("scenario", seeds()), |input: &[u8]| check(input));

fn seeds() -> Vec<Vec<u8>> {
    [files("simulations/scenarios", ".toml"), released("scenario.toml")].concat()
}

fn check(input: &[u8]) {
    if let Ok(scenario) = Scenario::from_toml(&String::from_utf8_lossy(input)) {
        Scenario::from_toml(&scenario.to_toml().unwrap()).unwrap();
    }
}
