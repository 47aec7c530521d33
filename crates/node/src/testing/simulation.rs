//! Whole nodes whose runs depend only on a seed: their files, names and clocks too.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use super::network::{Link, Network};
use super::{START_MS, start_boxed};
use crate::base::clock::WallClock;
use crate::base::error::NodeError;
use crate::base::simulated::NAMES;
use crate::handle::Node;
use crate::handle::builder::Builder;
use crate::start::NewProcess;

/// While this exists, the nodes of this thread write their files inline and without syncs, and resolve
/// names in memory. It needs tokio's current-thread runtime with the clock paused.
#[derive(Debug)]
pub struct Simulation {
    network: Network,
    rng: RefCell<Xoshiro256PlusPlus>,
    started: Instant,
    /// What the wall clock of each host would have shown at `started`.
    clocks: RefCell<BTreeMap<IpAddr, Arc<AtomicU64>>>,
}

impl Simulation {
    /// The seed determines all random choices of the nodes and of the network.
    pub fn enter(seed: u64) -> Simulation {
        NAMES.set(Some(BTreeMap::new()));
        Simulation {
            network: Network::new(seed),
            rng: RefCell::new(Xoshiro256PlusPlus::seed_from_u64(!seed)),
            started: Instant::now(),
            clocks: RefCell::default(),
        }
    }

    /// Starts a node, with no seeds but those of its builder.
    ///
    /// # Errors
    /// As for [`Builder::start`].
    pub async fn start(&self, builder: Builder, address: SocketAddr) -> Result<Node, NodeError> {
        let wall = WallClock::Virtual(self.clock(address.ip()), self.started);
        let (secret, seed) = self.rng.borrow_mut().random();
        let process = NewProcess { generation: wall.unix_ms(), wall, secret, seed };
        start_boxed(builder, self.network.bind(address), process).await
    }

    /// Replaces the faults of all links, each from the first address to the second.
    pub fn set_links(&self, links: BTreeMap<(IpAddr, IpAddr), Link>) {
        self.network.set_links(links);
    }

    /// Replaces the addresses of a host name.
    pub fn set_name(&self, name: &str, addresses: Vec<IpAddr>) {
        NAMES.with_borrow_mut(|names| {
            names.get_or_insert_default().insert(name.to_owned(), addresses)
        });
    }

    /// As [`Cluster::set_clock`](super::Cluster::set_clock).
    pub fn set_clock(&self, host: IpAddr, ahead_ms: i64) {
        self.clock(host).store(START_MS.saturating_add_signed(ahead_ms), Ordering::Relaxed);
    }

    fn clock(&self, host: IpAddr) -> Arc<AtomicU64> {
        Arc::clone(
            self.clocks.borrow_mut().entry(host).or_insert_with(|| Arc::new(START_MS.into())),
        )
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        NAMES.set(None);
    }
}
