//! Warns of detector settings that this agent was started with, and that have no effect in its
//! cluster.
//!
//! The node itself reports further settings as the same problem, `setting_ignored`:
//!
//! - `--missing-ttl` or `--tombstone-ttl` is too short for the cluster, so the node has raised it.
//! - `--missing-ttl` exceeds 49 days.
//! - The cluster's detector does not use the setting. `observers` does not use `--period-max`. The
//!   other detectors use neither `--will on`, nor a short `--detection-time` beside a long
//!   `--period`.

use std::time::{Duration, UNIX_EPOCH};

use headcount::config::{Detector, Parameters};
use headcount::internal::{NodeInternals, Part, ProblemKind, Remedy};
use headcount::{Node, Problem};
use humantime::format_duration;

/// Compares the settings whenever the node has adopted others, which a node without seeds does
/// after it is ready. The warning ends when an operator changes the cluster's settings, because
/// they are then chosen on purpose.
pub(super) async fn watch(
    node: Node,
    detection_time: Option<Duration>,
    period: Option<Duration>,
    detector: Option<Detector>,
) {
    if node.ready().await.is_err() {
        return;
    }

    let mut events = node.events();
    let ready_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let mut adopted = node.parameters();
    let reporter = node.problem_reporter();
    reporter.set(problem(adopted, detection_time, period, detector));

    // Any event will do, because a gap may hide the change of the settings.
    while events.next().await.is_some() {
        let (current, set_at_ms) = node.parameters_with_change();
        if current == adopted {
            continue;
        }
        if set_at_ms.is_some_and(|at_ms| u128::from(at_ms) >= ready_ms) {
            break;
        }
        adopted = current;
        reporter.set(problem(adopted, detection_time, period, detector));
    }
    reporter.set(None);
}

fn problem(
    adopted: Parameters,
    time: Option<Duration>,
    period: Option<Duration>,
    detector: Option<Detector>,
) -> Option<Problem> {
    let overridden = |name: &str, own: Option<Duration>, used: Duration| {
        let flag =
            |time| format!("--{name} {}", format_duration(time).to_string().replace(' ', ""));
        own.filter(|own| own.as_millis() != used.as_millis()).map(|own| (flag(own), flag(used)))
    };

    let time = overridden("detection-time", time, adopted.detection_time);
    let flag = |detector: Detector| format!("--detector {}", detector.as_str());
    let detector = detector.filter(|detector| *detector != adopted.detector);
    let detector = detector.map(|own| (flag(own), flag(adopted.detector)));

    let (mut own, mut used): (Vec<_>, Vec<_>) = time.into_iter().chain(detector).unzip();
    // `set` takes no period.
    let remedy = match own.join(" ").as_str() {
        "" => Remedy::from(
            "correct the configuration of this agent; a running cluster's period follows its detection time",
        ),
        own => {
            let set = Part::command(format!("set {own}")).needs_agent(" with ", "");
            Remedy::from("change the cluster")
                + set.or_method("set_parameters")
                + ", or correct the configuration of this agent"
        }
    };
    if let Some((own_period, used_period)) = overridden("period", period, adopted.period) {
        own.push(own_period);
        used.push(used_period);
    }

    let (own, used) = (own.join(" "), used.join(" "));
    let message = format!("this agent was started with {own}, but its cluster uses {used}");
    (!own.is_empty()).then(|| ProblemKind::SettingIgnored.public(message, remedy))
}
