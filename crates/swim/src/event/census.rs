//! The result of a census.

use headcount_state::MemberId;

/// The result of a census, which asks every live member whether it sees the same members as this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// Number of members with this node's view, including this node if it is a member.
    pub agree: usize,
    /// Number of members with a different view.
    pub differ: usize,
    /// Number of distinct views among the members that disagree with this node.
    pub other_views: usize,
    /// Number of members that did not answer, or joined too late to be asked.
    pub silent: usize,
    /// Some members with a different view, at most 16, in id order.
    pub differing: Vec<MemberId>,
    /// Some members that did not answer, at most 16, in id order.
    pub unheard: Vec<MemberId>,
}

impl Census {
    /// Number of members counted, including this node.
    pub fn members(&self) -> usize {
        self.agree + self.differ + self.silent
    }

    /// Whether every live member answered and has this node's view.
    pub fn is_unanimous(&self) -> bool {
        self.agree > 0 && self.differ == 0 && self.silent == 0
    }
}
