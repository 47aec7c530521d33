//! Makes tickets, and keeps them out of messages.

use headcount::keys::{self, KeyList, Ticket};
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::error::{invalid, of_node};
use crate::options::with_ports;

#[pyfunction]
pub(crate) fn new_ticket(cluster: String, seeds: Vec<String>) -> PyResult<String> {
    if cluster.is_empty() || cluster.contains(char::is_control) {
        return Err(invalid("cluster", "use a name of printable characters"));
    }
    let seeds = with_ports(&seeds)?;
    let keys = KeyList { keys: vec![keys::generate().map_err(of_node)?], ..KeyList::default() };
    Ok(Ticket { cluster, seeds, keys }.to_text())
}

#[pyfunction]
pub(crate) fn redact(text: &Bound<'_, PyString>) -> String {
    headcount::internal::text::redact(&text.to_string_lossy()).into_owned()
}
