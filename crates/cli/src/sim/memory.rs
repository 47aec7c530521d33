//! Whether the memory suffices for a scenario. Every node holds a record of every other node, so
//! the need grows with the square of their number, and a process that runs out of memory can only
//! abort.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use headcount_sim::{Fault, Scenario};
use rustix::process::{Resource, getrlimit};

/// Measured with nodes that have just started.
const NODE_BYTES: f64 = 9_600.0;
/// For each pair of nodes, measured in idle clusters of 1,000 and 2,000 nodes.
const PAIR_BYTES: f64 = 66.0;
/// The memory reserved for a run, as a multiple of an idle cluster's. The crash of a tenth of the
/// nodes takes 2.3.
const PEAK_FACTOR: f64 = 2.5;

/// The most memory that this process can get, if that is known.
static LIMIT_BYTES: LazyLock<Option<u64>> = LazyLock::new(|| {
    let own = [Resource::As, Resource::Data].map(|resource| getrlimit(resource).current);
    own.into_iter().chain([machine_bytes(), cgroup_bytes()]).flatten().min()
});

/// Refuses a scenario that cannot fit.
///
/// # Errors
/// The estimated memory, the limit, and what to change.
pub(super) fn check(scenario: &Scenario) -> Result<(), String> {
    let nodes = nodes(scenario);
    let needed = needed_bytes(scenario);
    let Some(limit) = LIMIT_BYTES.map(|limit| limit as f64).filter(|limit| needed > *limit) else {
        return Ok(());
    };
    let [needed, limit] = [needed, limit].map(|bytes| bytes / f64::from(1 << 30));
    Err(format!(
        "{nodes} nodes need an estimated {needed:.1} GiB of memory, and this process can get \
         {limit:.1} GiB; use fewer nodes, or try it with --no-memory-check"
    ))
}

/// The number of parallel runs: as requested, or else as many as there are CPUs and memory for.
pub(super) fn jobs<'a>(
    requested: Option<usize>,
    processors: usize,
    scenarios: impl IntoIterator<Item = &'a Scenario>,
) -> usize {
    let fitting = LIMIT_BYTES.map_or(usize::MAX, |limit| fitting_runs(limit, scenarios));
    requested.unwrap_or(fitting.clamp(1, processors))
}

/// How many runs of the largest scenario fit into this memory at once.
fn fitting_runs<'a>(limit_bytes: u64, scenarios: impl IntoIterator<Item = &'a Scenario>) -> usize {
    let peak = scenarios.into_iter().map(needed_bytes).fold(1.0, f64::max) * PEAK_FACTOR;
    (limit_bytes as f64 / peak) as usize
}

/// The nodes at the start, and those that join later.
fn nodes(scenario: &Scenario) -> usize {
    let joining = scenario.faults.iter().map(|fault| match fault {
        Fault::Join { count, .. } => *count,
        _ => 0,
    });
    scenario.nodes + joining.sum::<usize>()
}

fn needed_bytes(scenario: &Scenario) -> f64 {
    let nodes = nodes(scenario) as f64;
    nodes * (NODE_BYTES + nodes * PAIR_BYTES)
}

/// Memory and swap space.
fn machine_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let kib = |name: &str| {
        let value = text.lines().find_map(|line| line.strip_prefix(name))?;
        value.trim().strip_suffix(" kB")?.parse::<u64>().ok()
    };
    Some((kib("MemTotal:")? + kib("SwapTotal:").unwrap_or(0)) * 1_024)
}

/// The lowest limit of the cgroup of this process and of its parents, as in a container.
fn cgroup_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/self/cgroup").ok()?;
    let own = text.lines().find_map(|line| line.strip_prefix("0::/"))?;
    let limit = |group: &Path| {
        let file = Path::new("/sys/fs/cgroup").join(group).join("memory.max");
        fs::read_to_string(file).ok()?.trim().parse::<u64>().ok()
    };
    Path::new(own).ancestors().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn parallel_runs_leave_room_for_the_crash_of_a_tenth_of_the_nodes() {
        // Peak resident memory of `crash-1000-of-10000`, and of the same scenario with a fifth of
        // the nodes.
        for (nodes, peak_mib) in [(10_000, 13_262), (2_000, 628)] {
            let scenario = Scenario::new("any", nodes, Duration::from_secs(30));
            let runs = |limit_mib: u64| fitting_runs(limit_mib << 20, [&scenario]);
            assert_eq!(runs(2 * peak_mib - 1), 1, "{nodes} nodes");
            assert_eq!(runs(3 * peak_mib - 1), 2, "{nodes} nodes");
        }
    }
}
