//! The store under steady writes that are too large for datagrams.

use std::time::Duration;

use headcount::testing::Cluster;
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn writes_reach_all_members_within_a_second_while_all_members_write() {
    const MEMBERS: u32 = 60;
    let cluster = Cluster::start(MEMBERS as usize).await;
    sleep(Duration::from_secs(12)).await;
    let (mut pending, mut times) = (Vec::new(), Vec::new());
    // The first and the last round only provide the load.
    for round in 0..3 {
        for node in cluster.nodes() {
            for key in 0..20 {
                node.store().set(format!("k{key}"), vec![round; 100]).expect("short");
            }
            pending.extend((round == 1).then(|| (node.name(), Instant::now())));
            sleep(Duration::from_secs(5) / MEMBERS).await;
            let arrived = pending.extract_if(.., |(writer, _)| {
                cluster.nodes().all(|it| it.store().get(writer, "k19").is_some_and(|it| it[0] > 0))
            });
            times.extend(arrived.map(|(_, written)| written.elapsed()));
        }
    }
    assert_eq!(pending, []);
    times.sort();
    let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
    assert!(
        median < Duration::from_secs(1) && worst < Duration::from_secs(2),
        "{median:?}, {worst:?}"
    );
}
