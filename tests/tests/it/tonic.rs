//! tonic's balanced channel over the serving members.

mod guide;

use std::convert::Infallible;
use std::future::Future;
use std::time::Duration;

use headcount::{Builder, Name, Node, Serving};
use headcount_tower::{ServingMembers, address_in_tag};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::{Service, ServiceExt};

/// Fails a test that hangs. The timeout is far longer than any test takes.
async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("the test does not hang")
}

fn node(name: &str) -> Builder {
    Node::builder(headcount_tests::cluster_name())
        .name(name)
        .bind("127.0.0.1:0")
        .period(Duration::from_millis(200))
        .detection_time(Duration::from_secs(6))
}

/// Starts an HTTP/2 server that answers with `name`. Returns its port.
async fn serve(name: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    let answer =
        move |_| async move { Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(name)))) };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let serving = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(serving.serve_connection(TokioIo::new(stream), service_fn(answer)));
        }
    });
    port
}

async fn request(channel: &mut Channel) -> String {
    let request = Request::builder().uri("/").body(Body::empty()).expect("a request");
    let answer = with_timeout(async {
        channel.ready().await.expect("a replica is ready").call(request).await
    });
    let body = answer.await.expect("an answer").into_body().collect().await.expect("a body");
    String::from_utf8_lossy(&body.to_bytes()).into_owned()
}

#[tokio::test]
async fn a_tonic_channel_follows_the_serving_members() {
    let client = node("client").start().await.expect("it starts");
    let (channel, changes) = Channel::balance_channel::<Name>(4);
    let mut channel = channel;
    let members = ServingMembers::builder(&client).endpoint(address_in_tag("grpc"));
    let feed = tokio::spawn(members.feed(changes, |replica| {
        Endpoint::from_shared(format!("http://{}", replica.endpoint())).ok()
    }));
    let seed = client.address();
    let tagged = |name, port| node(name).seeds([seed]).tag("grpc", format!(":{port}"));
    let a = tagged("a", serve("a").await).start().await.expect("it starts");
    assert_eq!(request(&mut channel).await, "a");
    let _b = tagged("b", serve("b").await).start().await.expect("it starts");
    while request(&mut channel).await != "b" {}
    a.set_serving(Serving::Draining).await.expect("it runs");
    // The change must first reach the client node, and then tonic's own task.
    with_timeout(async {
        let mut in_a_row = 0;
        while in_a_row < 50 {
            in_a_row = if request(&mut channel).await == "b" { in_a_row + 1 } else { 0 };
        }
    })
    .await;
    client.shutdown().await;
    with_timeout(feed).await.expect("it ends with the node");
}
