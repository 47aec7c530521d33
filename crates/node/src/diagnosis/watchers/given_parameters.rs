//! Reports parameters that the program has given, and that its cluster overrides.

use std::time::Duration;

use headcount_state::Time;
use headcount_swim::{Config, Detector, Engine};

use super::settings::with_command;
use crate::base::stats::Parameters;
use crate::diagnosis::{Problem, ProblemKind, ProblemReporter, Remedy};

/// Which parameters the program has given. A default that the cluster overrides is no problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Given {
    pub(crate) detection_time: bool,
    pub(crate) period: bool,
    pub(crate) detector: bool,
}

#[derive(Debug)]
pub(super) struct GivenParameters {
    detection_time: Option<Duration>,
    period: Option<Duration>,
    detector: Option<Detector>,
    /// How the messages name this member.
    noun: &'static str,
    /// The Unix time in milliseconds at which the node was first ready, and the last parameters.
    adopted: Option<(u64, Parameters)>,
    /// An operator has changed the parameters since, so they are chosen on purpose.
    is_overruled: bool,
    reporter: ProblemReporter,
}

impl GivenParameters {
    pub(super) fn new(
        own: &Config,
        given: Given,
        is_agent: bool,
        reporter: ProblemReporter,
    ) -> GivenParameters {
        GivenParameters {
            detection_time: given.detection_time.then_some(own.detection_time),
            period: given.period.then_some(own.period),
            detector: given.detector.then_some(own.detector),
            noun: if is_agent { "agent" } else { "node" },
            adopted: None,
            is_overruled: false,
            reporter,
        }
    }

    /// Call it once the node is ready. A node without seeds adopts other parameters even later.
    pub(super) fn report(&mut self, now: Time, engine: &Engine) {
        let used = Parameters::of(engine.config());
        if self.is_overruled || self.adopted.is_some_and(|(_, adopted)| adopted == used) {
            return;
        }
        let ready_ms = self.adopted.map(|(ready_ms, _)| ready_ms);
        self.is_overruled = ready_ms.is_some() && engine.parameters_set_at_ms() >= ready_ms;
        self.adopted = Some((ready_ms.unwrap_or_else(|| engine.table().unix_millis(now)), used));
        self.reporter.set(self.problem(used, engine).filter(|_| !self.is_overruled));
    }

    fn problem(&self, adopted: Parameters, engine: &Engine) -> Option<Problem> {
        let noun = self.noun;
        let time = overridden("detection-time", self.detection_time, adopted.detection_time);
        let flag = |detector: Detector| format!("--detector {}", detector.as_str());
        let detector = self.detector.filter(|detector| *detector != adopted.detector);
        let detector = detector.map(|own| (flag(own), flag(adopted.detector)));

        let (mut own, mut used): (Vec<_>, Vec<_>) = time.into_iter().chain(detector).unzip();
        let correct = format!("correct the configuration of this {noun}");
        // `set` takes no period.
        let remedy = match own.join(" ").as_str() {
            "" => Remedy::from(format!(
                "{correct}; a running cluster's period follows its detection time"
            )),
            own => {
                Remedy::from("change the cluster")
                    + with_command(&format!("set {own}"), engine)
                    + format!(", or {correct}")
            }
        };
        if let Some((own_period, used_period)) = overridden("period", self.period, adopted.period) {
            own.push(own_period);
            used.push(used_period);
        }

        let (own, used) = (own.join(" "), used.join(" "));
        let message = format!("this {noun} was started with {own}, but its cluster uses {used}");
        (!own.is_empty()).then(|| ProblemKind::SettingIgnored.public(message, remedy))
    }
}

/// The flags with both values, if they differ.
fn overridden(name: &str, own: Option<Duration>, used: Duration) -> Option<(String, String)> {
    let flag = |time: Duration| match time.subsec_millis() {
        0 => format!("--{name} {}s", time.as_secs()),
        _ => format!("--{name} {}ms", time.as_millis()),
    };
    own.filter(|own| own.as_millis() != used.as_millis()).map(|own| (flag(own), flag(used)))
}
