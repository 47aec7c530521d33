//! One node for the tests of this part.

use crate::shared::SharedState;
use crate::shared::fixture::{START, shared_state};
use crate::spread::Spread;

pub(super) fn node(members: usize) -> (Spread, SharedState) {
    let shared = shared_state(members);
    (Spread::new(&shared.config, START), shared)
}
