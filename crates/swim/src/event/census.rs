//! The result of a census.

use headcount_state::MemberId;

/// The result of a census, which asks every live member whether it sees the same members as this
/// node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// Number of members that have the same member list as this node. While this node is a member
    /// of the cluster, it counts itself too.
    pub agree: usize,
    /// Number of members whose member list differs from this node's.
    pub differ: usize,
    /// How many different member lists the census found, not counting this node's own list.
    pub other_views: usize,
    /// Number of members that did not answer the census. Includes members that joined too late to
    /// be asked.
    pub silent: usize,
    /// The ids of up to 16 members whose member list differs from this node's, sorted.
    pub differing: Vec<MemberId>,
    /// The ids of up to 16 members that did not answer, sorted.
    pub unheard: Vec<MemberId>,
}

impl Census {
    /// Number of members in the census, including this node and members that did not answer. A
    /// census asks every live member for its membership view.
    pub fn members(&self) -> usize {
        self.agree + self.differ + self.silent
    }

    /// Whether every live member answered and has the same member list as this node.
    pub fn is_unanimous(&self) -> bool {
        self.agree > 0 && self.differ == 0 && self.silent == 0
    }
}
