//! A rate limiter for a whole cluster. Each member tells how many requests it let pass, and adds up
//! what all say. A member's counts end with its process, so after a restart a client may exceed the
//! limit until the window ends.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use headcount::Node;
use headcount::store::Error;

/// Requests that a client may send in one window, through all members together.
pub(crate) const LIMIT: u64 = 100;

/// All counts start again at each multiple of this time on the wall clock.
const WINDOW: Duration = Duration::from_secs(60);

/// Whether a request of this client may pass. Members learn from each other within a fraction of a
/// second, so a burst at several members may exceed the limit a little.
pub(crate) fn allow(node: &Node, client: &str, now: SystemTime) -> Result<bool, Error> {
    let store = node.store();
    // Each write renews a key's lifetime. With one key for all windows, the count of a steady client
    // would never start again.
    let window = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / WINDOW.as_secs();
    let key = format!("requests/{window}/{client}");
    let count = |value: &[u8]| value.try_into().map_or(0, u64::from_le_bytes);
    let all = store.prefix(&key).into_iter().filter(|(_, found, _)| **found == *key);
    if all.map(|(_, _, value)| count(&value)).sum::<u64>() >= LIMIT {
        return Ok(false);
    }
    let own = store.get(node.name(), &key).map_or(0, |value| count(&value));
    store.set_for(key, (own + 1).to_le_bytes().to_vec(), WINDOW)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use headcount::testing::Cluster;

    use super::*;

    /// Sends requests to the members in turn, for one window. Returns how many have passed.
    async fn passed(cluster: &Cluster, client: &str, window: u32, requests: u32) -> u64 {
        let pause = WINDOW / requests;
        let mut passed = 0;
        for (request, node) in (0..requests).zip(Vec::from_iter(cluster.nodes()).iter().cycle()) {
            let now = UNIX_EPOCH + WINDOW * window + pause * request;
            passed += u64::from(allow(node, client, now).expect("short"));
            tokio::time::sleep(pause).await;
        }
        passed
    }

    #[tokio::test(start_paused = true)]
    async fn members_share_one_limit_in_each_window() {
        let cluster = Cluster::start(3).await;
        for window in 0..2 {
            let (fast, slow) = tokio::join!(
                passed(&cluster, "10.0.0.7", window, 1_200),
                passed(&cluster, "10.0.0.70", window, 10),
            );
            assert!((LIMIT..LIMIT + 10).contains(&fast), "{fast} requests passed");
            assert_eq!(slow, 10);
        }
        tokio::time::sleep(WINDOW * 2).await;
        assert_eq!(cluster.node("n0").store().prefix("requests/").len(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_steady_client_below_the_limit_is_never_refused() {
        let cluster = Cluster::start(3).await;
        for window in 0..3 {
            assert_eq!(passed(&cluster, "10.0.0.7", window, 60).await, 60, "window {window}");
        }
    }
}
