//! Whether views agree. Every command, both pages and the simulator use this rule.
//!
//! - Equal views are still converging if they are out of date: they list a running node as down, or
//!   do not show a network cut yet.
//! - Views are partitioned if the holders of each view list the holders of all others as down or
//!   unreachable, or if each view is on its own side of a partition that `local` or the simulator
//!   has made.

/// What is known about the views of a cluster: all of them, or a sample.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evidence {
    /// Number of different views that were seen.
    pub(crate) views: usize,
    /// Whether any two of these views are proven to be on different sides of a partition.
    pub(crate) separated: bool,
    /// Whether the views are known to be wrong, even if they are equal.
    pub(crate) outdated: bool,
    /// Whether a live member's view was needed, and is missing.
    pub(crate) silent: bool,
}

/// Whether views agree. The manual calls this "the verdict on views".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Convergence {
    Converged,
    Converging,
    /// Into this many views.
    Partitioned(usize),
    Unknown,
}

impl Convergence {
    /// A difference is certain, whatever the silent members see.
    pub(crate) fn of(Evidence { views, separated, outdated, silent }: Evidence) -> Convergence {
        match views {
            2.. if separated => Convergence::Partitioned(views),
            2.. => Convergence::Converging,
            1 if silent => Convergence::Unknown,
            1 if outdated => Convergence::Converging,
            1 => Convergence::Converged,
            0 => Convergence::Unknown,
        }
    }
}
