//! Warns of detector settings that this agent was started with, and that have no effect in its cluster.

use std::time::Duration;

use headcount::config::{Detector, Parameters};
use headcount::{Node, Problem};
use humantime::format_duration;
use tokio::time::timeout;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Compares the settings once the node has joined. The warning ends with the next change of the cluster's settings,
/// because an operator has then chosen them on purpose.
pub(super) async fn watch(
    node: Node,
    detection_time: Option<Duration>,
    detector: Option<Detector>,
) {
    let is_running = async || timeout(POLL_INTERVAL, node.stopped()).await.is_err();
    while !node.condition().ready && is_running().await {}
    let (adopted, reporter) = (node.parameters(), node.problem_reporter());
    let Some(problem) = problem(adopted, detection_time, detector) else { return };
    reporter.set(Some(problem));
    while is_running().await && node.parameters() == adopted {}
    reporter.set(None);
}

/// For an agent with `--period-max`: warns for as long as its cluster uses a detector with a fixed period.
pub(super) async fn watch_period_max(node: Node) {
    let message = "--period-max has no effect, because the detector observers has a fixed period";
    let remedy = "remove it, or change the cluster with `headcount set --detector lifeguard`";
    let problem = Problem::custom("setting_ignored", message).with_remedy(remedy).without_secrets();
    let reporter = node.problem_reporter();
    while timeout(POLL_INTERVAL, node.stopped()).await.is_err() {
        // Until it has joined, the agent does not know the cluster's detector.
        if node.is_ready() {
            reporter
                .set((node.parameters().detector == Detector::Observers).then(|| problem.clone()));
        }
    }
}

fn problem(
    adopted: Parameters,
    time: Option<Duration>,
    detector: Option<Detector>,
) -> Option<Problem> {
    let flag =
        |time| format!("--detection-time {}", format_duration(time).to_string().replace(' ', ""));
    let time = time.filter(|time| time.as_millis() != adopted.detection_time.as_millis());
    let time = time.map(|own| (flag(own), flag(adopted.detection_time)));
    let flag = |detector: Detector| format!("--detector {}", detector.as_str());
    let detector = detector.filter(|detector| *detector != adopted.detector);
    let detector = detector.map(|own| (flag(own), flag(adopted.detector)));
    let (own, used): (Vec<_>, Vec<_>) = time.into_iter().chain(detector).unzip();
    let (own, used) = (own.join(" "), used.join(" "));
    let message = format!("this agent was started with {own}, but its cluster uses {used}");
    let remedy = format!(
        "change the cluster with `headcount set {own}`, or correct the configuration of this agent"
    );
    (!own.is_empty())
        .then(|| Problem::custom("setting_ignored", message).with_remedy(remedy).without_secrets())
}
