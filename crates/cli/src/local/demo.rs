//! Runs the steps of the demo and measures each.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount::Node;
use headcount::member::Life;
use tokio::time::{Instant, sleep};

use crate::agent::not_started;
use crate::api::LEAVE_DEADLINE;
use crate::failure::Failure;
use crate::local::Args;
use crate::local::cluster::{CLUSTER, Cluster};
use crate::local::observations::Change;
use crate::local::outcome::{Outcome, millis};
use crate::local::screen::Screen;
use crate::local::steps::Step;
use crate::show::terminal::Terminal;

/// Interval between two checks of the cluster.
const CHECK_EVERY: Duration = Duration::from_millis(10);

/// In a larger cluster, only the first report of each change is printed.
const DETAILED_MAX: usize = 12;

/// Fast crash detection is set up within this many periods after the views are equal: one to choose
/// the watchers, one if a watcher declines at first, and one for the watchers to test the node's
/// port.
const SET_UP_PERIODS: u32 = 3;

/// On a busy machine, the demo waits at most this many periods for it.
const SET_UP_PERIODS_MAX: u32 = 10;

/// A running demo.
pub(crate) struct Demo {
    pub(crate) cluster: Cluster,
    screen: Screen,
    outcome: Outcome,
    /// The killed processes.
    killed: Vec<Life>,
    started: Instant,
    timeout: Duration,
    /// Number of observations already printed or skipped.
    processed: usize,
    printed: BTreeSet<(Change, Life)>,
    pace: Pace,
}

/// How fast the demo runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// As fast as the cluster.
    Fast,
    /// With pauses, so that a reader can follow.
    ForReaders,
}

impl Pace {
    fn period(self) -> Duration {
        match self {
            Pace::Fast => Duration::from_millis(200),
            Pace::ForReaders => Duration::from_secs(1),
        }
    }

    /// The pause between two starts of `nodes` nodes. All starts together take two seconds.
    fn between_starts(self, nodes: usize) -> Duration {
        match self {
            Pace::Fast => Duration::ZERO,
            Pace::ForReaders => Duration::from_secs(2) / u32::try_from(nodes).unwrap_or(u32::MAX),
        }
    }

    fn after_step(self) -> Duration {
        match self {
            Pace::Fast => Duration::ZERO,
            Pace::ForReaders => Duration::from_secs(2),
        }
    }
}

impl Demo {
    pub(crate) fn new(args: &Args, pace: Pace, screen: Screen) -> Demo {
        let period = args.period.unwrap_or(pace.period());
        let builder = Node::builder(CLUSTER)
            .period(period)
            .config(|config| config.period_max = args.period_max.unwrap_or(period));
        let builder = builder.gossip(args.gossip).fanout(args.fanout).exchange(args.exchange);
        let outcome = Outcome {
            nodes: args.nodes,
            period_ms: millis(period),
            detector: args.detector.as_str(),
            gossip: args.gossip.as_str(),
            fanout: args.fanout,
            exchange: args.exchange.as_str(),
            ..Outcome::default()
        };
        Demo {
            cluster: Cluster::new(args.nodes, period, args.detector, builder),
            screen,
            outcome,
            killed: Vec::new(),
            started: Instant::now(),
            timeout: args.timeout,
            processed: 0,
            printed: BTreeSet::new(),
            pace,
        }
    }

    /// Runs all steps. Returns the outcome even if a step fails.
    pub(crate) async fn run(&mut self, args: &Args) -> (Outcome, Result<(), Failure>) {
        let mut result = self.run_steps(args).await;
        result = result.and(self.screen.end());
        let mut outcome = std::mem::take(&mut self.outcome);
        outcome.converged = result.is_ok();
        outcome.false_failures = self.cluster.observations().false_failures(&self.killed);
        if result.is_err() {
            outcome.views = self.cluster.snapshot().views();
        }
        if result.is_ok() && outcome.false_failures > 0 {
            let count = outcome.false_failures;
            let text = format!("running members were declared failed {count} times");
            result = Err(Failure::Unmet(text));
        }
        (outcome, result)
    }

    async fn run_steps(&mut self, args: &Args) -> Result<(), Failure> {
        for step in args.steps.iter() {
            match step {
                Step::Converge => {
                    self.converge().await?;
                    let equal_since = Instant::now();
                    if args.keep && args.steps.iter().count() > 1 {
                        self.screen
                            .line("a short demo follows; --steps converge --keep skips it")?;
                    }
                    self.end_step().await?;
                    if args.keep || args.steps.iter().any(|step| step == Step::Kill) {
                        self.set_up_fast_detection(equal_since).await?;
                    }
                }
                Step::Kill => self.kill().await?,
                Step::Restart => self.restart().await?,
                Step::Leave => self.leave().await?,
            }
        }

        self.screen
            .line("end: all views must be equal, and the peers of every node must confirm that")?;
        let mut views = Vec::new();
        self.until("equal views that all peers confirm", |cluster| {
            let snapshot = cluster.snapshot();
            let stable = snapshot.is_stable();
            if stable {
                views = snapshot.views();
            }
            stable
        })
        .await?;
        self.outcome.views = views;
        self.screen.end_step(table(&self.cluster))
    }

    async fn converge(&mut self) -> Result<(), Failure> {
        self.started = Instant::now();
        // Invalid settings are refused before anything is printed.
        self.cluster.start_next().await.map_err(not_started)?;
        let Outcome { nodes, period_ms, detector, gossip, fanout, exchange, .. } = self.outcome;
        self.screen.line(&format!(
            "converge: {nodes} nodes on loopback; protocol period {period_ms} ms, detector {detector}"
        ))?;
        self.screen.line(&format!("  gossip {gossip}, fanout {fanout}, exchange {exchange}"))?;
        self.screen
            .line("  each row of the table shows how some nodes see the members in its columns")?;
        for _ in 1..nodes {
            self.pause(self.pace.between_starts(nodes)).await?;
            self.cluster.start_next().await.map_err(not_started)?;
        }
        let all_started = Instant::now();
        self.until("equal views", |c| c.snapshot().is_converged()).await?;
        self.outcome.converged_ms = Some(millis(all_started.elapsed()));
        Ok(())
    }

    /// Waits until a kill is detected as in a cluster that has been running for a while.
    async fn set_up_fast_detection(&mut self, equal_since: Instant) -> Result<(), Failure> {
        if let Some(reason) = self.cluster.why_no_fast_detection() {
            return self.screen.line(&format!("fast crash detection is off: {reason}"));
        }
        self.screen
            .line("wait: each node opens connections to its watchers, for fast crash detection")?;
        let period = self.cluster.period();
        self.until("fast crash detection to be set up", |cluster| {
            let periods = if cluster.has_watchers() { SET_UP_PERIODS } else { SET_UP_PERIODS_MAX };
            equal_since.elapsed() >= period * periods
        })
        .await
    }

    async fn kill(&mut self) -> Result<(), Failure> {
        let killed_at = Instant::now();
        let Some((name, life)) = self.cluster.kill_last().await else {
            return Err(Failure::Unmet("the node to kill is not a member".to_owned()));
        };
        self.killed.push(life);
        self.outcome.killed = Some(name.clone());
        self.screen.line(&format!("kill: {name} stops without a leave, like a crashed process"))?;
        let observers = self.cluster.running_names();
        let all = |cluster: &Cluster| {
            cluster.observations().by_all(&observers, Change::Failed, &name, life)
        };
        let waited = self.until("all nodes to see it as failed", |c| all(c).is_some()).await;
        let after = |at: Option<Instant>| at.map(|at| millis(at.duration_since(killed_at)));
        let observations = self.cluster.observations();
        self.outcome.first_suspect_ms = after(observations.first(Change::Suspected, &name, life));
        self.outcome.first_failed_ms = after(observations.first(Change::Failed, &name, life));
        self.outcome.all_failed_ms = after(all(&self.cluster));
        waited?;
        let has_proof = |node: &Node| node.member(&name).is_some_and(|it| it.is_proven_dead());
        self.outcome.fast_crash_detection = Some(self.cluster.running().any(has_proof));
        self.end_step().await
    }

    async fn restart(&mut self) -> Result<(), Failure> {
        let restarted_at = Instant::now();
        self.cluster.start_next().await.map_err(not_started)?;
        let name = self.outcome.killed.clone().unwrap_or_default();
        self.screen.line(&format!("restart: {name} starts again on another port"))?;
        self.until("all nodes to see it return", |c| c.snapshot().is_converged()).await?;
        self.outcome.returned_ms = Some(millis(restarted_at.elapsed()));
        self.end_step().await
    }

    async fn leave(&mut self) -> Result<(), Failure> {
        let leaving_at = Instant::now();
        let Some((name, life, left)) = self.cluster.leave_one(LEAVE_DEADLINE).await else {
            return Err(Failure::Unmet("the node that should leave is not a member".to_owned()));
        };
        self.outcome.left = Some(name.clone());
        self.outcome.left_acknowledged = Some(left.acknowledged);
        self.screen
            .line(&format!("leave: {name} leaves, {} peers acknowledged", left.acknowledged))?;
        let observers = self.cluster.running_names();
        let all = |cluster: &Cluster| {
            cluster.observations().by_all(&observers, Change::Left, &name, life)
        };
        self.until("all nodes to see it as left", |c| all(c).is_some()).await?;
        self.outcome.all_left_ms =
            all(&self.cluster).map(|at| millis(at.duration_since(leaving_at)));
        self.end_step().await
    }

    /// Shows the table after a step, and gives a reader time for it.
    async fn end_step(&mut self) -> Result<(), Failure> {
        self.screen.end_step(table(&self.cluster))?;
        self.pause(self.pace.after_step()).await
    }

    /// Lets the cluster run, and shows what happens.
    async fn pause(&mut self, duration: Duration) -> Result<(), Failure> {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            self.show_changes()?;
            sleep(CHECK_EVERY).await;
        }
        Ok(())
    }

    fn show_changes(&mut self) -> Result<(), Failure> {
        self.print_observations()?;
        let cluster = &self.cluster;
        self.screen.redraw(|| table(cluster))
    }

    /// Waits until `done`. Meanwhile prints the observations and redraws the table.
    async fn until(
        &mut self,
        goal: &str,
        mut done: impl FnMut(&Cluster) -> bool,
    ) -> Result<(), Failure> {
        while !done(&self.cluster) {
            if self.started.elapsed() > self.timeout {
                self.screen.end_step(table(&self.cluster))?;
                let timeout = humantime::format_duration(self.timeout);
                let text = format!(
                    "timed out after {timeout} waiting for {goal}; raise --timeout, or use a longer \
                     --period on a busy machine"
                );
                return Err(Failure::Unmet(text));
            }
            self.show_changes()?;
            sleep(CHECK_EVERY).await;
        }
        self.print_observations()
    }

    /// Prints new observations. In a large cluster, only the first report of each change.
    fn print_observations(&mut self) -> Result<(), Failure> {
        for observation in self.cluster.observations().after(self.processed) {
            self.processed += 1;
            let first = self.printed.insert((observation.change, observation.life));
            if self.outcome.nodes > DETAILED_MAX && !first {
                continue;
            }
            self.screen.line(&observation.line(self.started))?;
        }
        Ok(())
    }
}

/// The table of the nodes' views.
fn table(cluster: &Cluster) -> String {
    cluster.views().text(&Terminal::now())
}
