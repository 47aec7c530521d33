//! Sums of a member's events. Everything here is a fold over events in order of time.

use std::time::Duration;

use headcount_state::Instance;
use serde::{Deserialize, Serialize};

use crate::event::{Happened, What};

/// A failure within this time after the last recovery is a flap.
pub(super) const FLAP_WINDOW: Duration = Duration::from_secs(600);

/// An outage counts as downtime for at most this long. After that the member is given up.
pub(super) const GIVEN_UP_AFTER: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Whether a member is up, as far as its observer knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    /// The observing node has not seen the member since the node started.
    #[default]
    Unseen,
    /// Alive or suspect.
    Up,
    /// Declared dead.
    Down,
    /// Left the cluster.
    Left,
}

impl Presence {
    /// All values.
    pub const ALL: [Presence; 4] = [Presence::Unseen, Presence::Up, Presence::Down, Presence::Left];

    /// The name in lower case, as shown and as written to files. The text is the same in all
    /// releases.
    pub const fn as_str(self) -> &'static str {
        match self {
            Presence::Unseen => "unseen",
            Presence::Up => "up",
            Presence::Down => "down",
            Presence::Left => "left",
        }
    }

    /// Parses a name as returned by [`Presence::as_str`]. Returns `None` for an unknown name.
    pub fn from_name(name: &str) -> Option<Presence> {
        Presence::ALL.into_iter().find(|presence| presence.as_str() == name)
    }
}

/// Event counts, uptime and downtime, for one member or the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Totals {
    /// Number of times a member was declared dead after it was seen up.
    pub failures: u64,
    /// Number of times a member came back after it was declared dead.
    pub recoveries: u64,
    /// Number of times a member restarted without a graceful leave.
    pub restarts: u64,
    /// Number of suspicions.
    pub suspicions: u64,
    /// Number of failures within ten minutes of the last recovery.
    pub flaps: u64,
    /// Observed uptime in milliseconds.
    pub up_ms: u64,
    /// Observed downtime in milliseconds.
    pub down_ms: u64,
    /// Number of outages that were observed from beginning to end.
    pub repairs: u64,
    /// Total length of the outages that were observed from beginning to end, in milliseconds.
    pub repair_ms: u64,
    /// Length of the longest outage that was observed from beginning to end, in milliseconds.
    pub longest_ms: u64,
}

impl Totals {
    /// Adds other sums.
    pub(super) fn add(&mut self, other: &Totals) {
        // Values read from a file may be arbitrarily large.
        let sum = |mine: &mut u64, theirs: u64| *mine = mine.saturating_add(theirs);
        sum(&mut self.failures, other.failures);
        sum(&mut self.recoveries, other.recoveries);
        sum(&mut self.restarts, other.restarts);
        sum(&mut self.suspicions, other.suspicions);
        sum(&mut self.flaps, other.flaps);
        sum(&mut self.up_ms, other.up_ms);
        sum(&mut self.down_ms, other.down_ms);
        sum(&mut self.repairs, other.repairs);
        sum(&mut self.repair_ms, other.repair_ms);
        self.longest_ms = self.longest_ms.max(other.longest_ms);
    }
}

/// An outage: the time during which a member is declared dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) from_ms: u64,
    /// The observed part of it.
    pub(crate) seen_ms: u64,
    /// Whether its beginning was observed, so that the member was up before.
    pub(crate) witnessed: bool,
}

impl Outage {
    pub(crate) fn is_given_up(&self) -> bool {
        self.seen_ms >= millis(GIVEN_UP_AFTER)
    }
}

/// The sums of one member's events up to some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) totals: Totals,
    pub(crate) presence: Presence,
    /// That time in Unix milliseconds.
    pub(crate) at_ms: u64,
    /// The time that the observer had watched by then.
    pub(crate) watched_ms: u64,
    /// Time of the first event; `None` if there was none.
    pub(crate) first_ms: Option<u64>,
    /// The last known process.
    pub(crate) instance: Option<Instance>,
    /// The current outage, while the member is down.
    pub(crate) outage: Option<Outage>,
    /// When it last recovered.
    pub(crate) returned_ms: Option<u64>,
    /// Whether it is suspected.
    pub(crate) suspected: bool,
}

impl Tally {
    /// Adds an event, which must not be earlier than the last one.
    pub(crate) fn apply(&mut self, event: &Happened) {
        self.advance(event.at_ms, event.watched_ms);
        self.first_ms.get_or_insert(event.at_ms);
        let was_suspected = std::mem::replace(&mut self.suspected, event.what == What::Suspected);
        match event.what {
            What::Joined | What::Refuted | What::Recovered | What::Restarted => self.mark_up(event),
            What::Suspected => {
                self.mark_up(event);
                let suspicions = u64::from(!was_suspected && !event.in_gap);
                self.totals.add(&Totals { suspicions, ..Totals::default() });
            }
            What::Failed => self.mark_down(event),
            What::Left => {
                self.presence = Presence::Left;
                (self.outage, self.instance, self.returned_ms) = (None, None, None);
            }
            What::Forgotten | What::Unseen if self.presence == Presence::Up => {
                self.presence = Presence::Unseen;
            }
            // A member that is down stays down, because it would have been seen if it were up.
            What::Forgotten | What::Unseen => {}
        }
    }

    /// Advances the time without an event.
    pub(crate) fn advance(&mut self, at_ms: u64, watched_ms: u64) {
        let passed = watched_ms.saturating_sub(self.watched_ms);
        match (self.presence, self.outage.as_mut()) {
            (Presence::Up, _) => self.totals.add(&Totals { up_ms: passed, ..Totals::default() }),
            (Presence::Down, Some(outage)) => {
                let counted = passed.min(millis(GIVEN_UP_AFTER).saturating_sub(outage.seen_ms));
                outage.seen_ms += counted;
                self.totals.add(&Totals { down_ms: counted, ..Totals::default() });
            }
            _ => {}
        }
        self.at_ms = self.at_ms.max(at_ms);
        self.watched_ms = self.watched_ms.max(watched_ms);
    }

    fn mark_up(&mut self, event: &Happened) {
        let mut more = Totals::default();
        self.presence = Presence::Up;
        if let Some(outage) = self.outage.take() {
            more.recoveries = 1;
            self.returned_ms = Some(event.at_ms);
            // The length is known only if the whole outage was observed.
            let length = event.at_ms.saturating_sub(outage.from_ms);
            if outage.witnessed && length == outage.seen_ms && !event.in_gap {
                (more.repairs, more.repair_ms, more.longest_ms) = (1, length, length);
            }
        }
        if let Some(instance) = event.instance {
            let before = self.instance.replace(instance);
            more.restarts = u64::from(before.is_some_and(|before| before != instance));
        }
        self.totals.add(&more);
    }

    fn mark_down(&mut self, event: &Happened) {
        let was_up = std::mem::replace(&mut self.presence, Presence::Down) == Presence::Up;
        let witnessed = was_up && !event.in_gap;
        let soon = |returned| event.at_ms.saturating_sub(returned) <= millis(FLAP_WINDOW);
        let flaps = u64::from(witnessed && self.returned_ms.is_some_and(soon));
        let failures = u64::from(witnessed);
        self.totals.add(&Totals { failures, flaps, ..Totals::default() });
        let outage = Outage { from_ms: event.at_ms, seen_ms: 0, witnessed };
        self.outage.get_or_insert(outage);
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
