use std::time::Duration;

use headcount::Event;
use headcount::health::{HealthLevel, MissingCause};
use headcount::testing::Cluster;
use tokio::time::sleep;

use super::harness::{cluster, with_timeout};

pub(crate) async fn the_new_health_is_visible_when_its_event_arrives() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let [a, _, c] = nodes.as_slice() else { unreachable!("three were started") };
    assert_eq!(a.health().level, HealthLevel::Healthy);
    let mut events = a.events();
    with_timeout(c.shutdown()).await;
    let change = with_timeout(async {
        while let Some(event) = events.next().await {
            if let Event::HealthChanged { from, health } = event {
                return Some((from, health, a.health()));
            }
        }
        None
    });
    let (from, health, current) = change.await.expect("the event arrives");
    assert_eq!((from, health.level), (HealthLevel::Healthy, HealthLevel::Critical));
    assert_eq!((health.present, health.missing), (2, 1));
    assert_eq!(health.cause, Some(MissingCause::Failed));
    assert_eq!(current, health);
}

/// The level improves later than the member list, so the event alone must cause a report.
#[tokio::test(start_paused = true)]
async fn a_better_health_is_visible_when_its_event_arrives() {
    let mut cluster = Cluster::start(3).await;
    let (node, busy) = (cluster.node("n0").clone(), cluster.node("n0").clone());
    // An idle node makes its periodic report in the same step as the event.
    tokio::spawn(async move {
        while busy.set_load(None).await.is_ok() {
            sleep(Duration::from_millis(70)).await;
        }
    });
    let mut events = node.events();
    let mut next_level = async || loop {
        if let Event::HealthChanged { health, .. } = events.next().await.expect("it runs") {
            assert_eq!(node.health().level, health.level);
            return health.level;
        }
    };
    for _ in 0..2 {
        cluster.kill("n2").await;
        assert_eq!(with_timeout(next_level()).await, HealthLevel::Critical);
        cluster.add("n2", |builder| builder).await;
        assert_eq!(with_timeout(next_level()).await, HealthLevel::Healthy);
    }
}
