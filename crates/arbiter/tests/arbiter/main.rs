//! Arbiters are tested by one suite. The voters are also tested while the network, disks and
//! processes fail.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

mod billing;
mod catching_up;
mod cluster;
mod elections;
mod embedded;
mod hand_over;
mod ledgers;
mod lost_logs;
mod members;
mod problems;
mod slow_links;
mod stack;
mod suite;
