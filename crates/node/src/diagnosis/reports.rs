//! How the parts of a node report a finding: to the log and to readers in one step.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::time::Instant;
use tracing::Span;

use super::finding::{LogFields, Problem, Severity};

/// A fault that occurs again after this time is a problem. A single burst is none.
const BURST: Duration = Duration::from_secs(1);

/// A recurring fault is over when it has not occurred for this long.
const QUIET: Duration = Duration::from_secs(30);

/// The problems that the parts of one node report. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportedProblems(Arc<Mutex<Reports>>);

#[derive(Debug, Default)]
struct Reports {
    /// Names the node in the log lines of the reporters, which any task may use.
    span: Option<Span>,
    until_restart: Vec<Problem>,
    reporters: Vec<Weak<Mutex<Option<Report>>>>,
}

#[derive(Debug)]
struct Report {
    problem: Problem,
    expires: Option<Instant>,
}

impl ReportedProblems {
    pub(crate) fn in_node_span() -> ReportedProblems {
        let reports = Reports { span: Some(crate::base::task::node_span()), ..Reports::default() };
        ReportedProblems(Arc::new(Mutex::new(reports)))
    }

    pub(crate) fn reporter(&self) -> ProblemReporter {
        let report = Arc::default();
        let mut reports = lock(&self.0);
        reports.reporters.retain(|reporter| reporter.strong_count() > 0);
        reports.reporters.push(Arc::downgrade(&report));
        let span = AssertUnwindSafe(reports.span.clone().unwrap_or_else(Span::none));
        ProblemReporter { report, span, is_quiet: false }
    }

    /// A reporter that logs nothing if `is_quiet`, as for a session, whose agent logs the same.
    pub(crate) fn quiet_reporter(&self, is_quiet: bool) -> ProblemReporter {
        ProblemReporter { is_quiet, ..self.reporter() }
    }

    /// Logs a problem, and lists it for as long as the node runs.
    pub(crate) fn report_until_restart(&self, problem: Problem) {
        problem.log(LogFields::default());
        lock(&self.0).until_restart.push(problem);
    }

    pub(crate) fn list(&self) -> Vec<Problem> {
        self.with_severity(Severity::Problem)
    }

    pub(crate) fn notes(&self) -> Vec<Problem> {
        self.with_severity(Severity::Note)
    }

    fn with_severity(&self, severity: Severity) -> Vec<Problem> {
        let reports = lock(&self.0);
        let now = Instant::now();
        let current = reports.reporters.iter().filter_map(Weak::upgrade).filter_map(|report| {
            let report = lock(&report);
            let Report { problem, expires } = report.as_ref()?;
            expires.is_none_or(|at| now < at).then(|| problem.clone())
        });
        let all = reports.until_restart.iter().cloned().chain(current);
        all.filter(|finding| finding.severity == severity).collect()
    }
}

/// A handle through which the application reports one problem at a time. The problem appears in the
/// log, in [`Node::problems`](crate::Node::problems) and in the metrics. Dropping the reporter
/// clears the problem.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), headcount::NodeError> {
/// # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").start().await?;
/// let index = node.problem_reporter();
/// index.set(Some(headcount::Problem::custom("index", "the index is damaged").with_remedy("rebuild it")));
/// assert_eq!(node.problems()[0].kind, "index");
/// index.set(None);
/// assert_eq!(node.problems(), []);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "the problem ends when this is dropped"]
pub struct ProblemReporter {
    report: Arc<Mutex<Option<Report>>>,
    span: AssertUnwindSafe<Span>,
    is_quiet: bool,
}

impl ProblemReporter {
    /// Sets the current problem, or clears it with `None`. A problem is logged unless it replaces a
    /// problem of the same kind. Clearing a problem is also logged.
    pub fn set(&self, problem: Option<Problem>) {
        self.set_logging(problem, Problem::clone);
    }

    /// As [`ProblemReporter::set`], but logs what `for_log` makes of the problem.
    pub(crate) fn set_logging(
        &self,
        problem: Option<Problem>,
        for_log: impl FnOnce(&Problem) -> Problem,
    ) {
        let _in_node = self.span.enter();
        match (self.replace(problem.clone(), None), problem) {
            _ if self.is_quiet => {}
            (Some(old), Some(new)) if old.kind == new.kind => {}
            (_, Some(new)) => for_log(&new).log(LogFields::default()),
            (Some(old), None) if old.severity == Severity::Problem => {
                tracing::info!(problem = %old.kind, "solved: {}", old.message);
            }
            (_, None) => {}
        }
    }

    /// Like [`ProblemReporter::set`], but does not log the problem.
    pub fn set_without_log(&self, problem: Option<Problem>) {
        self.replace(problem, None);
    }

    fn replace(&self, problem: Option<Problem>, expires: Option<Instant>) -> Option<Problem> {
        let report = problem.map(|problem| Report { problem, expires });
        std::mem::replace(&mut *lock(&self.report), report).map(|old| old.problem)
    }
}

/// A fault that shows only in single occurrences, such as a refused datagram. The first one is
/// logged. It is a problem while more follow.
#[derive(Debug)]
pub(crate) struct RecurringFault {
    reporter: ProblemReporter,
    last_burst: Option<Instant>,
}

impl RecurringFault {
    pub(crate) fn new(problems: &ReportedProblems) -> RecurringFault {
        RecurringFault { reporter: problems.reporter(), last_burst: None }
    }

    /// Calls `problem` at most once per [`BURST`], so that a flood costs little.
    pub(crate) fn occurred(&mut self, fields: LogFields<'_>, problem: impl FnOnce() -> Problem) {
        let now = Instant::now();
        match self.last_burst.map(|at| now.saturating_duration_since(at)) {
            Some(ago) if ago < BURST => return,
            Some(ago) if ago < QUIET => {
                self.reporter.replace(Some(problem()), Some(now + QUIET));
            }
            _ => problem().log(fields),
        }
        self.last_burst = Some(now);
    }

    /// As [`RecurringFault::occurred`], for a fault that is a problem from its first occurrence on.
    pub(crate) fn report(&mut self, problem: impl FnOnce() -> Problem) {
        let now = Instant::now();
        let ago = self.last_burst.map(|at| now.saturating_duration_since(at));
        if ago.is_some_and(|ago| ago < BURST) {
            return;
        }
        let problem = problem();
        if ago.is_none_or(|ago| ago >= QUIET) {
            problem.log(LogFields::default());
        }
        self.reporter.replace(Some(problem), Some(now + QUIET));
        self.last_burst = Some(now);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No code panics while it holds a lock.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[test]
    fn a_problem_ends_with_its_reporter() {
        let problems = ReportedProblems::default();
        let [first, second] = ["first", "second"].map(|kind| {
            let reporter = problems.reporter();
            reporter.set(Some(Problem::custom(kind, "")));
            reporter
        });
        drop(first);
        assert_eq!(problems.list(), [Problem::custom("second", "")]);
        second.set(None);
        assert_eq!(problems.list(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_fault_is_a_problem_while_it_recurs() {
        let problems = ReportedProblems::default();
        let mut fault = RecurringFault::new(&problems);
        let mut occur = || fault.occurred(LogFields::default(), || Problem::custom("socket", ""));
        occur();
        occur();
        assert_eq!(problems.list(), [], "one burst");
        advance(BURST).await;
        occur();
        advance(QUIET - BURST).await;
        assert_eq!(problems.list().len(), 1);
        advance(BURST).await;
        occur();
        assert_eq!(problems.list(), [], "it was over, and this is one burst");
    }
}
