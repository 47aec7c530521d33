//! The balancer of docs/watch.md.

use std::time::Duration;

use headcount_tower::{LoadMetric, ServingMembers, address_in_tag};
use tokio::time::timeout;
use tower::{BoxError, Service, ServiceExt, balance::p2c::Balance, service_fn};

fn balancer(
    node: &headcount::Node,
) -> impl Service<String, Response = String, Error = BoxError> + use<> {
    let members = ServingMembers::builder(node) // follows the node's view
        .tag("role", "api") // members with this tag only
        .prefer_zone("eu-1", 2) // only this zone, while it has two serving members
        .endpoint(address_in_tag("http")); // http=10.0.0.5:8080, or http=:8080
    Balance::new(members.weighed(LoadMetric::default(), |replica| {
        let address = *replica.endpoint();
        // Return your client for this address here.
        service_fn(move |path: String| async move { Ok::<_, BoxError>(format!("{address}{path}")) })
    }))
}

async fn get(
    balancer: &mut impl Service<String, Response = String, Error = BoxError>,
    path: &str,
) -> Result<String, BoxError> {
    // `ready` waits for as long as no member serves, so the timeout must include it.
    let answered = async { balancer.ready().await?.call(path.to_owned()).await };
    timeout(Duration::from_secs(5), answered).await?
}

#[tokio::test(start_paused = true)]
async fn a_request_times_out_while_no_member_serves() {
    let api = |builder: headcount::Builder| builder.tag("role", "api").tag("http", ":8080");
    let mut cluster = headcount::testing::Cluster::new(0);
    let client = cluster.add("client", |builder| builder).await;
    let mut balancer = balancer(&client);

    // Before the first server has started, and after the last one has left.
    for _ in 0..2 {
        let began = tokio::time::Instant::now();
        let answer = timeout(Duration::from_secs(60), get(&mut balancer, "/orders")).await;
        let error = answer.expect("the request ends").expect_err("no member serves");
        assert!(error.is::<tokio::time::error::Elapsed>(), "{error}");
        assert_eq!(began.elapsed(), Duration::from_secs(5));

        let server = cluster.add("server", api).await;
        assert_eq!(get(&mut balancer, "/orders").await.unwrap(), "127.0.0.2:8080/orders");
        server.leave(Duration::from_secs(3)).await;
        cluster.kill("server").await;
        cluster.agreement().await;
    }
}

#[test]
fn every_documented_balancer_has_a_timeout() {
    let documents = [
        (include_str!("../../../../docs/watch.md"), 1),
        (include_str!("../../../../crates/tower/src/lib.rs"), 1),
        (include_str!("../../../../crates/tower/src/tonic.rs"), 1),
    ];
    for (text, count) in documents {
        let blocks = text.split("```").skip(1).step_by(2);
        let balancers: Vec<&str> =
            blocks.filter(|block| block.contains("ServingMembers::builder")).collect();
        assert_eq!(balancers.len(), count);
        for block in balancers {
            assert!(block.contains(" timeout("), "this request can wait for ever:\n{block}");
        }
    }
}
