//! The agents of one row, and what they may report.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::{Duration, Instant};

use headcount_tests::networks::{Failures, Member, Site, new_key};
use serde_json::Value;

use crate::matrix::Row;

/// Long enough for fifty unoptimised agents on two busy cores.
pub(super) const DETECTION_TIME: Duration = Duration::from_secs(3);

/// A generous timeout for each wait. The simulator checks the real bounds, in virtual time.
const DEADLINE: Duration = Duration::from_secs(60);

/// Problems of a busy machine, not of the network.
const LOAD_PROBLEMS: [&str; 2] = ["late", "stalled"];

pub(super) struct Cluster {
    pub(super) row: &'static Row,
    /// The running agents, by the number of their host.
    members: BTreeMap<usize, Member>,
    /// Ended agents, which are kept for their logs.
    ended: Vec<Member>,
    pub(super) site: Site,
    key: String,
    /// The failures that each process has reported, with the number of its host.
    reports: Vec<(usize, Failures)>,
    outages: Vec<Outage>,
}

/// A time in which one host is right to report another as failed.
struct Outage {
    observer: usize,
    of: String,
    from: Instant,
    until: Option<Instant>,
}

pub(super) fn names(hosts: &[usize]) -> Vec<String> {
    hosts.iter().map(|number| format!("n{number}")).collect()
}

impl Cluster {
    pub(super) fn new(row: &'static Row, site: Site) -> Cluster {
        let (members, ended, reports, outages) = Default::default();
        Cluster { row, members, ended, site, key: new_key(), reports, outages }
    }

    pub(super) fn start(&mut self, number: usize) {
        let detection_time = humantime::format_duration(DETECTION_TIME).to_string();
        let flags = ["--detection-time", &detection_time];
        let member = Member::start(&self.site, number, &self.key, &flags);
        self.reports.push((number, member.failures.clone()));
        self.members.insert(number, member);
    }

    /// Sends a signal to an agent, and waits for its end. Returns whether it exited without an
    /// error.
    pub(super) fn stop(&mut self, number: usize, signal: &str) -> bool {
        let mut member = self.members.remove(&number).expect("it runs");
        member.agent.signal(signal);
        let status = member.agent.wait();
        self.ended.push(member);
        status.success()
    }

    /// The hosts whose agents run.
    pub(super) fn running(&self) -> Vec<usize> {
        self.members.keys().copied().collect()
    }

    /// Runs a command on a host. Panics if it fails.
    pub(super) fn command(&self, number: usize, arguments: &[&str]) {
        let output = self.site.host(number).headcount(arguments);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Waits until `look` finds `expected` at each of these hosts.
    pub(super) fn await_at<T: PartialEq + Debug>(
        &self,
        hosts: &[usize],
        expected: T,
        look: impl Fn(&Member) -> T,
    ) {
        let started = Instant::now();
        let mut waiting = hosts;
        while let Some((number, rest)) = waiting.split_first() {
            let found = look(&self.members[number]);
            if found == expected {
                waiting = rest;
                continue;
            }
            self.assert_no_false_failure();
            assert!(started.elapsed() < DEADLINE, "n{number} has {found:?}, not {expected:?}");
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Waits until each of these hosts shows exactly the members `of` with this status.
    pub(super) fn await_status(&self, hosts: &[usize], status: &str, of: &[usize]) {
        self.await_at(hosts, names(of), |member| member.names(status));
    }

    /// Waits until all running agents show each other as alive. From then on every failure is
    /// false.
    pub(super) fn await_one_cluster(&mut self) {
        let all = self.running();
        self.await_status(&all, "alive", &all);
        // Events arrive on another connection than views, and may be read later.
        std::thread::sleep(DETECTION_TIME / 5);
        for outage in &mut self.outages {
            outage.until.get_or_insert_with(Instant::now);
        }
    }

    /// Waits until `doctor` names the problems of the row and their cause at each of these hosts,
    /// and no others.
    pub(super) fn await_diagnosis(&self, hosts: &[usize]) {
        let Row { problems, cause, .. } = self.row;
        let expected: BTreeSet<String> = problems.iter().map(|&kind| kind.to_owned()).collect();
        self.await_at(hosts, expected, |member| kinds(&member.get("/v1/view")["problems"]));
        for &number in hosts.iter().filter(|_| !problems.is_empty()) {
            let report = self.site.host(number).headcount(&["doctor"]).stdout;
            let report = String::from_utf8_lossy(&report);
            assert!(report.contains(cause), "doctor at n{number} omits {cause}: {report}");
        }
    }

    /// From now on, the hosts `observers` may report the members `of` as failed.
    pub(super) fn allow_failures(&mut self, observers: &[usize], of: &[usize]) {
        for &observer in observers {
            let outage = |of| Outage { observer, of, from: Instant::now(), until: None };
            self.outages.extend(names(of).into_iter().map(outage));
        }
    }

    /// Waits until each of these hosts shows the members `of` as failed, and has sent the events.
    pub(super) fn await_failures(&self, hosts: &[usize], of: &[usize]) {
        self.await_status(hosts, "failed", of);
        let began = self.outages.iter().find(|it| it.until.is_none()).expect("an outage").from;
        self.await_at(hosts, true, |member| {
            let reports = member.failures.list();
            names(of).iter().all(|name| reports.iter().any(|(at, it)| it == name && *at >= began))
        });
    }

    pub(super) fn assert_no_false_failure(&self) {
        for (observer, failures) in &self.reports {
            for (at, name) in failures.list() {
                let is_true = self.outages.iter().any(|outage| {
                    let lasts = outage.from <= at && outage.until.is_none_or(|until| at <= until);
                    outage.observer == *observer && outage.of == name && lasts
                });
                assert!(is_true, "false failure: n{observer} reported {name}");
            }
        }
    }
}

/// The kinds in a list of problems, without those that load causes.
fn kinds(problems: &Value) -> BTreeSet<String> {
    let kinds = problems.as_array().expect("a list").iter().filter_map(|it| it["kind"].as_str());
    kinds.filter(|kind| !LOAD_PROBLEMS.contains(kind)).map(str::to_owned).collect()
}
