//! Whether a view can be trusted, and which members its node cannot reach.

use headcount::Status;
use headcount::internal::text::escape_controls;
use headcount::view::{KeysView, MemberView, View};

use super::status::parse_status;

/// Why a command does not trust a view. Unlike a [`headcount::Doubt`], it follows from the view
/// alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Distrust {
    NotJoined,
    Stalled,
    Isolated,
    NotReached,
}

impl Distrust {
    pub(crate) fn of(view: &View) -> Option<Distrust> {
        Distrust::all(view).next()
    }

    /// The reasons that apply to a view, the most serious first.
    pub(crate) fn all(view: &View) -> impl Iterator<Item = Distrust> {
        let condition = view.condition();
        let reasons = [
            (Distrust::NotJoined, !view.joined),
            (Distrust::Stalled, condition.stalled),
            // Hearing no peer is normal for the only live member.
            (Distrust::Isolated, condition.isolated && view.live > 1),
            (Distrust::NotReached, condition.not_reached),
        ];
        reasons.into_iter().filter_map(|(distrust, applies)| applies.then_some(distrust))
    }

    pub(crate) fn title(self) -> &'static str {
        match self {
            Distrust::NotJoined => "NOT JOINED",
            Distrust::Stalled => "STALLED",
            Distrust::Isolated => "ISOLATED",
            Distrust::NotReached => "NOT REACHED",
        }
    }

    pub(crate) fn sentence(self, view: &View) -> String {
        let what = match self {
            Distrust::NotJoined => "is not part of",
            Distrust::Stalled => "does not keep up with",
            Distrust::Isolated => "has no contact with any other member of",
            Distrust::NotReached => "is reached by no member of",
        };
        format!("{} {what} the cluster {}", view.node, escape_controls(&view.cluster))
    }
}

/// Whether a node's view of its cluster can be trusted.
pub(crate) fn is_sure(view: &View) -> bool {
    Distrust::of(view).is_none()
}

/// No key is removable in a view that cannot be trusted, because unknown members may need any key.
pub(crate) fn sure_keys(mut keys: KeysView, view: &View) -> KeysView {
    keys.keys.iter_mut().for_each(|key| key.removable &= is_sure(view));
    keys
}

/// Whether a member is alive in a view whose node cannot reach it. An isolated node reaches no
/// member, although it marks them only after a detection time.
pub(crate) fn is_unreachable(member: &MemberView, view: &View) -> bool {
    let is_isolated = || Distrust::all(view).any(|distrust| distrust == Distrust::Isolated);
    parse_status(&member.status) == Some(Status::Alive)
        && (member.unreachable || (member.name != view.node && is_isolated()))
}
