//! Nodes on sockets and in memory, through the public API.

mod abandoned_calls;
mod bursts;
mod cache;
mod call_all;
mod calls;
mod dedicated_thread;
mod delivery;
mod distant_calls;
mod failed_joins;
mod isolation;
mod last_writes;
mod latency;
mod leave;
mod many_seeds;
mod member_keys;
mod memory;
mod memory_streams;
mod networks;
mod node;
mod overload;
mod own_writes;
mod ownership;
mod problems;
mod restarts;
#[cfg(feature = "system-tests")]
mod steady_writes;
mod survival;
mod transports;
mod unsent_calls;
mod waiting_calls;
mod whole_node;
mod wills;

/// Whether to repeat tests for longer, as `.ci/release` does.
fn thorough() -> bool {
    std::env::var_os("HEADCOUNT_THOROUGH").is_some()
}
