//! A node refuses a history file or runs with it, and never panics.

#![no_main]

use headcount::Builder;
use headcount_fuzz::{node, seed};

libfuzzer_sys::fuzz_target!(
    init: seed("history_file", node::seeds("history", Builder::history_file)),
    |input: &[u8]| drop(node::run_with_file(input, Builder::history_file))
);
