//! Random histories of stalls, cuts, drains and restarts, with a required quorum.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::time::Duration;

use headcount::ownership::OwnedMap;
use headcount::testing::Cluster;
use headcount::{Member, Serving};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const KEYS: usize = 16;
const TICK: Duration = Duration::from_millis(100);

struct World {
    cluster: Cluster,
    /// Each value is the time of its load. A stalled node makes no access.
    maps: BTreeMap<&'static str, (OwnedMap<Instant>, bool)>,
    /// When each node last loaded each key, and last held it.
    holders: BTreeMap<(usize, &'static str), (Instant, Instant)>,
    /// By key, owner and viewer: when the viewer's member list last gave the key to that owner.
    seen_as_owner: BTreeMap<(usize, &'static str, &'static str), Instant>,
    /// The same as it was when the viewer last held the key itself.
    overtaken: BTreeMap<(usize, &'static str, &'static str), Instant>,
    regained: usize,
}

impl World {
    async fn start(&mut self, name: &'static str) {
        let seeds = (1..=5).map(|host| format!("127.0.0.{host}:7946"));
        let node = self.cluster.add(name, |it| it.voters(NAMES).seeds(seeds)).await;
        self.maps.insert(name, (node.watch_ownership(|_| true).require_quorum().into_map(), true));
    }

    async fn random_step(&mut self, rng: &mut Xoshiro256PlusPlus) {
        let name = *NAMES.choose(rng).expect("a choice");
        match rng.random_range(0..8) {
            0 => {
                self.cluster.freeze(name).await;
                self.maps.get_mut(name).expect("it runs").1 = false;
            }
            1 => {
                let mut names = NAMES;
                names.shuffle(rng);
                let (one, other) = names.split_at(rng.random_range(1..3));
                self.cluster.heal();
                self.cluster.cut(one, other);
            }
            2 | 3 if self.maps[name].1 => {
                let node = self.cluster.node(name);
                let is_serving = node.own().is_some_and(|own| own.serving() == Serving::Serving);
                _ = node
                    .set_serving(if is_serving { Serving::Draining } else { Serving::Serving })
                    .await;
            }
            4 => {
                self.cluster.kill(name).await;
                self.start(name).await;
            }
            5 => self.cluster.heal(),
            _ => self.maps.iter_mut().for_each(|(name, (_, runs))| {
                self.cluster.thaw(name);
                *runs = true;
            }),
        }
    }

    fn record_views(&mut self, now: Instant) {
        for viewer in NAMES {
            let assignment = self.cluster.node(viewer).assignment(|_| true);
            for key in 0..KEYS {
                let owner = assignment.owner(key.to_string()).map(Member::name);
                let owner = NAMES.into_iter().find(|name| owner.is_some_and(|it| it == *name));
                self.seen_as_owner.extend(owner.map(|owner| ((key, owner, viewer), now)));
            }
        }
    }

    /// Names a node that gets a key back with a value from before another owner, if there is one.
    /// A value may miss the writes of an owner whose view has differed ever since the load.
    async fn access_all(&mut self) -> Option<String> {
        let now = Instant::now();
        self.record_views(now);
        for (&name, (map, _)) in self.maps.iter().filter(|(_, (_, runs))| *runs) {
            for key in 0..KEYS {
                let value =
                    map.get_or_load(&key.to_string(), || ready(Ok::<_, Infallible>(now))).await;
                let Ok(loaded) = value.map(|value| *value) else { continue };
                let before = self.holders.insert((key, name), (loaded, now));
                let is_back = before.is_some_and(|(_, held)| now - held > TICK * 2);
                self.regained += usize::from(is_back);
                for other in NAMES.into_iter().filter(|other| *other != name) {
                    if let Some(&seen) = self.seen_as_owner.get(&(key, other, name)) {
                        self.overtaken.insert((key, other, name), seen);
                    }
                    let Some(&(began, held)) = self.holders.get(&(key, other)) else { continue };
                    let has_agreed = self.overtaken.get(&(key, name, other)) >= Some(&loaded);
                    if is_back && loaded < began && has_agreed {
                        let ages = [loaded, began, held].map(|time| now - time);
                        return Some(format!("{name} has {key} from before {other}: {ages:?}"));
                    }
                }
            }
        }
        None
    }
}

/// Returns how often a node got a key back.
async fn random_history(seed: u64) -> usize {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut world = World {
        cluster: Cluster::new(seed),
        maps: BTreeMap::new(),
        holders: BTreeMap::new(),
        seen_as_owner: BTreeMap::new(),
        overtaken: BTreeMap::new(),
        regained: 0,
    };
    for name in NAMES {
        world.start(name).await;
    }
    for step in 0..25 {
        let longest = *[5, 70, 150].choose(&mut rng).expect("a choice");
        for _ in 0..rng.random_range(1..longest) {
            sleep(TICK).await;
            let old = world.access_all().await;
            assert_eq!(old, None, "step {step} of the history of HEADCOUNT_TEST_SEED={seed}");
        }
        world.random_step(&mut rng).await;
    }
    world.regained
}

#[test]
fn a_node_that_gets_a_key_back_returns_no_value_from_before_the_other_owner() {
    let histories = headcount_tiers::seeds(54..66, 300).map(random_history);
    assert!(histories.map(crate::jobs::in_virtual_time).sum::<usize>() > 0);
}
