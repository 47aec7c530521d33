//! What the kernel counts for the network interface and for processes.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::time::{ClockId, clock_gettime};

/// Time of a clock that all processes share.
pub fn now() -> Duration {
    let now = clock_gettime(ClockId::Monotonic);
    Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or(0))
}

/// Bytes of all packets on the loopback interface so far, with IP headers. The interface does not
/// count Ethernet headers.
pub fn network_bytes() -> Result<u64> {
    let interfaces = fs::read_to_string("/proc/net/dev")?;
    let loopback = interfaces.lines().find_map(|line| line.trim().strip_prefix("lo:"));
    let received = loopback.and_then(|line| line.split_whitespace().next());
    Ok(received.context("/proc/net/dev has no loopback interface")?.parse()?)
}

/// Processor time of all threads of a process.
pub fn processor_time(process: u32) -> Result<Duration> {
    let mut sum = Duration::ZERO;
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        let statistics = fs::read_to_string(thread?.path().join("schedstat"))?;
        let nanoseconds = statistics.split_whitespace().next().context("schedstat is empty")?;
        sum += Duration::from_nanos(nanoseconds.parse()?);
    }
    Ok(sum)
}

/// Resident memory of a process.
pub fn resident_bytes(process: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next());
    Ok(kibibytes.context("the process has ended")?.parse::<u64>()? * 1_024)
}
