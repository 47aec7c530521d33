//! Tests of the wire format: round trips, budgets, fixed bytes, and hostile input.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

mod budget;
mod golden;
mod hostile;
mod request;
mod round_trip;
mod samples;
mod sizes;
mod strategies;
mod view;
