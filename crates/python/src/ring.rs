//! The rendezvous hashing of `headcount-tower`, so that Rust and Python members agree on owners.

use headcount::member::MemberId;
use headcount_tower::Rendezvous;
use pyo3::prelude::*;

/// Picks positions in a list of names.
#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Ring(Rendezvous<usize>);

#[pymethods]
impl Ring {
    #[new]
    fn new(names: Vec<String>) -> Ring {
        Ring(names.iter().map(|name| MemberId::of(name)).zip(0..).collect())
    }

    fn pick(&self, key: &[u8]) -> Option<usize> {
        self.0.pick(key).copied()
    }

    fn pick_n(&self, key: &[u8], count: usize) -> Vec<usize> {
        self.0.pick_n(key, count).into_iter().copied().collect()
    }
}
