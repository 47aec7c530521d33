//! Makes the report of a run from its checkers and counters.

use std::collections::BTreeMap;

use headcount_store::Held;

use super::Simulation;
use crate::checkers::keys::describe_held;
use crate::checkers::{Text, is_expectation, metric_rules, text};
use crate::report::{Check, Report};
use crate::simulation::node::Node;
use crate::simulation::view_sampler::{judged_views, view_disagreement};

/// Claims that were sent shortly before the end get this many periods to arrive.
const GRACE_PERIODS: u32 = 2;

/// During the grace periods, views are compared this many times per period.
const SAMPLES_PER_PERIOD: u32 = 20;

impl Simulation {
    /// The report of the run so far.
    pub fn report(&mut self) -> Report {
        let problem = view_disagreement(&self.world);
        let views = judged_views(&self.world);
        self.world.checkers.convergence.ends(self.world.now, problem, views);
        let keys = self
            .view_sampler
            .nodes_with_different_keys(&self.world)
            .map(|nodes| describe_difference(&nodes));
        self.world.checkers.keys.ends(keys, views.judged);

        let mut metrics = BTreeMap::new();
        let faulted: Vec<usize> = self.fault_log.faulted().iter().copied().collect();
        let mut findings = self.world.checkers.finish(
            &self.world.scenario,
            &self.world.ground_truth,
            self.world.now,
            &faulted,
            &mut metrics,
        );
        if !self.world.scenario.faults.is_empty() {
            findings.push(self.fault_log.check(&self.world));
        }
        self.add_counters(&mut metrics);
        findings.extend(metric_rules::check_rules(&self.world.scenario, &metrics));

        let mut checks: Vec<Check> =
            findings.into_iter().map(|finding| finding.into_check(|| self.names())).collect();
        self.name_members_in_back_off(&mut checks);
        for check in checks.iter_mut().filter(|check| !check.pass) {
            let scenario = &self.world.scenario;
            if let Some(written) = scenario.written_for().filter(|_| is_expectation(&check.name)) {
                let nodes = scenario.nodes;
                check.detail += &format!(
                    "\nthis expectation was written for {written} nodes, and may not hold for {nodes}"
                );
            }
            check.detail.push('\n');
            check.detail.push_str(&self.world.scenario.replay(self.world.seed));
        }

        Report {
            scenario: self.world.scenario.name.clone(),
            seed: self.world.seed,
            nodes: self.world.nodes.len(),
            virtual_s: self.world.now.as_secs_f64(),
            wall_s: 0.0,
            trace_hash: self.world.trace.digest(),
            checks,
            metrics,
            met: self.fault_log.met().clone(),
            expected_to_fail: self.world.scenario.expected_to_fail.clone(),
        }
    }

    /// The report at the end of a run. If the last sample found the right members but version
    /// vectors still differ, recent claims get two more periods to arrive. Nothing else that
    /// happens then counts.
    pub(super) fn final_report(mut self) -> Report {
        let mut convergence = self.world.checkers.convergence.clone();
        let mut report = self.report();
        let end = self.world.now;
        let grace = self.world.config.period * GRACE_PERIODS;
        if !self.members_agree || view_disagreement(&self.world).is_none() {
            return report;
        }
        while view_disagreement(&self.world).is_some() && self.world.now < end + grace {
            self.run_for(self.world.config.period / SAMPLES_PER_PERIOD);
        }
        if view_disagreement(&self.world).is_none() {
            convergence.sampled(self.world.now, true);
            let check = convergence.finish(&self.world.ground_truth, end, &mut report.metrics);
            if let Some(check) = check.filter(|check| check.pass) {
                report.checks.retain(|found| found.name != check.name);
                report.checks.insert(0, check.into_check(|| self.names()));
                self.name_members_in_back_off(&mut report.checks);
            }
        }
        report
    }

    /// Views can agree without the running members that wait to rejoin, so the result of
    /// convergence names these members.
    fn name_members_in_back_off(&self, checks: &mut [Check]) {
        let backs_off = |node: &&Node| node.running.as_ref().is_some_and(|it| it.backs_off);
        let labels: Vec<&str> =
            self.world.nodes.iter().filter(backs_off).map(|node| node.label.as_str()).collect();
        let convergence = checks.iter_mut().find(|check| check.name == "convergence");
        if let Some(check) = convergence.filter(|_| !labels.is_empty()) {
            // On a terminal, a passed check shows only the lines after its first.
            let separator = if check.pass && !check.is_skipped() { "\n" } else { "; " };
            check.detail +=
                &format!("{separator}running, but in rejoin back-off: {}", labels.join(", "));
        }
    }

    /// Adds the counters of the network, the faults and the engines.
    fn add_counters(&self, metrics: &mut BTreeMap<String, f64>) {
        metrics.insert("trace_entries".to_owned(), self.world.trace.entries() as f64);
        self.fault_log.add_metrics(&self.world, metrics);
        let mut counters = self.counters.clone();
        for running in self.world.nodes.iter().filter_map(|node| node.running.as_ref()) {
            counters.add(running.engine.stats());
        }
        counters.add_to(metrics);
    }
}

/// How the keys that two nodes hold differ.
fn describe_difference(nodes: &[&Node; 2]) -> Text {
    let held = nodes.map(|node| {
        let store = node.running.as_ref().and_then(|running| running.store.as_ref());
        store.into_iter().flat_map(|store| store.held()).collect::<Vec<Held>>()
    });
    let only = |a: usize| {
        let only = held[a].iter().filter(|own| !held[1 - a].contains(own));
        let label = &nodes[a].label;
        text!("{label} holds [", Text::join(only.map(describe_held), ", "), "]")
    };
    text!(only(0), "; ", only(1))
}

#[cfg(test)]
mod tests {
    use headcount_state::Time;

    use super::*;
    use crate::scenario::Scenario;

    /// Eight nodes. One changes its tags just before the end; `besides` is another fault.
    fn with_late_change(besides: &str) -> Scenario {
        let text = format!(
            r#"
            name = "late-news"
            nodes = 8
            duration = "20s"
            [expect]
            converge_within = "5s"
            [[faults]]
            kind = "update"
            at = "19999ms"
            nodes = ["n3"]
            tags = {{ v = "2" }}
            {besides}
            "#
        );
        Scenario::from_toml(&text).unwrap()
    }

    #[test]
    fn the_grace_periods_after_a_run_count_only_for_late_claims() {
        let scenario = with_late_change("");
        let mut stopped = Simulation::new(&scenario, 1).unwrap();
        stopped.run_until(Time::ZERO + scenario.duration);
        let at_the_end = stopped.report();
        assert!(!at_the_end.check("convergence").unwrap().pass, "{at_the_end}");
        let report = Simulation::new(&scenario, 1).unwrap().run();
        assert!(report.passed(), "{report}");
        assert_eq!(report.virtual_s, 20.0);
        assert_eq!(report.trace_hash, at_the_end.trace_hash);
        assert_eq!(
            report.metrics["datagrams_delivered"],
            at_the_end.metrics["datagrams_delivered"]
        );
    }

    #[test]
    fn the_limit_for_convergence_applies_to_tags_and_serving_states() {
        for change in ["serving = \"draining\"", "tags = { v = \"2\" }"] {
            for at in ["10s", "19999ms"] {
                let run = |limit: &str| {
                    let text = format!(
                        "name = \"t\"\nnodes = 8\nduration = \"20s\"\n\
                         network.latency.constant = \"50ms\"\nexpect.converge_within = \"{limit}\"\n\
                         [[faults]]\nkind = \"update\"\nat = \"{at}\"\nnodes = [\"n2\"]\n{change}"
                    );
                    Simulation::new(&Scenario::from_toml(&text).unwrap(), 1).unwrap().run()
                };
                let (early, in_time) = (run("40ms"), run("2s"));
                assert!(!early.passed(), "{early}");
                assert!(in_time.passed() && in_time.metrics["converged_s"] >= 0.05, "{in_time}");
            }
        }
    }

    #[test]
    fn late_claims_that_never_arrive_fail_the_check() {
        let lost = "[[faults]]\nkind = \"loss\"\nat = \"19998ms\"\nrate = 1";
        let report = Simulation::new(&with_late_change(lost), 1).unwrap().run();
        assert!(!report.check("convergence").unwrap().pass, "{report}");
    }
}
