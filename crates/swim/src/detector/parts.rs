//! How the detector calls its parts. Each call lends the part a [`Base`].

use headcount_state::Update;

use super::FailureDetector;
use super::base::Base;
use crate::shared::context::Context;

/// Borrows the fields of the base, so that a part can be borrowed beside them.
macro_rules! base_of {
    ($detector:ident) => {
        Base {
            timing: &$detector.timing,
            records: &mut $detector.records,
            own: &$detector.own,
            subjects: &$detector.watch.subjects,
            conclusions: &mut $detector.conclusions,
        }
    };
}

impl FailureDetector {
    pub(super) fn base(&mut self) -> Base<'_> {
        base_of!(self)
    }

    /// This node hears a claim about its own name. Returns true if it must not refute the claim for now.
    pub(crate) fn withholds_refutation(&mut self, cx: &mut Context<'_>, update: &Update) -> bool {
        self.rejoin.withholds_refutation(cx, &mut base_of!(self), update)
    }

    pub(crate) fn backoff_due(&mut self, cx: &mut Context<'_>) {
        self.rejoin.backoff_due(cx, &mut base_of!(self));
    }

    /// Once per period.
    pub(crate) fn follow_damping(&mut self, cx: &Context<'_>) {
        self.rejoin.follow_damping(cx, &mut base_of!(self));
    }
}
