use headcount_state::Time;
use headcount_swim::Member;
use serde::{Deserialize, Serialize};

use super::{ContactView, LinkView, MemberView, Names, show_id};
use crate::node::Node;
use crate::shared::remote_view::{RemoteLink, RemoteView};

/// Another member's view of the cluster, in serializable form.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RemoteDocument {
    /// Name of the remote member that supplied this view.
    pub node: String,
    /// Whether the remote member has joined its cluster.
    pub joined: bool,
    /// Hash of the live members in the remote member's view.
    pub view_id: String,
    /// All members in the remote member's view, sorted by name.
    pub members: Vec<MemberView>,
    /// The peers that the remote member has recently heard from. Their `load`, `warning` and `phi` are not reported.
    pub contacts: Vec<ContactView>,
}

impl RemoteDocument {
    /// Converts a remote view that `node` has fetched into its serializable form.
    pub fn new(view: &RemoteView, node: &Node) -> RemoteDocument {
        RemoteDocument::at(view, node.now())
    }

    /// Converts an answer at `now`, on the clock that its times refer to.
    pub(crate) fn at(view: &RemoteView, now: Time) -> RemoteDocument {
        let names = Names::of(view.members.iter());
        let member = |member: &Member| MemberView::new(member, &names, now);
        let contact = |link: &RemoteLink| ContactView {
            name: names.name(link.member),
            heard_s: link.heard.as_secs_f64(),
            load: None,
            warning: 0,
            link: link.condition.map(|condition| LinkView::new(condition, 0.0)),
        };
        RemoteDocument {
            node: view.name.to_string(),
            joined: view.joined,
            view_id: show_id(view.view_id),
            members: view.members.iter().map(member).collect(),
            contacts: view.links.iter().map(contact).collect(),
        }
    }
}
