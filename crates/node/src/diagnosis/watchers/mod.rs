//! The findings that need a memory. The driver runs these watchers, so they need no timers.

mod address;
mod congestion;
mod given_parameters;
mod notes;
mod old_members;
mod settings;

use std::net::SocketAddr;

use headcount_state::{MemberId, Time};
use headcount_swim::{Config, Engine, Members};

use self::address::AddressWarning;
use self::congestion::CongestionWatch;
pub(crate) use self::given_parameters::Given;
use self::given_parameters::GivenParameters;
use self::notes::NoteWatch;
use self::old_members::OldMembers;
use self::settings::SettingsWatch;
use super::{Problem, ProblemReporter, Reader, ReportedProblems, alone};
use crate::presence::Snapshot;
use crate::transport::lookup::SeedNames;

/// What the watchers need of a node's settings.
pub(crate) struct Settings<'a> {
    pub(crate) config: &'a Config,
    pub(crate) given: Given,
    /// Fast crash detection was turned on explicitly.
    pub(crate) wants_wills: bool,
    pub(crate) saves_maps: bool,
    /// The fingerprints of the ticket's keys, if a key file overrides those keys.
    pub(crate) ticket_keys: Option<Vec<String>>,
    pub(crate) is_quiet: bool,
    pub(crate) is_session: bool,
    pub(crate) is_agent: bool,
}

/// What a periodic check needs besides the engine.
pub(crate) struct Check<'a> {
    pub(crate) now: Time,
    pub(crate) members: &'a Members,
    pub(crate) presence: &'a Snapshot,
    pub(crate) is_ready: bool,
    /// The fingerprints of the present keys.
    pub(crate) keys: &'a [String],
    pub(crate) names: &'a SeedNames,
    /// Those of the names that also list this node.
    pub(crate) own_names: &'a SeedNames,
    pub(crate) is_self: &'a dyn Fn(SocketAddr) -> bool,
}

#[derive(Debug)]
pub(crate) struct Watchers {
    alone: ProblemReporter,
    old_members: OldMembers,
    congestion: CongestionWatch,
    settings: SettingsWatch,
    given: GivenParameters,
    address: AddressWarning,
    pub(crate) notes: NoteWatch,
    is_session: bool,
    is_agent: bool,
}

impl Watchers {
    pub(crate) fn new(settings: Settings<'_>, problems: &ReportedProblems) -> Watchers {
        let reporter = || problems.quiet_reporter(settings.is_quiet);
        Watchers {
            alone: reporter(),
            old_members: OldMembers::new(reporter()),
            congestion: CongestionWatch::new(problems.reporter()),
            settings: SettingsWatch::new(settings.config, settings.wants_wills, reporter),
            given: GivenParameters::new(
                settings.config,
                settings.given,
                settings.is_agent,
                reporter(),
            ),
            address: AddressWarning::default(),
            notes: NoteWatch::new(settings.saves_maps, settings.ticket_keys, problems),
            is_session: settings.is_session,
            is_agent: settings.is_agent,
        }
    }

    /// Runs about once a period.
    pub(crate) fn check(&mut self, engine: &mut Engine, check: &Check<'_>) {
        self.settings.report(engine, check.is_ready);
        // The remedy depends on which peers are still listed as live.
        self.presence_changed(engine, check.presence, check.members);
        self.congestion.report(
            check.now,
            engine.config().period,
            engine.stats().congestion_withheld,
        );
        // A session has the host, the settings and the log of its agent, which speaks for both.
        if !self.is_session {
            self.address.check(check.now, engine, check.members);
            self.notes.check(engine, check);
            if check.is_ready {
                self.given.report(check.now, engine);
            }
        }
    }

    pub(crate) fn members_changed(&mut self, members: &Members, changed: &[MemberId]) {
        self.old_members.follow(members, changed);
    }

    pub(crate) fn presence_changed(&self, engine: &Engine, presence: &Snapshot, members: &Members) {
        // Only the log names the node. A client adds the flags with which it has reached the node.
        let for_log = |problem: &Problem| {
            let flags = format!(" --node {}", engine.table().own_attributes().address);
            let reader = if self.is_agent { Reader::Agent("") } else { Reader::Node(&flags) };
            let mut problem = problem.clone();
            reader.adapt(&mut problem);
            problem
        };
        self.alone.set_logging(alone::of(presence, members), for_log);
    }
}
