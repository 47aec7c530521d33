//! The load and uptime of the members in a view.

use std::collections::BTreeMap;

use headcount::Node;
use headcount::inspector::{DoubtView, VitalsView};
use headcount::view::View;
use serde::{Deserialize, Serialize};

use super::absent::AbsentPeers;

/// A view with the vitals of its members, and its node's doubt. It extends [`View`], a public type
/// that cannot gain fields.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ViewWithVitals {
    #[serde(flatten)]
    pub(crate) view: View,
    #[serde(default)]
    pub(crate) vitals: Vitals,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) doubt: Option<DoubtView>,
    /// Only agents send them.
    #[serde(default, skip_serializing_if = "AbsentPeers::is_empty")]
    pub(crate) absent_peers: AbsentPeers,
}

/// The vitals that a node knows, by the names of the members.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Vitals(pub(crate) BTreeMap<String, VitalsView>);

impl ViewWithVitals {
    pub(crate) fn of(node: &Node) -> ViewWithVitals {
        ViewWithVitals::new(View::of(node), node)
    }

    /// Adds the vitals that `node` knows to its view.
    pub(crate) fn new(view: View, node: &Node) -> ViewWithVitals {
        ViewWithVitals {
            view,
            vitals: Vitals(VitalsView::all(node)),
            doubt: DoubtView::of(node),
            absent_peers: AbsentPeers::of(node),
        }
    }
}

impl Vitals {
    /// The vitals of a member of `view`. A suspect member has only a load, in its contact.
    pub(crate) fn of(&self, name: &str, view: &View) -> VitalsView {
        let mut vitals = self.0.get(name).copied().unwrap_or_default();
        vitals.load = vitals.load.or_else(|| view.contacts.iter().find(|it| it.name == name)?.load);
        vitals
    }
}
