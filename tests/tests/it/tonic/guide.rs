//! The gRPC channel that the documentation of `ServingMembers::feed` describes.

use std::time::Duration;

use headcount_tower::{ServingMembers, address_in_tag};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

fn channel(node: &headcount::Node) -> Channel {
    let members = ServingMembers::builder(node).endpoint(address_in_tag("grpc"));
    let (channel, changes) = Channel::balance_channel(64);
    tokio::spawn(members.feed(changes, |replica| {
        Endpoint::from_shared(format!("http://{}", replica.endpoint())).ok()
    }));
    channel
}

/// Wrap each call, as in `with_deadline(client.get(request)).await`.
async fn with_deadline<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let answer = timeout(Duration::from_secs(5), call).await;
    answer.map_err(|_| Status::deadline_exceeded("no member answered within 5 s"))?
}

#[tokio::test(start_paused = true)]
async fn a_call_times_out_while_no_member_serves() {
    use tower::ServiceExt;

    let cluster = headcount::testing::Cluster::start(1).await;
    let channel = channel(cluster.node("n0"));
    for _ in 0..2 {
        // `tonic::Request::set_timeout` sets this header, which does not end the wait.
        let request = hyper::Request::post("/shop.Orders/Get").header("grpc-timeout", "1S");
        let request = request.body(tonic::body::Body::empty()).unwrap();
        let call = async {
            channel.clone().oneshot(request).await.map_err(|error| Status::from_error(error.into()))
        };

        let began = tokio::time::Instant::now();
        let answer = timeout(Duration::from_secs(60), with_deadline(call)).await;
        let status = answer.expect("the call ends").expect_err("no member serves");
        assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
        assert_eq!(began.elapsed(), Duration::from_secs(5));
    }
}
