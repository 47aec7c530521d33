//! Makes one piece of news of a quick restart, for what people read.

use std::collections::VecDeque;

use headcount_swim::{Event, Member, RESTART_GRACE};
use tokio::time::Instant;

/// Holds each proven failure back for [`RESTART_GRACE`], and drops it if the member restarts
/// meanwhile.
#[derive(Debug, Default)]
pub(crate) struct Restarts {
    /// The members, and until when. The oldest first.
    held: VecDeque<(Instant, Member)>,
}

impl Restarts {
    /// The events to show in place of this one. Those about one member keep their order.
    pub(crate) fn filter(
        &mut self,
        now: Instant,
        event: Event,
    ) -> impl Iterator<Item = Event> + use<> {
        let id = match &event {
            Event::Forgotten(id) => Some(*id),
            event => event.member().map(Member::id),
        };
        let place = self.held.iter().position(|(_, member)| Some(member.id()) == id);
        let held = place.and_then(|place| self.held.remove(place));
        let held = held.map(|(_, member)| Event::Failed(member));
        let shown = match event {
            Event::Failed(member) if member.is_proven_dead() => {
                self.held.push_back((now + RESTART_GRACE, member));
                [held, None]
            }
            Event::Restarted(_) => [None, Some(event)],
            _ => [held, Some(event)],
        };
        shown.into_iter().flatten()
    }

    /// When the next failure has waited long enough.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.held.front().map(|(due, _)| *due)
    }

    /// The failure that has waited longest.
    pub(crate) fn pop(&mut self) -> Option<Event> {
        self.held.pop_front().map(|(_, member)| Event::Failed(member))
    }
}
