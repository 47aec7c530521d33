//! Random schedules over a model of a small cluster with real tables.
//!
//! Three to six processes, each with a real `Table`, go through random faults: loss, duplication,
//! reordering, expiry at any time, isolation, network partitions, crashes, restarts with lost
//! memory and a clock a day behind, goodbyes, evictions, true and false accusations, name
//! conflicts. Then the faults end, and checkers examine what the cluster agrees on. Tests also drop
//! single merge rules, and a checker must notice.
//!
//! ```text
//! cargo test -p headcount-state --test it model                               at most a minute
//! HEADCOUNT_TEST_RUNS=3000000 cargo test --release -p headcount-state --test it model \
//!     all_rules -- --nocapture                                            a long search
//! HEADCOUNT_TEST_SEED=7 cargo test -p headcount-state --test it \
//!     all_rules -- --nocapture                                            narrates one schedule
//! ```

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod calm;
mod faults;
mod findings;
mod message;
mod process;
mod scenarios;
mod sweep;
mod switches;
mod world;
