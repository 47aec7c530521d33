//! Tests the changes that balancers receive, with real nodes on loopback.

mod changes;
mod damping;
mod harness;
mod idle_clients;
mod load;
mod mirrors;
mod options;
mod retries;
mod zones;
