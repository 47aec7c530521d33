//! How the detector calls its parts. Each call lends the part a [`Base`].

use headcount_state::{MemberId, Time, Update};

use super::FailureDetector;
use super::base::Base;
use super::links::Links;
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

    pub(super) fn lend_links(&mut self) -> (&mut Links, Base<'_>) {
        (&mut self.links, base_of!(self))
    }

    /// Whether this node cannot reach a member: its link is bad, it has long been silent, or this
    /// node is isolated.
    pub(super) fn is_unreachable(&self, id: MemberId) -> bool {
        self.links.is_unreachable(&self.records, id)
    }

    /// The member itself has answered a ping, whatever its purpose.
    pub(crate) fn member_answered(&mut self, cx: &mut Context<'_>, id: MemberId) {
        self.own.record_ack(cx.now, &self.timing);
        self.links.member_answered(cx, &mut base_of!(self), id);
    }

    /// Once per period, with the detector `observers`.
    pub(super) fn follow_silences(&mut self, cx: &mut Context<'_>, period: i64) {
        let suspects: Vec<(MemberId, Time)> = self.suspicions.suspects_since().collect();
        self.links.follow_silences(cx, &mut base_of!(self), period, &suspects);
    }

    /// Once per period.
    pub(crate) fn follow_reach(&mut self, cx: &mut Context<'_>) {
        self.links.follow_reach(cx, &mut base_of!(self));
    }

    pub(crate) fn end_isolation(&mut self, cx: &mut Context<'_>) {
        self.links.end_isolation(cx, &mut base_of!(self));
    }

    /// The attributes of a member changed, or it is gone.
    pub(crate) fn follow_report(&mut self, cx: &Context<'_>, reporter: MemberId) {
        self.links.follow_report(cx, &mut base_of!(self), reporter);
    }

    /// This node hears a claim about its own name. Returns true if it must not refute the claim for
    /// now.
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

    pub(crate) fn end_damping(&mut self) {
        self.rejoin.end_damping(&mut base_of!(self));
    }
}
