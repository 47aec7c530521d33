//! Measures how many more datagrams the members send while faults last than when all is calm.
//!
//! This exposes feedback loops, in which a detector's answers trigger ever more queries. Tables and
//! keys do not count, because joins, restarts, heals and writes are expected to send them.

use std::ops::Range;
use std::time::Duration;

use headcount_state::Time;
use headcount_swim::Config;
use headcount_wire::{Body, ClusterId, DatagramMessage};

use crate::checkers::Metrics;
use crate::ground_truth::GroundTruth;
use crate::scenario::{Fault, Scenario};

/// Periods of calm that are measured. Shorter faults count only in a run without a longer fault,
/// and are then measured for this long.
const PERIODS: u32 = 10;

/// The datagrams in some parts of the run.
#[derive(Debug, Default)]
struct Count {
    /// In order of their starts.
    spans: Vec<Range<Duration>>,
    probes: u64,
    gossip: u64,
}

impl Count {
    fn add(&mut self, body: &Body) {
        match body {
            Body::Ping { .. }
            | Body::Ack { .. }
            | Body::PingReq { .. }
            | Body::Nack { .. }
            | Body::Query { .. }
            | Body::Opinion { .. } => self.probes += 1,
            Body::Gossip { table: None } | Body::Compare => self.gossip += 1,
            Body::Gossip { table: Some(_) }
            | Body::Sketch(_)
            | Body::More { .. }
            | Body::Wants { .. }
            | Body::Store(_) => {}
        }
    }

    /// All datagrams, and the probes among them, per process and second up to `end`. A stalled
    /// process counts too.
    fn rates(&self, truth: &GroundTruth, end: Time) -> [f64; 2] {
        let mut process_s = 0.0;
        let mut counted_until = Time::ZERO;
        for span in &self.spans {
            let (from, to) =
                (counted_until.max(Time::ZERO + span.start), end.min(Time::ZERO + span.end));
            for process in truth.processes() {
                let ended = process.ended.map_or(to, |(at, _)| at.min(to));
                process_s += ended.since(from.max(process.started)).as_secs_f64();
            }
            counted_until = counted_until.max(to);
        }
        let rate = |count| if process_s > 0.0 { count as f64 / process_s } else { 0.0 };
        [self.probes + self.gossip, self.probes].map(rate)
    }
}

#[derive(Debug)]
pub(crate) struct FaultTraffic {
    cluster: ClusterId,
    calm: Count,
    faults: Count,
}

impl FaultTraffic {
    pub(crate) fn new(scenario: &Scenario, config: &Config) -> FaultTraffic {
        let end = scenario.calm_from.unwrap_or(scenario.duration);
        let window = config.period * PERIODS;

        let faults = scenario.faults.iter().filter(|fault| match fault {
            Fault::Write(_) => false,
            Fault::Extra(it) => {
                (it.kind.is_firewall() || it.kind.is_directed()) && !it.is_topology()
            }
            _ => true,
        });
        let faults = faults.filter(|fault| fault.at() < end);
        let span = |fault: &Fault| {
            let otherwise = if fault.affects_messages() { end } else { fault.at() };
            fault.at()..fault.until().unwrap_or(otherwise).min(end)
        };
        let mut spans: Vec<Range<Duration>> = faults.map(span).collect();

        // The end of the run is calm if the faults are long over. Otherwise the time before them
        // is.
        let first = spans.iter().map(|span| span.start).min().unwrap_or(end);
        let over = spans.iter().all(|span| span.end + window * 2 <= end);
        let calm_until = if over { end } else { first };

        let is_long = |span: &Range<Duration>| span.start + window <= span.end;
        match spans.iter().any(is_long) {
            true => spans.retain(is_long),
            false => spans.iter_mut().for_each(|span| span.end = span.start + window),
        }
        spans.sort_by_key(|span| span.start);

        let calm = (!spans.is_empty()).then(|| calm_until.saturating_sub(window)..calm_until);
        FaultTraffic {
            cluster: config.cluster,
            calm: Count { spans: calm.into_iter().collect(), ..Count::default() },
            faults: Count { spans, ..Count::default() },
        }
    }

    pub(crate) fn sent(&mut self, at: Time, datagram: &[u8]) {
        let at = at.since(Time::ZERO);
        for count in [&mut self.calm, &mut self.faults] {
            if count.spans.iter().any(|span| span.contains(&at))
                && let Ok(datagram) = DatagramMessage::decode(self.cluster, datagram, None)
            {
                count.add(&datagram.body);
            }
        }
    }

    /// The rates during faults, as multiples of the calm ones. 0 if there is nothing to compare.
    pub(crate) fn finish(&self, truth: &GroundTruth, end: Time, metrics: &mut Metrics) {
        let rates = self.faults.rates(truth, end).into_iter().zip(self.calm.rates(truth, end));
        for (name, (faults, calm)) in ["fault_traffic", "fault_probes"].into_iter().zip(rates) {
            metrics.insert(name.to_owned(), if calm > 0.0 { faults / calm } else { 0.0 });
        }
    }
}

#[cfg(test)]
mod tests {
    use headcount_wire::{DEFAULT_BUDGET, DatagramBuilder, Heartbeat, Target};

    use super::*;
    use crate::ground_truth::fixture::{at, cluster, life, member};

    const PING: Body = Body::Ping { nonce: 1, target: None };

    /// Both metrics if three nodes send a ping a second, and six of `extra` from 20 s on until a
    /// loss ends.
    fn measure(until: Option<u64>, extra: &Body) -> [f64; 2] {
        let ends = until.map(|until| format!("until = '{until}s'")).unwrap_or_default();
        let loss = format!("[[faults]]\nkind = 'loss'\nat = '20s'\nrate = 0.1\n{ends}");
        let text = format!("name = 'x'\nnodes = 3\nduration = '60s'\n{loss}");
        let scenario = Scenario::from_toml(&text).unwrap();
        let config = scenario.engine.config();
        let heartbeat = Heartbeat {
            sender: Target::of(member(0), life(0)),
            seq: 0,
            view: 0,
            sync: 0,
            dead: 0,
            vitals: None,
            clock: None,
            epoch: 0,
            grade: 0,
            store: 0,
        };
        let encode =
            |body| DatagramBuilder::new(config.cluster, DEFAULT_BUDGET, &heartbeat, body).finish();
        let (ping, extra) = (encode(&PING), encode(extra));
        let mut traffic = FaultTraffic::new(&scenario, &config);
        for second in 0..60 {
            for _ in 0..3 {
                traffic.sent(at(second), &ping);
                if (20..until.unwrap_or(60)).contains(&second) {
                    (0..6).for_each(|_| traffic.sent(at(second), &extra));
                }
            }
        }
        let mut metrics = Metrics::new();
        traffic.finish(&cluster(3), at(60), &mut metrics);
        [metrics["fault_traffic"], metrics["fault_probes"]]
    }

    #[test]
    fn a_storm_is_measured_against_the_calm_after_it_or_before_it() {
        assert_eq!(measure(Some(40), &PING), [7.0, 7.0]);
        assert_eq!(measure(None, &PING), [7.0, 7.0]);
    }

    #[test]
    fn gossip_counts_only_as_traffic_and_tables_do_not_count() {
        assert_eq!(measure(Some(40), &Body::Gossip { table: None }), [7.0, 1.0]);
        assert_eq!(measure(Some(40), &Body::More { first: 1, count: 1 }), [1.0, 1.0]);
    }

    #[test]
    fn a_brief_fault_is_measured_over_ten_periods() {
        assert_eq!(measure(Some(25), &PING), [4.0, 4.0]);
    }
}
