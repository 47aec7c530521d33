//! A service with state in memory: it counts the messages of each chat room on the room's owner. A deploy
//! or a short outage keeps all counts, and a crash resets those of one member. Run it in several terminals:
//!
//! ```sh
//! cargo run -p headcount --example rooms -- a 127.0.0.1:7946 127.0.0.1:8080
//! cargo run -p headcount --example rooms -- b 127.0.0.1:7950 127.0.0.1:8081
//! curl -X POST 127.0.0.1:8080/rooms/lobby   # also GET, and /ready
//! # On several hosts, with a DNS name that lists all instances, also those that are not ready:
//! export HEADCOUNT_TICKET=$(headcount ticket --new --cluster rooms --seed rooms.internal:7946)
//! ```

use std::{convert::Infallible, env, error::Error, io, time::Duration};

use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use axum::{Router, routing::get};
use headcount::{Bytes, Member, Node, Serving, ownership::OwnedMap};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

/// Agents and other services are members too, but must get no rooms.
fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

pub(crate) fn rooms(node: &Node) -> OwnedMap<u64> {
    let rooms = node.watch_ownership(is_worker).into_named_map("rooms");
    rooms.serve(
        |_room| async { Ok::<u64, Infallible>(0) },
        |mut messages, body| async move {
            *messages += u64::from(body == "POST");
            Ok(format!("{}\n", *messages).into())
        },
    );
    rooms
}

async fn room(
    (State(rooms), method, Path(name)): (State<OwnedMap<u64>>, Method, Path<String>),
) -> Result<Bytes, (StatusCode, String)> {
    // Longer than the detection of a dead owner takes.
    let answer = rooms.call(&name, method.to_string(), Duration::from_secs(20)).await;
    answer.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")))
}

/// For load balancers. It fails while this node is in doubt.
async fn ready(State(rooms): State<OwnedMap<u64>>) -> StatusCode {
    if rooms.takes_requests() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let [name, gossip, http] = <[String; 3]>::try_from(Vec::from_iter(env::args().skip(1)))
        .or(Err("usage: rooms NAME GOSSIP_ADDRESS HTTP_ADDRESS"))?;
    let mut sigterm = signal(SignalKind::terminate())?;
    let listener = tokio::net::TcpListener::bind(http).await?;

    let builder = match env::var("HEADCOUNT_TICKET") {
        Ok(ticket) => Node::builder("rooms").ticket(ticket).bootstrap_expect(1),
        Err(_) => Node::builder("rooms").seeds(["127.0.0.1:7946"]),
    };
    let builder = builder.tag("role", "worker").serving(Serving::Starting);
    let node = builder.name(name).bind(gossip).start().await?;

    let routes = Router::new().route("/rooms/{name}", get(room).post(room));
    let routes = routes.route("/ready", get(ready)).with_state(rooms(&node));
    let (close, closed) = tokio::sync::oneshot::channel::<()>();
    let server = axum::serve(listener, routes).with_graceful_shutdown(async { _ = closed.await });
    let server = tokio::spawn(server.into_future());

    let serve = async {
        node.ready_with_data().await?;
        node.set_serving(Serving::Serving).await
    };
    let result = tokio::select! {
        Err(error) = serve => Err(error.into()),
        _ = sigterm.recv() => Ok(()),
        _ = tokio::signal::ctrl_c() => Ok(()),
        () = node.stopped() => Err("the node has stopped; see the log".into()),
    };

    // The rooms move, and /ready fails. Load balancers get a second to notice that.
    _ = node.set_serving(Serving::Draining).await;
    sleep(Duration::from_secs(1)).await;
    drop(close);
    _ = timeout(Duration::from_secs(3), server).await;
    node.leave(Duration::from_secs(33)).await;
    node.shutdown().await;
    result
}
