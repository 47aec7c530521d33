//! What the process uses, under the names that all Prometheus clients give it. Read from `/proc` at
//! each scrape.

use std::fmt;
use std::fs;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};

#[derive(Debug)]
pub(crate) struct ProcessCollector;

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // A part of /proc may be hidden from the process. Its metrics are then absent.
        if let Some(stat) = Stat::read() {
            let help = "CPU time of the process, user and system, in seconds";
            encode(&mut encoder, "cpu_seconds", help, &ConstCounter::new(stat.cpu_seconds))?;
            let help = "Resident memory of the process in bytes";
            encode(&mut encoder, "resident_memory_bytes", help, &ConstGauge::new(stat.resident))?;
            let help = "Virtual memory of the process in bytes";
            encode(&mut encoder, "virtual_memory_bytes", help, &ConstGauge::new(stat.virtual_))?;
            if let Some(booted) = boot_time() {
                let help = "Start of the process in seconds since the Unix epoch";
                let started = ConstGauge::new(booted + stat.started);
                encode(&mut encoder, "start_time_seconds", help, &started)?;
            }
        }
        if let Ok(open) = fs::read_dir("/proc/self/fd") {
            // Reading the folder takes one descriptor, which does not count.
            let open = ConstGauge::new(open.count().saturating_sub(1));
            encode(&mut encoder, "open_fds", "Open file descriptors of the process", &open)?;
        }
        let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let help = "Most file descriptors that the process may open";
        encode(&mut encoder, "max_fds", help, &ConstGauge::new(most))
    }
}

fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    metric: &impl EncodeMetric,
) -> fmt::Result {
    let name = format!("process_{name}");
    let help = format!("{help}.");
    metric.encode(encoder.encode_descriptor(&name, &help, None, metric.metric_type())?)
}

/// What `/proc/self/stat` says.
#[derive(Debug, PartialEq)]
struct Stat {
    cpu_seconds: f64,
    /// Start of the process in seconds since the machine was booted.
    started: f64,
    /// Bytes.
    virtual_: u64,
    /// Bytes.
    resident: u64,
}

impl Stat {
    fn read() -> Option<Stat> {
        let text = fs::read_to_string("/proc/self/stat").ok()?;
        Stat::parse(&text, clock_ticks_per_second() as f64, page_size() as u64)
    }

    /// The fields have no names, only the positions that proc(5) lists.
    fn parse(text: &str, ticks_per_second: f64, page: u64) -> Option<Stat> {
        // The name of the program, in parentheses, may have spaces and parentheses itself. It is
        // field 2.
        let (_, fields) = text.rsplit_once(')')?;
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        let seconds = |ticks: u64| ticks as f64 / ticks_per_second;
        Some(Stat {
            cpu_seconds: seconds(field(14)? + field(15)?),
            started: seconds(field(22)?),
            virtual_: field(23)?,
            resident: field(24)? * page,
        })
    }
}

/// When the machine was booted, in seconds since the Unix epoch.
fn boot_time() -> Option<f64> {
    let text = fs::read_to_string("/proc/stat").ok()?;
    text.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_name_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let text =
            "7 (a) b) S 1 7 7 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 3 0 4000 8192 2 1844 1 1";
        let stat = Stat { cpu_seconds: 3.0, started: 40.0, virtual_: 8_192, resident: 8_192 };
        assert_eq!(Stat::parse(text, 100.0, 4_096), Some(stat));
        assert_eq!(Stat::parse("7 (a) S 1", 100.0, 4_096), None);
    }
}
