//! Remembers when each link let messages through, and since when it is sound.

use std::time::Duration;

use headcount_state::Time;

/// The state of a link in one direction. Worse states are larger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LinkState {
    /// Everything gets through.
    Sound,
    /// Some messages get through.
    Poor,
    /// Nothing gets through.
    Cut,
}

#[derive(Clone, Debug)]
struct LinkHistory {
    link: LinkState,
    since: Time,
    /// Times in which it let messages through. The current one lasts to [`Time::MAX`].
    open: Vec<(Time, Time)>,
}

impl LinkHistory {
    fn new(now: Time, link: LinkState) -> LinkHistory {
        let open = if link == LinkState::Cut { Vec::new() } else { vec![(now, Time::MAX)] };
        LinkHistory { link, since: now, open }
    }

    fn becomes(&mut self, now: Time, link: LinkState) {
        match (self.link, link) {
            (LinkState::Cut, _) => self.open.push((now, Time::MAX)),
            (_, LinkState::Cut) => self.open.last_mut().into_iter().for_each(|open| open.1 = now),
            _ => {}
        }
        self.link = link;
        self.since = now;
    }
}

#[derive(Debug, Default)]
pub(crate) struct LinkHistories {
    histories: Vec<Vec<LinkHistory>>,
}

impl LinkHistories {
    /// Notes the current state of all links between `nodes` nodes.
    pub(crate) fn changed(
        &mut self,
        now: Time,
        nodes: usize,
        link: impl Fn(usize, usize) -> LinkState,
    ) {
        self.histories.resize_with(nodes.max(self.histories.len()), Vec::new);
        for (from, histories) in self.histories.iter_mut().enumerate() {
            for to in 0..nodes {
                let link = link(from, to);
                match histories.get_mut(to) {
                    Some(before) if before.link == link => {}
                    Some(before) => before.becomes(now, link),
                    None => histories.push(LinkHistory::new(now, link)),
                }
            }
        }
    }

    /// Whether messages could pass both ways between two nodes in `from..=until`, though perhaps
    /// not at the same time.
    pub(crate) fn joined(&self, from: Time, until: Time, a: usize, b: usize) -> bool {
        let open = |sender, receiver| {
            let open = self.history(sender, receiver).map(|history| history.open.as_slice());
            open.into_iter().flatten().any(|(opened, closed)| *opened <= until && *closed >= from)
        };
        open(a, b) && open(b, a)
    }

    /// Whether both directions between two nodes were sound for the whole `window`.
    pub(crate) fn sound(&self, now: Time, window: Duration, a: usize, b: usize) -> bool {
        let sound = |from, to| {
            self.history(from, to).is_some_and(|history| {
                history.link == LinkState::Sound && history.since + window <= now
            })
        };
        sound(a, b) && sound(b, a)
    }

    fn history(&self, from: usize, to: usize) -> Option<&LinkHistory> {
        self.histories.get(from)?.get(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::at;

    const WINDOW: Duration = Duration::from_secs(7);

    /// Two nodes. Their links, there and back, change at these seconds.
    fn links(changes: &[(u64, LinkState, LinkState)]) -> LinkHistories {
        let mut links = LinkHistories::default();
        for (secs, there, back) in changes {
            links.changed(at(*secs), 2, |from, _| if from == 0 { *there } else { *back });
        }
        links
    }

    #[test]
    fn nodes_are_separated_if_one_direction_was_cut_all_the_time() {
        use LinkState::{Cut, Poor, Sound};
        let one_way = links(&[(0, Sound, Sound), (10, Sound, Cut)]);
        assert!(one_way.joined(at(10), at(17), 0, 1));
        assert!(!one_way.joined(at(11), at(18), 0, 1));
        let in_turn = links(&[(0, Cut, Cut), (10, Poor, Cut), (11, Cut, Poor), (12, Cut, Cut)]);
        assert!(in_turn.joined(at(11), at(18), 1, 0), "a question and its answer may have passed");
        assert!(!in_turn.joined(at(12), at(19), 1, 0));
        assert!(!in_turn.joined(at(3), at(9), 1, 0));
        assert!(!links(&[(0, Cut, Sound)]).joined(at(0), at(1), 0, 1));
    }

    #[test]
    fn a_link_is_sound_after_a_whole_window_without_faults() {
        use LinkState::{Poor, Sound};
        let healed = links(&[(0, Sound, Sound), (10, Poor, Sound), (20, Sound, Sound)]);
        for (secs, sound) in
            [(6, false), (7, true), (9, true), (10, false), (26, false), (27, true)]
        {
            let until = links(&[(0, Sound, Sound)]);
            let links = if secs < 10 { &until } else { &healed };
            assert_eq!(links.sound(at(secs), WINDOW, 0, 1), sound, "{secs}");
        }
    }
}
