//! Key ownership. Replicas are returned by name, so that Python converts each member only once.

use headcount::member::Tags;
use headcount::{Doubt, Member, ownership};
use pyo3::prelude::*;

use crate::members::Row;

pub(crate) fn with_tags(tags: Tags) -> impl Fn(&Member) -> bool + Send + Sync + 'static {
    move |member| tags.iter().all(|(key, value)| member.tags().get(key) == Some(value))
}

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Assignment(pub(crate) ownership::Assignment);

#[pymethods]
impl Assignment {
    fn id(&self) -> u64 {
        self.0.id()
    }

    fn __len__(&self) -> usize {
        self.0.members().len()
    }

    fn row(&self, name: &str) -> Option<Row> {
        self.0.members().find(|member| member.name().as_str() == name).map(Row::of)
    }

    fn rows(&self) -> Vec<Row> {
        self.0.members().map(Row::of).collect()
    }

    fn replicas(&self, key: &[u8], count: usize) -> Vec<&str> {
        names(self.0.replicas(key, count))
    }
}

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Change(pub(crate) ownership::Change);

#[pymethods]
impl Change {
    fn assignments(&self) -> (Assignment, Assignment) {
        (Assignment(self.0.old.clone()), Assignment(self.0.new.clone()))
    }

    fn new_replicas(&self, key: &[u8], count: usize) -> Vec<&str> {
        names(self.0.new_replicas(key, count))
    }
}

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Ownership(pub(crate) ownership::Ownership);

#[pymethods]
impl Ownership {
    fn owns(&self, key: &[u8]) -> bool {
        self.0.owns(key)
    }

    fn doubt(&self) -> Option<&'static str> {
        self.0.doubt().map(Doubt::as_str)
    }
}

fn names(members: Vec<&Member>) -> Vec<&str> {
    members.into_iter().map(|member| member.name().as_str()).collect()
}
