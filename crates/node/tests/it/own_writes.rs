//! A caller sees the effect of a call that has returned, although the driver runs on another
//! thread.

use std::time::Duration;

use headcount::config::Detector;
use headcount::testing::Network;
use headcount::{Node, NodeError, Serving, Status};

const MINUTE: Duration = Duration::from_secs(60);

async fn start(network: &Network, name: &str, host: u8) -> Result<Node, NodeError> {
    let builder = Node::builder("own-writes").name(name).bootstrap_expect(2);
    builder.detection_time(MINUTE).start_on(network.bind(([127, 0, 0, host], 7_946).into())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attributes_bans_and_parameters_are_visible_when_the_call_returns() -> Result<(), NodeError>
{
    let node = start(&Network::new(0), "a", 1).await?;
    for round in 0..50 {
        node.set_tag("round", round.to_string()).await?;
        assert_eq!(node.own().expect("a member").tags().get("round"), Some(&round.to_string()));
        for serving in [Serving::Draining, Serving::Serving] {
            node.set_serving(serving).await?;
            assert_eq!(node.member("a").expect("a member").serving(), serving);
        }
        node.evict("b", MINUTE, "a test").await?;
        assert_eq!(node.bans().len(), 1);
        node.unban("b").await?;
        assert_eq!(node.bans(), []);
        let set = node.set_parameters(Detector::Observers, Duration::from_secs(10 + round)).await?;
        assert_eq!(node.parameters(), set);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_an_eviction_and_a_goodbye_are_visible_when_the_call_returns()
-> Result<(), NodeError> {
    for seed in 0..20 {
        let network = Network::new(seed);
        let (a, b) = (start(&network, "a", 1).await?, start(&network, "b", 2).await?);
        let status = |name| a.member(name).map(|member| member.status());
        let report = a.join([b.address()], MINUTE).await;
        assert_eq!((a.is_ready(), status("b")), (true, Some(Status::Alive)), "{report:?}");
        a.evict("b", MINUTE, "a test").await?;
        assert_eq!(status("b"), Some(Status::Left));
        assert!(a.leave(MINUTE).await.complete);
        assert_eq!((a.is_ready(), status("a")), (false, Some(Status::Left)));
    }
    Ok(())
}
