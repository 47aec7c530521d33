//! The voters with which a node is configured, in JSON.

use headcount_swim::Electorate;
use serde::{Deserialize, Serialize};

/// How a node counts its quorum. It is equal at two members if their settings agree.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct VotersView {
    /// The named voters, sorted.
    #[serde(default)]
    pub names: Vec<String>,
    /// The expected size of the cluster.
    #[serde(default)]
    pub expected_size: Option<usize>,
}

impl VotersView {
    pub(crate) fn new(electorate: &Electorate) -> VotersView {
        let mut view = VotersView::default();
        match electorate {
            Electorate::Learned => {}
            Electorate::Voters(names) => view.names.extend(names.iter().map(ToString::to_string)),
            Electorate::ExpectedSize(size) => view.expected_size = Some(*size),
        }
        view.names.sort();
        view
    }
}
