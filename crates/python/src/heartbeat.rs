//! The heartbeat monitor and the history, without a cluster. Python passes all times.

use std::collections::HashMap;
use std::time::Duration;

use headcount::Name;
use headcount::analytics::{self, HistoryReport, What};
use headcount_heartbeat::{HeartbeatChange, HeartbeatMonitor, HeartbeatPolicy, MemberId, Time};
use pyo3::prelude::*;

use crate::error::{ConfigError, duration, invalid, limit};

#[pyclass(module = "headcount._native")]
pub(crate) struct Monitor {
    monitor: HeartbeatMonitor,
    /// The name of each sender, and what was last reported of it.
    senders: HashMap<MemberId, (String, What)>,
}

fn time(seconds: f64) -> PyResult<Time> {
    Ok(Time::ZERO + duration("time", seconds)?)
}

fn policy(name: &str, interval: f64, limits: [Option<f64>; 2]) -> PyResult<HeartbeatPolicy> {
    let interval = duration("interval", interval)?;
    let mut policy = match name {
        _ if interval.is_zero() => return Err(invalid("interval", "use more than 0 seconds")),
        "fixed" => HeartbeatPolicy::fixed(interval),
        "phi" => HeartbeatPolicy::phi(interval),
        "two_window" => HeartbeatPolicy::two_window(interval),
        _ => return Err(invalid("policy", format!("use fixed, phi or two_window, not {name:?}"))),
    };
    let [to_suspect, to_fail] = limits;
    match &mut policy {
        HeartbeatPolicy::Fixed { suspect, fail }
        | HeartbeatPolicy::TwoWindow { suspect, fail, .. } => {
            *suspect = to_suspect.map_or(Ok(*suspect), |seconds| duration("suspect", seconds))?;
            *fail = to_fail.map_or(Ok(*fail), |seconds| duration("fail", seconds))?;
        }
        HeartbeatPolicy::Phi { suspect, fail, .. } => {
            *suspect = to_suspect.map_or(*suspect, |phi| phi as f32);
            *fail = to_fail.map_or(*fail, |phi| phi as f32);
        }
    }
    Ok(policy)
}

#[pymethods]
impl Monitor {
    #[new]
    fn new(kind: &str, interval: f64, limits: [Option<f64>; 2], capacity: usize) -> PyResult<Self> {
        let monitor = HeartbeatMonitor::new(policy(kind, interval, limits)?, capacity);
        let monitor = monitor.map_err(|error| ConfigError::new_err(error.to_string()))?;
        Ok(Monitor { monitor, senders: HashMap::new() })
    }

    fn record(&mut self, name: &str, now: f64) -> PyResult<()> {
        let id = MemberId::of(name);
        self.monitor.record(id, time(now)?).map_err(limit)?;
        self.senders.entry(id).or_insert_with(|| (name.to_owned(), What::Unseen));
        Ok(())
    }

    fn remove(&mut self, name: &str) {
        self.monitor.remove(MemberId::of(name));
        self.senders.remove(&MemberId::of(name));
    }

    fn status(&self, name: &str, now: f64) -> PyResult<Option<&'static str>> {
        Ok(self.monitor.status(MemberId::of(name), time(now)?).map(|status| status.as_str()))
    }

    fn suspicion(&self, name: &str, now: f64) -> PyResult<Option<f32>> {
        Ok(self.monitor.suspicion(MemberId::of(name), time(now)?))
    }

    fn poll_events(&mut self, now: f64) -> PyResult<Vec<(String, &'static str, f64)>> {
        let events = self.monitor.poll_events(time(now)?).filter_map(|event| {
            let (name, reported) = self.senders.get_mut(&event.id)?;
            *reported = match event.change {
                HeartbeatChange::Online => What::Joined,
                HeartbeatChange::Suspected => What::Suspected,
                HeartbeatChange::Failed => What::Failed,
                HeartbeatChange::Recovered if *reported == What::Failed => What::Recovered,
                HeartbeatChange::Recovered => What::Refuted,
            };
            Some((name.clone(), reported.as_str(), event.at.as_secs_f64()))
        });
        Ok(events.collect())
    }

    fn names(&self) -> Vec<String> {
        self.senders.values().map(|(name, _)| name.clone()).collect()
    }

    fn __len__(&self) -> usize {
        self.monitor.len()
    }
}

#[pyclass(module = "headcount._native")]
pub(crate) struct History(analytics::History);

#[pymethods]
impl History {
    #[new]
    fn new(capacity: usize) -> History {
        let limits = analytics::HistoryLimits { members: capacity, ..Default::default() };
        let mut history = analytics::History::new(limits);
        history.started(0);
        History(history)
    }

    fn record(&mut self, name: &str, kind: &str, at: f64) -> PyResult<()> {
        let name = Name::new(name).map_err(|error| invalid("name", error))?;
        let kinds = || format!("use one of {:?}, not {kind:?}", What::ALL.map(What::as_str));
        let what = What::from_name(kind).ok_or_else(|| invalid("kind", kinds()))?;
        self.0.record(time(at)?.as_millis(), name.id(), &name, None, what);
        Ok(())
    }

    fn report(&self, now: f64) -> PyResult<Vec<(String, Reliability)>> {
        Ok(reliabilities(self.0.report(time(now)?.as_millis())))
    }
}

/// The fields of `headcount.Reliability`, in their order.
pub(crate) type Reliability = (u64, Figure, Figure, Figure, (Figure, Figure));

type Figure = Option<f64>;

pub(crate) fn reliabilities(report: HistoryReport) -> Vec<(String, Reliability)> {
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
    let row = |analytics::Reliability { name, totals, .. }| {
        let (mtbf, mttr) = (totals.mtbf(), seconds(totals.mttr().mean));
        let bounds = (seconds(mtbf.at_least), seconds(mtbf.at_most));
        (
            name.to_string(),
            (totals.failures, totals.availability(), seconds(mtbf.mean), mttr, bounds),
        )
    };
    report.members.into_iter().map(row).collect()
}
