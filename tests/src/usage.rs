//! The resource usage of a process.

use std::fs;
use std::time::Duration;

/// The resources that a running process holds.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// Number of open file descriptors.
    pub descriptors: usize,
    /// Number of threads.
    pub threads: usize,
    /// Resident memory in KiB.
    pub memory_kib: usize,
    /// The part of it that no file backs: the heap and the stacks.
    pub anonymous_kib: usize,
    /// The CPU time that its present threads have used.
    pub cpu: Duration,
}

impl Usage {
    pub(crate) fn of(process: u32) -> Usage {
        let count = |folder| {
            let entries = fs::read_dir(format!("/proc/{process}/{folder}"));
            entries.expect("the process runs").count()
        };
        Usage {
            descriptors: count("fd"),
            threads: count("task"),
            memory_kib: memory_kib(process, "VmRSS:").expect("the process has memory"),
            anonymous_kib: memory_kib(process, "RssAnon:").expect("the process has memory"),
            cpu: cpu(process),
        }
    }
}

fn memory_kib(process: u32, field: &str) -> Option<usize> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let resident = status.lines().find_map(|line| line.strip_prefix(field))?;
    resident.trim().strip_suffix(" kB")?.parse().ok()
}

fn cpu(process: u32) -> Duration {
    let threads = fs::read_dir(format!("/proc/{process}/task")).expect("the process runs");
    let stats =
        threads.flatten().filter_map(|it| fs::read_to_string(it.path().join("schedstat")).ok());
    Duration::from_nanos(stats.filter_map(|it| it.split(' ').next()?.parse::<u64>().ok()).sum())
}
