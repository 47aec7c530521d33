//! Converts between the cluster's parameters and a node's configuration.

use std::time::Duration;

use headcount_wire::Parameters;

use crate::config::{Config, ConfigError, Detector};

/// The detection time must have room for this many round trips in a row, even on slow links.
const ROUND_TRIPS: u32 = 5;

impl Detector {
    /// The number of the detector in the protocol.
    fn number(self) -> u32 {
        match self {
            Detector::Swim => 1,
            Detector::Lifeguard => 2,
            Detector::Observers => 3,
        }
    }

    fn from_number(number: u32) -> Option<Detector> {
        Detector::ALL.into_iter().find(|detector| detector.number() == number)
    }
}

impl Config {
    /// This node's own configuration with other cluster parameters. The intervals follow another
    /// period, and lifetimes that would be too short are raised.
    fn with_detection(
        &self,
        detector: Detector,
        detection_time: Duration,
        period: Duration,
    ) -> Config {
        let mut config =
            if period == self.period { self.clone() } else { self.clone().with_period(period) };
        if self.adapts() {
            config.period_max = self.period_max.clamp(period, period.saturating_mul(10));
        }
        config.missing_ttl = self.missing_ttl.max(detection_time);
        config.limits.tombstone_ttl = self.limits.tombstone_ttl.max(period);
        config.limits.grave_ttl = self.limits.grave_ttl.max(period);
        Config { detector, detection_time, ..config }
    }

    pub(crate) fn parameters(&self) -> Parameters {
        let Config { detector, detection_time, period, .. } = *self;
        Parameters {
            epoch: 0,
            detector: detector.number(),
            detection_time,
            period,
            changed_by: None,
        }
    }

    /// The parameters for an operator's `set`, if they are in range and the links are fast enough.
    /// The period of `in_force` stays unless the detection time changes.
    pub(crate) fn new_parameters(
        &self,
        in_force: &Config,
        detector: Detector,
        detection_time: Duration,
        round_trip: Duration,
    ) -> Result<Parameters, ConfigError> {
        let period = match detection_time == in_force.detection_time {
            true => in_force.period,
            false => self.clone().with_detection_time(detection_time).period,
        };
        let config = self.with_detection(detector, detection_time, period);
        config.check()?;
        // Stalls look like slow links, and a longer detection time is the remedy for both.
        if detection_time < in_force.detection_time {
            check_against_links(detection_time, round_trip)?;
        }
        Ok(config.parameters())
    }

    /// This node's configuration with these parameters, or why it cannot use them.
    pub(crate) fn with_parameters(&self, parameters: Parameters) -> Result<Config, String> {
        let Parameters { detector, detection_time, period, .. } = parameters;
        let Some(detector) = Detector::from_number(detector) else {
            return Err(format!(
                "the cluster uses detector number {detector}, which this version does not have; \
                 update this node"
            ));
        };
        let config = self.with_detection(detector, detection_time, period);
        let unusable =
            |error| format!("this node cannot use the parameters of the cluster: {error}");
        config.check().map(|()| config).map_err(unusable)
    }
}

/// Checks that the links are fast enough for a detection time. There must be time to ping a
/// member again, and to ask others about it.
fn check_against_links(detection_time: Duration, round_trip: Duration) -> Result<(), ConfigError> {
    let min = round_trip * ROUND_TRIPS;
    if detection_time >= min {
        return Ok(());
    }
    let range = format!(
        "at least {min:.1?}: round trips on this node's links take up to {round_trip:.1?}, and \
             there must be time for {ROUND_TRIPS}; a member's stalls count as round trips too"
    );
    let value = format!("{detection_time:?}");
    Err(ConfigError { field: "detection_time", value, range })
}
