//! Members with state files stop and start in any order, without seeds, and become one cluster
//! again.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use headcount::Node;
use headcount::testing::Network;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

/// Before a failure is noticed, before the file is written, after that, and after the records have
/// expired.
const PAUSES_S: [u64; 4] = [0, 3, 25, 60];

const TOMBSTONE_TTL: Duration = Duration::from_secs(30);

struct Host {
    address: SocketAddr,
    state: PathBuf,
    node: Option<Node>,
}

impl Host {
    async fn start(&mut self, network: &Network, seed: Option<SocketAddr>) {
        if self.node.is_none() {
            let builder = Node::builder("c").name(format!("n{}", self.address.port())).seeds(seed);
            let builder = builder.state_file(&self.state).tombstone_ttl(TOMBSTONE_TTL);
            self.node =
                Some(builder.start_on(network.bind(self.address)).await.expect("it starts"));
        }
    }

    /// A power cut takes the last write with it.
    async fn stop(&mut self, is_power_cut: bool) {
        let Some(node) = self.node.take() else { return };
        let on_disk = fs::read(&self.state).expect("a state file");
        node.shutdown().await;
        if is_power_cut {
            fs::write(&self.state, on_disk).expect("written");
        }
    }
}

/// Returns how many live members each host sees in the end. `seed` determines the outages.
async fn run(seed: u64) -> Vec<usize> {
    let (mut rng, network) = (Xoshiro256PlusPlus::seed_from_u64(seed), Network::new(seed));
    let folder = tempfile::tempdir().expect("a folder");
    let host = |port: u16| Host {
        address: ([127, 0, 0, 1], port).into(),
        state: folder.path().join(port.to_string()),
        node: None,
    };
    let mut hosts: Vec<Host> = (1..=rng.random_range(3..=6)).map(host).collect();
    let first = hosts[0].address;
    for host in &mut hosts {
        host.start(&network, Some(first)).await;
    }
    sleep(Duration::from_secs(15)).await;
    for _ in 0..rng.random_range(2..=6) {
        // Often the hosts that run and the others change places, so that they do not meet.
        let swaps = rng.random();
        let runs: Vec<bool> = hosts
            .iter()
            .map(|host| if swaps { host.node.is_none() } else { rng.random() })
            .collect();
        for (host, _) in hosts.iter_mut().zip(&runs).filter(|(_, runs)| !**runs) {
            host.stop(rng.random()).await;
        }
        for (host, _) in hosts.iter_mut().zip(&runs).filter(|(_, runs)| **runs) {
            host.start(&network, None).await;
        }
        pause(&mut rng).await;
    }
    for host in &mut hosts {
        host.stop(rng.random()).await;
    }
    hosts.shuffle(&mut rng);
    for host in &mut hosts {
        host.start(&network, None).await;
        pause(&mut rng).await;
    }
    sleep(Duration::from_secs(60)).await;
    hosts.iter().flat_map(|host| &host.node).map(|node| node.members().live_len()).collect()
}

async fn pause(rng: &mut Xoshiro256PlusPlus) {
    sleep(Duration::from_secs(*PAUSES_S.choose(rng).expect("not empty"))).await;
}

#[tokio::test(start_paused = true)]
async fn members_that_stop_and_start_in_any_order_become_one_cluster() {
    for seed in headcount_tiers::seeds(0..3, 25) {
        let live = run(seed).await;
        assert_eq!(live, vec![live.len(); live.len()], "seed {seed}");
    }
}
