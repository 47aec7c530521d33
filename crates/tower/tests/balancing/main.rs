//! Tests the changes that balancers receive, with real nodes on loopback.

mod changes;
mod damping;
mod harness;
mod load;
mod mirrors;
mod retries;
mod zones;
