//! Three replicas of an HTTP service, and a client that balances its requests over them. One
//! replica drains and leaves, and the client sends its requests to the other two.
//!
//! Run it from the root of the repository: `cargo run --release --example balanced_service`. All
//! four nodes share this process. In production, each node has a process of its own.

#![expect(clippy::print_stdout, reason = "the example shows who answered")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use axum::{Router, routing};
use clap::Parser;
use headcount::{Node, Serving};
use headcount_tower::{LoadMetric, ServingMembers, address_in_tag};
use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{interval, timeout};
use tower::balance::p2c::Balance;
use tower::{BoxError, Service, ServiceExt, service_fn};

const CLUSTER: &str = "balanced-service";

/// Balances requests over three replicas, while one of them drains and leaves.
#[derive(Parser)]
struct Args {
    /// Requests per second, 1 to 1,000
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rate: u32,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let Args { rate } = Args::parse();

    let client = Node::builder(CLUSTER).name("client").bind("127.0.0.1:0").start().await?;
    let first = start_replica("replica-1", client.address()).await?;
    let _second = start_replica("replica-2", client.address()).await?;
    let _third = start_replica("replica-3", client.address()).await?;
    client.wait_for(4).await?;

    // The balancer follows the client's view: it uses each serving member that has the tag `http`.
    let members = ServingMembers::builder(&client).endpoint(address_in_tag("http"));
    let mut balancer = Balance::new(members.weighed(LoadMetric::default(), |replica| {
        let address = *replica.endpoint();
        service_fn(move |path| get(address, path))
    }));
    println!("all serve:        {:?}", count_answers(&mut balancer, rate).await?);

    // A draining replica still answers the requests that were sent before the news arrived.
    first.set_serving(Serving::Draining).await?;
    println!("replica-1 drains: {:?}", count_answers(&mut balancer, rate).await?);

    first.leave(Duration::from_secs(33)).await;
    first.shutdown().await;
    println!("replica-1 left:   {:?}", count_answers(&mut balancer, rate).await?);
    Ok(())
}

/// Starts an HTTP service that answers with its name, and a node that announces the service's port.
async fn start_replica(name: &'static str, seed: SocketAddr) -> Result<Node, BoxError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    let router = Router::new().route("/name", routing::get(move || async move { name }));
    tokio::spawn(axum::serve(listener, router).into_future());

    let builder = Node::builder(CLUSTER).name(name).bind("127.0.0.1:0").seeds([seed]);
    Ok(builder.tag("http", format!(":{port}")).start().await?)
}

/// Sends requests for one second, and counts the answers of each replica.
async fn count_answers(
    balancer: &mut impl Service<&'static str, Response = String, Error = BoxError>,
    rate: u32,
) -> Result<BTreeMap<String, u32>, BoxError> {
    let mut counts = BTreeMap::new();
    let mut ticks = interval(Duration::from_secs(1) / rate);
    for _ in 0..rate {
        ticks.tick().await;
        // `ready` waits for as long as no member serves, so the timeout must include it.
        let answered = async { balancer.ready().await?.call("/name").await };
        let name = timeout(Duration::from_secs(5), answered).await??;
        *counts.entry(name).or_default() += 1;
    }
    Ok(counts)
}

/// Returns the body of the response to a `GET`. A real client would reuse its connections.
async fn get(address: SocketAddr, path: &'static str) -> Result<String, BoxError> {
    let stream = TcpStream::connect(address).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);

    let request = Request::get(path).header(header::HOST, address.to_string());
    let response = sender.send_request(request.body(Empty::<Bytes>::new())?).await?;
    let body = response.into_body().collect().await?.to_bytes();
    Ok(String::from_utf8(body.to_vec())?)
}
