//! The trackers behind what a node shows its users. Only [`wall_clock`] changes what the protocol
//! does.

mod accusations;
pub(crate) mod agreement;
mod capacity_warnings;
mod census;
pub(crate) mod health;
pub(crate) mod partition;
mod recovery;
mod renewals;
mod replacements;
mod strangers;
mod wall_clock;

use headcount_state::Time;

use crate::lifecycle::life_cycle_of;
use crate::view::accusations::Accusations;
pub(crate) use crate::view::accusations::MEMBERS_MAX as ACCUSED_MAX;
use crate::view::agreement::ViewAgreement;
use crate::view::capacity_warnings::CapacityWarnings;
use crate::view::census::CensusTaker;
use crate::view::health::HealthState;
use crate::view::partition::{IsolationEnd, Losses};
use crate::view::recovery::Recovery;
use crate::view::renewals::Renewals;
use crate::view::replacements::Replacements;
use crate::view::strangers::Strangers;
use crate::view::wall_clock::WallClock;

/// All trackers. Each is a part of its own, with private state.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) agreement: ViewAgreement,
    pub(crate) health: HealthState,
    pub(crate) recovery: Recovery,
    pub(crate) renewals: Renewals,
    pub(crate) replacements: Replacements,
    pub(crate) accusations: Accusations,
    pub(crate) strangers: Strangers,
    pub(crate) wall_clock: WallClock,
    pub(crate) losses: Losses,
    pub(crate) isolation_end: IsolationEnd,
    pub(crate) capacity_warnings: CapacityWarnings,
    pub(crate) census: CensusTaker,
}

life_cycle_of!(View: recovery, renewals, replacements, accusations, strangers, losses);

impl View {
    pub(crate) fn new(id: u64, now: Time) -> View {
        View {
            agreement: ViewAgreement::new(id, now),
            health: HealthState::default(),
            recovery: Recovery::default(),
            renewals: Renewals::default(),
            replacements: Replacements::default(),
            accusations: Accusations::default(),
            strangers: Strangers::default(),
            wall_clock: WallClock::default(),
            losses: Losses::default(),
            isolation_end: IsolationEnd::default(),
            capacity_warnings: CapacityWarnings::default(),
            census: CensusTaker::default(),
        }
    }
}
