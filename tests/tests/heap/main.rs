//! Memory, measured by a counting allocator. These tests are a program of their own, so that the
//! allocator slows down no other test.

// Some helpers serve only the tests of a higher tier.
#![cfg_attr(not(feature = "system-tests"), allow(dead_code, unused_imports))]

mod ageing;
mod churn;
mod idle;
mod store;
