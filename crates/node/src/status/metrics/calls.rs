//! Metrics of calls, by direction and service.
//!
//! The label `kind` of an error is one of these:
//!
//! - `failed` and `panicked` describe the handler, and `unknown_service` means that there is none.
//! - `cancelled` means that the caller dropped the call, that the handler exceeded its time limit,
//!   or that the node stopped.
//! - Only outgoing calls can be `overloaded`, `not_delivered` (the handler did not run) or
//!   `no_answer` (it may have run).
//!
//! Each direction names up to 64 services. All others count as `(other)`, and so do incoming calls
//! to a service that the node does not serve.

use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use super::describe;
use crate::rpc::CallState;
use crate::rpc::counts::{BOUNDS_US, ErrorKind};

const KINDS: [(&str, ErrorKind); 7] = [
    ("failed", ErrorKind::Failed),
    ("panicked", ErrorKind::Panicked),
    ("unknown_service", ErrorKind::UnknownService),
    ("cancelled", ErrorKind::Cancelled),
    ("overloaded", ErrorKind::Overloaded),
    ("not_delivered", ErrorKind::NotDelivered),
    ("no_answer", ErrorKind::NoAnswer),
];

/// The other kinds describe the way to a handler, which only the caller knows.
const INCOMING_KINDS: usize = 4;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, calls: &CallState) -> fmt::Result {
    let directions = [
        ("incoming", calls.incoming.by_service(), &KINDS[..INCOMING_KINDS]),
        ("outgoing", calls.outgoing.by_service(), &KINDS[..]),
    ];
    let series = || {
        directions.iter().flat_map(|(direction, services, kinds)| {
            services.iter().map(move |(service, counts)| {
                ([("direction", *direction), ("service", &**service)], counts, *kinds)
            })
        })
    };

    let help = "Calls that have ended, with or without an error";
    let mut family = describe(encoder, "calls", help, MetricType::Counter)?;
    for (labels, counts, _) in series() {
        let count: u64 = counts.buckets.iter().sum();
        ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
    }

    let help = "Calls that have ended with an error, by kind";
    let mut family = describe(encoder, "call_errors", help, MetricType::Counter)?;
    for ([direction, service], counts, kinds) in series() {
        for (name, kind) in kinds {
            let labels = [direction, service, ("kind", name)];
            let errors = ConstCounter::new(counts.errors[*kind as usize]);
            errors.encode(family.encode_family(&labels)?)?;
        }
    }

    let help = "Durations of whole outgoing calls, and of the handlers of incoming calls";
    let mut family = describe(encoder, "call_duration_seconds", help, MetricType::Histogram)?;
    for (labels, counts, _) in series() {
        let bounds = BOUNDS_US.iter().map(|us| *us as f64 / 1e6).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(counts.buckets).collect();
        let (sum, count) = (counts.total_time.as_secs_f64(), counts.buckets.iter().sum());
        family
            .encode_family(&labels)?
            .encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
    }
    Ok(())
}
