//! Replaces threads, syncs and the name server while a thread runs a simulation of whole nodes. They
//! would make a history slow, and two runs of it differ.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;

type Names = BTreeMap<String, Vec<IpAddr>>;

thread_local! {
    /// The addresses of each host name. `None` outside a simulation.
    pub(crate) static NAMES: RefCell<Option<Names>> = const { RefCell::new(None) };
}

pub(crate) fn is_active() -> bool {
    cfg!(feature = "testing") && NAMES.with_borrow(Option::is_some)
}

pub(crate) fn addresses_of(host: &str) -> Vec<IpAddr> {
    NAMES.with_borrow(|names| names.as_ref()?.get(host).cloned()).unwrap_or_default()
}
