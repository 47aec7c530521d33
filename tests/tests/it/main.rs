//! Real processes and sockets, end to end.

mod addresses;
mod agents;
mod balancing;
mod churn;
mod default_socket;
mod dependencies;
mod deploy;
mod detection;
mod diagnosis;
mod distance;
mod encryption;
mod failover;
mod fencing;
mod imports;
mod manual;
#[cfg(target_os = "linux")]
mod matrix;
mod network;
mod openapi;
mod page;
mod postgres;
mod proxies;
mod redis;
mod released;
mod testing_guide;
mod tonic;
mod upgrade;
mod wills;
