//! Shows a doubt, a lost majority or a verdict to a reader that has missed it.

use headcount_state::Time;

use crate::presence::doubt::Doubt;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lapses {
    /// How often the driver has found that [`Doubt::Alone`] has begun.
    pub(crate) alone_starts: u64,
    /// How often it has found that this doubt has ended.
    pub(crate) alone_ends: u64,
    /// How often any other doubt has begun.
    pub(crate) other_doubt: u64,
    /// Grows while the node has no majority.
    pub(crate) no_majority: u64,
    /// When the node last learned that it had been declared failed.
    pub(crate) refuted_at: Option<Time>,
}

impl Lapses {
    /// Counts a change to this doubt.
    pub(crate) fn doubt_changed(&mut self, doubt: Option<Doubt>) {
        let was_alone = self.alone_starts > self.alone_ends;
        let is_alone = matches!(doubt, Some(Doubt::Alone { .. }));
        self.alone_starts += u64::from(is_alone && !was_alone);
        self.alone_ends += u64::from(was_alone && !is_alone);
        self.other_doubt += u64::from(doubt.is_some() && !is_alone);
    }
}
