//! Counters of the network and of the engines, for the metrics of a report.

use std::collections::BTreeMap;

use headcount_swim::Stats;

use crate::network::DropReason;

#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    delivered: u64,
    duplicated: u64,
    drops: BTreeMap<DropReason, u64>,
    /// Sums of engine counters, by the names of their metrics.
    engines: BTreeMap<&'static str, u64>,
}

impl Counters {
    pub(crate) fn delivered(&mut self) {
        self.delivered += 1;
    }

    pub(crate) fn duplicated(&mut self) {
        self.duplicated += 1;
    }

    pub(crate) fn dropped(&mut self, reason: DropReason) {
        *self.drops.entry(reason).or_default() += 1;
    }

    pub(crate) fn add(&mut self, stats: &Stats) {
        for (name, count) in [
            ("probes", stats.probes),
            ("probes_failed", stats.probes_failed),
            ("refutations", stats.refutations),
            ("failures_declared", stats.failures_declared),
            ("failures_proven", stats.failures_proven),
            ("wills_taken", stats.wills_taken),
            ("failures_checked", stats.verifications),
            ("table_rounds", stats.table_rounds),
            ("exchanges_datagram", stats.exchanges_datagram),
            ("exchanges_stream", stats.exchanges_stream),
            ("newer_claims_sent", stats.newer_claims_sent),
            ("foreign_rejected", stats.foreign_rejected),
            ("malformed_rejected", stats.malformed_rejected),
            ("claims_refused", stats.claims_refused),
            ("outbox_dropped", stats.outbox_dropped),
            ("dissemination_dropped", stats.dissemination_dropped),
            ("streams_refused", stats.streams_refused),
            ("corrections_withheld", stats.corrections_withheld),
            ("congestion_withheld", stats.congestion_withheld),
            ("relays_dropped", stats.relays_dropped),
        ] {
            *self.engines.entry(name).or_default() += count;
        }
    }

    pub(crate) fn add_to(&self, metrics: &mut BTreeMap<String, f64>) {
        metrics.insert("datagrams_delivered".to_owned(), self.delivered as f64);
        metrics.insert("datagrams_duplicated".to_owned(), self.duplicated as f64);
        for (reason, count) in &self.drops {
            metrics.insert(format!("datagrams_dropped_{}", reason.as_str()), *count as f64);
        }
        metrics
            .extend(self.engines.iter().map(|(name, count)| ((*name).to_owned(), *count as f64)));
    }
}
