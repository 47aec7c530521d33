//! A rate limiter for a whole cluster. Each member tells how many requests it let pass, and adds up
//! what all say.

use std::time::Duration;

use headcount::Node;
use headcount::store::Error;

/// Requests that a client may send through all members together.
pub(crate) const LIMIT: u64 = 100;

/// The time after which the requests of a client no longer count.
const WINDOW: Duration = Duration::from_secs(60);

/// Whether a request of this client may pass. Members learn from each other within a fraction of a
/// second, so a burst at several members may exceed the limit a little.
pub(crate) fn allow(node: &Node, client: &str) -> Result<bool, Error> {
    let store = node.store();
    let key = format!("requests/{client}");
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

    #[tokio::test(start_paused = true)]
    async fn members_share_one_limit() {
        let cluster = Cluster::start(3).await;
        let nodes: Vec<&Node> = cluster.nodes().collect();
        let mut passed = 0;
        for request in 0..300 {
            passed += u64::from(allow(nodes[request % 3], "10.0.0.7").expect("short"));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert!((LIMIT..LIMIT + 10).contains(&passed), "{passed} requests passed");
        assert_eq!(allow(nodes[0], "10.0.0.8"), Ok(true));
        tokio::time::sleep(WINDOW * 2).await;
        assert_eq!(allow(nodes[0], "10.0.0.7"), Ok(true));
    }
}
