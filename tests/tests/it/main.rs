//! Real processes and sockets, end to end.

// Some helpers serve only the tests of a higher tier.
#![cfg_attr(not(feature = "release-tests"), allow(dead_code, unused_imports))]

#[cfg(feature = "system-tests")]
mod addresses;
mod agents;
#[cfg(all(feature = "system-tests", target_os = "linux"))]
mod backups;
mod balancing;
#[cfg(feature = "system-tests")]
mod billing;
#[cfg(feature = "system-tests")]
mod churn;
#[cfg(feature = "system-tests")]
mod cut_links;
#[cfg(feature = "system-tests")]
mod default_socket;
#[cfg(feature = "system-tests")]
mod dependencies;
mod deploy;
#[cfg(feature = "system-tests")]
mod detection;
#[cfg(feature = "system-tests")]
mod diagnosis;
#[cfg(feature = "system-tests")]
mod distance;
mod embedding_guide;
#[cfg(feature = "system-tests")]
mod encryption;
#[cfg(feature = "system-tests")]
mod failover;
#[cfg(feature = "system-tests")]
mod fencing;
mod flapping;
#[cfg(all(feature = "system-tests", target_os = "linux"))]
mod full_stop;
#[cfg(feature = "system-tests")]
mod generated;
#[cfg(feature = "release-tests")]
mod half_upgraded;
#[cfg(feature = "system-tests")]
mod imports;
#[cfg(feature = "system-tests")]
mod ipv6;
#[cfg(all(feature = "system-tests", target_os = "linux"))]
mod life_cycle;
mod manual;
#[cfg(all(feature = "system-tests", target_os = "linux"))]
mod matrix;
mod messaging;
#[cfg(all(feature = "system-tests", target_os = "linux"))]
mod mixed_saved_maps;
#[cfg(feature = "system-tests")]
mod network;
#[cfg(feature = "system-tests")]
mod openapi;
#[cfg(feature = "system-tests")]
mod page;
mod postgres;
#[cfg(feature = "system-tests")]
mod proxies;
#[cfg(feature = "system-tests")]
mod redis;
mod released;
#[cfg(feature = "release-tests")]
mod rolling_upgrade;
#[cfg(all(feature = "release-tests", target_os = "linux"))]
mod routines;
#[cfg(all(feature = "system-tests", target_os = "linux"))]
mod saved_maps;
#[cfg(feature = "system-tests")]
mod seed_names;
#[cfg(feature = "system-tests")]
mod seed_recipe;
#[cfg(feature = "system-tests")]
mod situations;
#[cfg(feature = "system-tests")]
mod slow_resolver;
mod snippets;
#[cfg(feature = "release-tests")]
mod soak;
mod testing_guide;
#[cfg(feature = "system-tests")]
mod tonic;
#[cfg(feature = "system-tests")]
mod upgrade;
#[cfg(feature = "system-tests")]
mod voter_disk;
#[cfg(feature = "system-tests")]
mod watch;
#[cfg(feature = "system-tests")]
mod wills;
#[cfg(feature = "system-tests")]
mod workers;
