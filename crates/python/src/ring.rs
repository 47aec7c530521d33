//! The rendezvous hashing of `headcount-tower`, so that Rust and Python members agree on owners.

use headcount::Name;
use headcount::member::{MemberId, Tags};
use headcount_tower::Rendezvous;
use pyo3::prelude::*;

use crate::members::Members;
use crate::ownership::with_tags;

/// Picks positions in a list of names.
#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Ring {
    positions: Rendezvous<usize>,
    /// Empty if the caller has given the names.
    names: Vec<Name>,
}

#[pymethods]
impl Ring {
    #[new]
    fn new(names: Vec<String>) -> Ring {
        let positions = names.iter().map(|name| MemberId::of(name)).zip(0..).collect();
        Ring { positions, names: Vec::new() }
    }

    /// The ring of the serving members with these tags. It converts no member.
    #[staticmethod]
    fn of(members: &Members, tags: Tags) -> Ring {
        let has_tags = with_tags(tags);
        let serving = members.0.iter_shared().filter(|it| it.is_serving() && has_tags(it));
        let (ids, names): (Vec<_>, _) = serving.map(|it| (it.id(), it.name().clone())).unzip();
        Ring { positions: ids.into_iter().zip(0..).collect(), names }
    }

    fn name_count(&self) -> usize {
        self.names.len()
    }

    fn name(&self, position: usize) -> &str {
        self.names.get(position).map_or("", Name::as_str)
    }

    fn pick(&self, key: &[u8]) -> Option<usize> {
        self.positions.pick(key).copied()
    }

    fn pick_n(&self, key: &[u8], count: usize) -> Vec<usize> {
        self.positions.pick_n(key, count).into_iter().copied().collect()
    }
}
