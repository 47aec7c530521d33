//! Makes tickets.

use headcount::keys::{self, KeyList, Ticket};
use pyo3::prelude::*;

use crate::error::{invalid, of_node};

#[pyfunction]
pub(crate) fn new_ticket(cluster: String, seeds: Vec<String>) -> PyResult<String> {
    if cluster.is_empty() || cluster.contains(char::is_control) {
        return Err(invalid("cluster", "use a name of printable characters"));
    }
    if let Some(seed) = seeds.iter().find(|seed| !is_address(seed)) {
        return Err(invalid("seeds", format!("{seed:?} is no address; write it as host:port")));
    }
    let keys = KeyList { keys: vec![keys::generate().map_err(of_node)?], ..KeyList::default() };
    Ok(Ticket { cluster, seeds, keys }.to_text())
}

fn is_address(seed: &str) -> bool {
    let Some((host, port)) = seed.rsplit_once(':') else { return false };
    !host.is_empty() && !host.contains(char::is_whitespace) && matches!(port.parse(), Ok(1_u16..))
}
