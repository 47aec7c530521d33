//! A node refuses a state file or runs with it, and never panics.

#![no_main]

use headcount::Builder;
use headcount_fuzz::{node, seed};

libfuzzer_sys::fuzz_target!(
    init: seed("state_file", node::seeds("state", Builder::state_file)),
    |input: &[u8]| drop(node::run_with_file(input, Builder::state_file))
);
