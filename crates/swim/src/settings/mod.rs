//! The settings that are the same at all members: the parameters (detector, detection time, period) and
//! the [`bans`].
//!
//! ```text
//!   join     the newcomer adopts the settings of the cluster, or reports why it cannot. If it has stored a larger
//!            epoch, the cluster adopts the newcomer's
//!   change   one node sets new parameters, with a larger epoch
//!              acks carry the epoch ── a larger one ──> open a stream to that member, which answers
//!                                                       with the parameters
//! ```
//! A node takes parameters only from the answer on a stream that it opened itself, to a seed or to a
//! member at its recorded address.
//! So detection can be made faster or slower, or the detector be switched, while the cluster runs.
//! A change reaches all members within a few periods.

pub(crate) mod bans;

use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_wire::{Ban, Heartbeat, Hello, Parameters};
use rand::RngExt;

use crate::config::{Config, ConfigError, Detector};
use crate::ground::context::Context;

/// A change adds a random step to the epoch, at most this large. So two simultaneous changes get
/// different epochs, and the larger one wins.
const EPOCH_STEP_MAX: u32 = 1 << 12;

/// No clock raises the epoch above this, which leaves room for 65,536 more changes.
const EPOCH_OF_TIME_MAX: u32 = u32::MAX - (EPOCH_STEP_MAX << 16);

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
    /// This configuration with other cluster parameters. Intervals follow the period.
    fn with_parameters(
        &self,
        detector: Detector,
        detection_time: Duration,
        period: Duration,
    ) -> Config {
        let growth = self.period_max.as_secs_f64() / self.period.as_secs_f64();
        let config = self.clone().with_period(period);
        Config { detector, detection_time, period_max: period.mul_f64(growth), ..config }
    }
}

/// The version of the cluster's settings, and the bans. The parameters themselves are in [`Config`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    epoch: u32,
    /// The member that changed the settings last.
    changed_by: Option<MemberId>,
    /// Whether this process has made the latest change, so that its peers may not know of it yet.
    is_changed_here: bool,
    /// A later epoch, whose parameters this node cannot use.
    epoch_refused: u32,
    /// The epoch of bans that were stored without parameters. It counts once a peer has told the parameters, so that
    /// this node's configuration does not replace them.
    epoch_held_back: Option<u32>,
    leads: ClockLeads,
    bans: Vec<Ban>,
    /// See [`Settings::bans_to_send`].
    ended: Vec<Ban>,
    /// See [`Settings::expect_own_ban`].
    own_ban_expected_since: Option<Time>,
}

/// By how many milliseconds this node's time is ahead of its peers' clocks. 0 while the clocks agree.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClockLeads {
    pub(crate) over_most_ms: u64,
    pub(crate) over_any_ms: u64,
}

impl Settings {
    pub(crate) fn parameters(&self, config: &Config) -> Parameters {
        Parameters {
            epoch: self.epoch,
            detector: config.detector.number(),
            detection_time: config.detection_time,
            period: config.period,
            changed_by: self.changed_by,
        }
    }

    /// Begins an epoch with other parameters. Returns the configuration to adopt.
    pub(crate) fn change(
        &mut self,
        cx: &mut Context<'_>,
        detector: Detector,
        detection_time: Duration,
        round_trip: Duration,
    ) -> Result<Config, ConfigError> {
        let period = cx.config.clone().with_detection_time(detection_time).period;
        let config = cx.config.with_parameters(detector, detection_time, period);
        config.check()?;
        check_against_links(detection_time, round_trip)?;
        self.raise_epoch(cx);
        Ok(config)
    }

    /// Starts with the settings of an earlier run. Returns the configuration to adopt.
    pub(crate) fn restore(
        &mut self,
        own: &Config,
        epoch: u32,
        bans: Vec<Ban>,
        parameters: Option<Parameters>,
    ) -> Option<Config> {
        self.bans = bans;
        let config = parameters.and_then(|parameters| config_with(own, parameters).ok());
        match config {
            Some(_) => (self.epoch, self.changed_by) = (epoch, parameters?.changed_by),
            None => self.epoch_held_back = Some(epoch).filter(|epoch| *epoch > 0),
        }
        config
    }

    /// The epoch to store, and the parameters that belong to it. Those of epoch 0 are only this node's configuration.
    pub(crate) fn to_store(&self, config: &Config) -> (u32, Option<Parameters>) {
        match self.epoch_held_back {
            Some(epoch) => (epoch, None),
            None => (self.epoch, (self.epoch > 0).then(|| self.parameters(config))),
        }
    }

    pub(crate) fn set_clock_leads(&mut self, leads: ClockLeads) {
        self.leads = leads;
    }

    /// Takes what is newer of the settings in a peer's hello. Returns the configuration to adopt, or why this node
    /// cannot use them.
    pub(crate) fn learn_from(
        &mut self,
        cx: &Context<'_>,
        hello: &Hello,
        is_joining: bool,
    ) -> Result<Option<Config>, String> {
        let Some(theirs) = hello.parameters else { return Ok(None) };
        // Nobody fetches the settings of a node that starts with a ban, so its own would keep it out unnoticed.
        let is_outside = is_joining && !self.is_changed_here && self.is_banned(cx.table.own_id());
        let lacks_parameters = self.epoch == 0 && (is_joining || self.epoch_held_back.is_some());
        let config = self.learn(cx, Some(theirs), is_outside || lacks_parameters)?;
        self.is_changed_here &= config.is_none();
        match self.epoch_held_back.take() {
            Some(epoch) if epoch > self.epoch && !is_outside => self.epoch = epoch,
            _ if config.is_some() || is_outside => {
                (self.bans, self.ended) = (hello.bans.clone(), Vec::new())
            }
            _ if (theirs.epoch, theirs.changed_by) == (self.epoch, self.changed_by) => {
                self.complete_bans(&hello.bans);
            }
            _ => {}
        }
        Ok(config)
    }

    /// Takes a peer's parameters if their epoch is larger, or in any case as a newcomer.
    fn learn(
        &mut self,
        cx: &Context<'_>,
        received: Option<Parameters>,
        newcomer: bool,
    ) -> Result<Option<Config>, String> {
        let own = self.parameters(cx.config);
        // A later epoch could never be replaced.
        let epoch_max = epoch_of(cx.table.max_generation(cx.now));
        let adopts =
            |new: &Parameters| new.epoch <= epoch_max && (*new > own || (newcomer && *new != own));
        let Some(parameters) = received.filter(adopts) else { return Ok(None) };
        let config = config_with(cx.config, parameters)
            .inspect_err(|_| self.epoch_refused = parameters.epoch)?;
        (self.epoch, self.changed_by) = (parameters.epoch, parameters.changed_by);
        Ok(Some(config))
    }

    /// A ping was answered, with the epoch of its target. If it is larger, opens an exchange to get the new
    /// parameters.
    pub(crate) fn follow_epoch(&self, cx: &mut Context<'_>, heartbeat: &Heartbeat) {
        let sender: MemberId = heartbeat.sender.id;
        // Parameters that this node could not use are not requested again.
        let is_newer = heartbeat.epoch > self.epoch.max(self.epoch_refused);
        if (is_newer || self.epoch_held_back.is_some() && self.epoch_refused == 0)
            && let Some(address) = cx.table.peer_address(sender)
        {
            cx.open_exchange(sender, address);
        }
    }

    /// This node changes the parameters or the bans of the cluster.
    fn raise_epoch(&mut self, cx: &mut Context<'_>) {
        let step = cx.rng.random_range(1..=EPOCH_STEP_MAX);
        // The peers would refuse an epoch from far ahead.
        let unix_ms = cx.table.unix_millis(cx.now).saturating_sub(self.leads.over_most_ms);
        let known = self.epoch.max(self.epoch_held_back.take().unwrap_or_default());
        self.epoch = known.max(epoch_of(unix_ms).min(EPOCH_OF_TIME_MAX)).saturating_add(step);
        (self.changed_by, self.is_changed_here) = (Some(cx.table.own_id()), true);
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
             there must be time for {ROUND_TRIPS}"
    );
    let value = format!("{detection_time:?}");
    Err(ConfigError { field: "detection_time", value, range })
}

/// This node's configuration with these parameters, or why it cannot use them.
fn config_with(own: &Config, parameters: Parameters) -> Result<Config, String> {
    let Parameters { detector, detection_time, period, .. } = parameters;
    let Some(detector) = Detector::from_number(detector) else {
        return Err(format!(
            "the cluster uses detector number {detector}, which this version does not have; \
                 update this node"
        ));
    };
    let config = own.with_parameters(detector, detection_time, period);
    let unusable = |error| format!("this node cannot use the parameters of the cluster: {error}");
    config.check().map(|()| config).map_err(unusable)
}

/// The epoch of a change at this Unix time.
fn epoch_of(unix_millis: u64) -> u32 {
    u32::try_from(unix_millis / 1_000).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground::fixture::{START, ground, heartbeat, id, name};

    #[test]
    fn a_member_adopts_only_a_later_epoch_and_a_newcomer_any() {
        let mut ground = ground(2);
        let cx = ground.at(START);
        for (epoch, newcomer, adopts) in [(4, false, false), (6, false, true), (4, true, true)] {
            let mut settings = Settings { epoch: 5, ..Settings::default() };
            let theirs = Parameters { epoch, ..settings.parameters(cx.config) };
            assert_eq!(
                settings.learn(&cx, Some(theirs), newcomer).map(|it| it.is_some()),
                Ok(adopts)
            );
        }
    }

    #[test]
    fn unusable_parameters_are_not_fetched_again() {
        let (mut ground, mut settings) = (ground(2), Settings::default());
        let cx = &mut ground.at(START);
        let unknown = Parameters { epoch: 7, detector: 99, ..settings.parameters(cx.config) };
        assert!(settings.learn(cx, Some(unknown), false).is_err());
        for (epoch, fetches) in [(7, false), (8, true)] {
            settings.follow_epoch(cx, &Heartbeat { epoch, ..heartbeat(1) });
            assert_eq!(cx.streams.exchanges_with(id(1)), fetches);
        }
    }

    #[test]
    fn a_ban_begins_an_epoch_and_ends_by_itself() {
        let (mut ground, mut settings) = (ground(2), Settings::default());
        let hour = Duration::from_hours(1);
        assert_eq!(settings.ban(&mut ground.at(START), name(1), hour, String::new()), Ok(()));
        assert!(settings.epoch > 0);
        for (after, banned) in [(hour / 2, true), (hour, false)] {
            settings.expire_bans(&ground.at(START + after));
            assert_eq!(settings.is_banned(id(1)), banned);
        }
    }
}
