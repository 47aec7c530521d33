use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ContactView, LinkView, MemberVersion, MemberView, Names, show_id, versions};
use crate::handle::Node;
use crate::published::remote_view::{RemoteLink, RemoteView};

/// Another member's view of the cluster, in serializable form.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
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
    /// The version vector of this view, by the names of the members.
    #[serde(default)]
    pub versions: BTreeMap<String, MemberVersion>,
}

impl RemoteDocument {
    /// Converts another member's view of the cluster into a serializable document. The parameter
    /// `node` is the local node that fetched the view.
    pub fn new(view: &RemoteView, node: &Node) -> RemoteDocument {
        let names = Names::of(view.members.iter());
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
            members: MemberView::all(&view.members, node.now()),
            contacts: view.links.iter().map(contact).collect(),
            versions: versions::vector(&view.members),
        }
    }
}
