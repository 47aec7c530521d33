use headcount_state::Time;
use headcount_swim::Member;
use serde::{Deserialize, Serialize};

use super::{ContactView, LinkView, MemberView, Names, show_id};
use crate::handle::Node;
use crate::published::remote_view::{RemoteLink, RemoteView};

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
    /// The peers that the remote member has recently heard from. The remote member does not report
    /// every field: `load` is always null, and `warning` and `link.phi` are always 0.
    pub contacts: Vec<ContactView>,
}

impl RemoteDocument {
    /// Converts another member's view of the cluster into a serializable document. The parameter
    /// `node` is the local node that fetched the view.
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
