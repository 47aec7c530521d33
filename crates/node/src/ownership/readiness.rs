//! What a node needs before it takes requests for keys, besides owners for the keys.

use std::sync::Arc;

use headcount_state::Serving;

use crate::handle::Node;
use crate::published::Shared;
use crate::store::Store;

#[derive(Clone)]
pub(super) struct Readiness {
    shared: Arc<Shared>,
    store: Store,
    name: Arc<str>,
    pub(super) requires_quorum: bool,
}

impl Readiness {
    pub(super) fn of(node: &Node) -> Readiness {
        Readiness {
            shared: Arc::clone(node.shared()),
            store: node.store().holder().clone(),
            name: node.name().into(),
            requires_quorum: false,
        }
    }

    pub(super) fn holds(&self) -> bool {
        let name = &*self.name;
        // A deploy that stopped the next voter before this one votes would end the quorum.
        let is_silent = || self.shared.read().quorum().silent().iter().any(|voter| voter == name);
        self.store.sync().has_data()
            && self.shared.own(name).is_some_and(|own| own.serving() == Serving::Serving)
            && !(self.requires_quorum && is_silent())
    }
}
