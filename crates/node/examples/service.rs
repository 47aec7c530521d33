//! An HTTP service that shards work **without state** over the members of a cluster: any replica of
//! a key may do its work. If a key has state, copy the example `rooms`. Run it in several terminals:
//!
//! ```sh
//! cargo run -p headcount --example service                                      # the first member
//! cargo run -p headcount --example service -- b 127.0.0.1:7950 127.0.0.1:8081   # NAME GOSSIP HTTP
//! curl 127.0.0.1:8080/work/order-7   # also /ready, /members, /health and /report
//! ```
//!
//! On several hosts, give each member the same `HEADCOUNT_TICKET`, with one DNS name as the seed:
//!
//! ```sh
//! export HEADCOUNT_TICKET=$(headcount ticket --new --cluster service --seed service.internal:7946)
//! ```
//!
//! The name must list all instances, also those that are not ready. An instance that finds only
//! itself starts a cluster, and takes every key. Point the readiness probe at `/ready`.
//!
//! `RUST_LOG=info,headcount::detector=debug` shows the decisions of the failure detector.
//!
//! The service tries the replicas of a key in turn, so a cut link or a frozen owner loses no
//! request.
//!
//! A copy of this file in a project next to your clone needs:
//!
//! ```toml
//! [dependencies]
//! axum = "0.8"
//! headcount = { path = "../headcount/crates/node", features = ["serde"] }
//! tokio = { version = "1", features = ["macros", "net", "rt-multi-thread", "signal", "sync", "time"] }
//! tracing = "0.1"
//! tracing-subscriber = "0.3"
//!
//! [dev-dependencies]
//! headcount = { path = "../headcount/crates/node", features = ["testing"] }
//! serde_json = "1"
//! tokio = { version = "1", features = ["test-util"] }
//! ```

use std::{env, error::Error, time::Duration};

use axum::extract::{Path, State};
use axum::{Json, Router, http::StatusCode, routing::get};
use headcount::ownership::Assignment;
use headcount::view::{HealthView, ReportView};
use headcount::{Doubt, Member, Members, Node, Serving, keys::Ticket};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::{filter::Targets, fmt, prelude::*};

const FIRST_MEMBER: &str = "127.0.0.1:7946";
const SERVICE: &str = "work";
const REPLICAS: usize = 3;

/// The time for one replica. It is far below the detection time, so a request does not wait for a
/// verdict.
const CALL_TIME: Duration = Duration::from_millis(500);

/// Peers learn of a drain within this time.
const DRAIN_TIME: Duration = Duration::from_secs(1);
const STOP_TIME: Duration = Duration::from_secs(3);

/// Agents and other services are members too, but must get no keys.
fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

/// Lets this node work for the other members. The work must be idempotent: a replica that has
/// missed its deadline may still do the work, and then the next replica does it too.
fn offer_work(node: &Node) {
    node.serve(SERVICE, |key| async move { key.to_ascii_uppercase().into() });
}

/// Goes on alone: a worker that hears no peer takes every key. A node that is joining or excluded
/// assigns none.
fn go_on_alone(node: &Node) -> Assignment {
    match node.doubt() {
        None => node.assignment(is_worker),
        Some(Doubt::Alone { .. }) => {
            node.assignment(|member| is_worker(member) && member.name().as_str() == node.name())
        }
        Some(_) => Assignment::default(),
    }
}

/// Tries the replicas of the key in turn, the owner first.
async fn work(
    State(node): State<Node>,
    Path(key): Path<String>,
) -> Result<String, (StatusCode, &'static str)> {
    let assignment = go_on_alone(&node);
    let mut replicas = assignment.replicas(&key, REPLICAS);
    // A member that this node cannot reach keeps its keys, so it comes last.
    replicas.sort_by_key(|member| !member.is_serving());
    for member in replicas {
        match node.try_call_within(member.name(), SERVICE, key.clone(), CALL_TIME).await {
            Ok(result) => {
                return Ok(format!("{} by {}\n", String::from_utf8_lossy(&result), member.name()));
            }
            Err(error) => {
                tracing::info!(key, member = %member.name(), %error, "a replica did not answer")
            }
        }
    }
    Err((StatusCode::SERVICE_UNAVAILABLE, "no replica has answered; try again\n"))
}

/// For load balancers and rolling deploys. `/health` describes the cluster, and always answers 200.
async fn ready(State(node): State<Node>) -> (StatusCode, &'static str) {
    let serving = node.member(node.name()).map(|member| member.serving());
    if node.is_ready_with_data() && serving == Some(Serving::Serving) {
        (StatusCode::OK, "ready\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the node is starting or stopping; see /health\n")
    }
}

async fn members(State(node): State<Node>) -> Json<Members> {
    Json(node.members())
}

async fn health(State(node): State<Node>) -> Json<HealthView> {
    Json(HealthView::of(&node))
}

async fn report(State(node): State<Node>) -> Json<ReportView> {
    Json(ReportView::new(node.name(), &node.reliability()))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let filter: Targets = env::var("RUST_LOG").as_deref().unwrap_or("info").parse()?;
    tracing_subscriber::registry().with(fmt::layer()).with(filter).init();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    let mut builder = match env::var("HEADCOUNT_TICKET") {
        // The name is that of the host, and the port is 7946.
        Ok(ticket) => {
            Node::builder(ticket.parse::<Ticket>()?.cluster).ticket(ticket).bootstrap_expect(1)
        }
        Err(_) => Node::builder("service").name("a").bind(FIRST_MEMBER).seeds([FIRST_MEMBER]),
    };
    let mut http = "127.0.0.1:8080".to_owned();
    match &Vec::from_iter(env::args().skip(1))[..] {
        [] => {}
        [name, gossip, address] => {
            builder = builder.name(name).bind(gossip);
            http = address.clone();
        }
        _ => return Err("give no arguments, or these three: NAME GOSSIP HTTP".into()),
    }
    let listener = TcpListener::bind(http).await?;
    // The node gets no work before its handler exists.
    let node = builder.tag("role", "worker").serving(Serving::Starting).start().await?;
    offer_work(&node);

    let routes = Router::new()
        .route("/work/{key}", get(work))
        .route("/ready", get(ready))
        .route("/members", get(members))
        .route("/health", get(health))
        .route("/report", get(report))
        .with_state(node.clone());
    tracing::info!(address = %listener.local_addr()?, "the service listens");
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let server =
        axum::serve(listener, routes).with_graceful_shutdown(async { drop(stopped.await) });
    let server = tokio::spawn(server.into_future());
    // Until the node has its cluster's data, it gets no keys, and /ready answers 503.
    let joining = async {
        node.ready_with_data().await?;
        node.set_serving(Serving::Serving).await
    };
    tokio::select! {
        Err(error) = joining => return Err(error.into()),
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }

    // Stop taking work, finish the requests, and leave. Without the leave, peers would see a crash.
    node.set_serving(Serving::Draining).await?;
    tokio::time::sleep(DRAIN_TIME).await;
    drop(stop);
    if tokio::time::timeout(STOP_TIME, server).await.is_err() {
        tracing::info!("some requests have not finished in time");
    }
    node.leave(Duration::from_secs(33)).await;
    node.shutdown().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use headcount::testing::Cluster;

    use super::*;

    /// The workers n0 to n4.
    async fn workers() -> Cluster {
        let mut cluster = Cluster::new(0);
        for number in 0..5 {
            cluster.add(&format!("n{number}"), |builder| builder.tag("role", "worker")).await;
        }
        cluster.agreement().await;
        cluster
    }

    #[tokio::test(start_paused = true)]
    async fn members_without_the_tag_get_no_keys() {
        let mut cluster = workers().await;
        cluster.add("agent", |builder| builder).await;
        cluster.agreement().await;
        assert_eq!(go_on_alone(cluster.node("n0")).members().len(), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_without_the_tag_takes_no_key_when_it_is_alone() {
        let mut cluster = workers().await;
        let gateway = cluster.add("gateway", |builder| builder).await;
        cluster.agreement().await;
        cluster.cut(["gateway"], ["n0", "n1", "n2", "n3", "n4"]);
        cluster.until(|| matches!(gateway.doubt(), Some(Doubt::Alone { .. }))).await;
        assert_eq!(go_on_alone(&gateway).members().len(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_is_ready_only_between_its_join_and_its_drain() {
        let mut cluster = workers().await;
        cluster.cut(["n0"], ["n1", "n2", "n3", "n4"]);
        cluster.kill("n0").await;
        let node = cluster.add("n0", |builder| builder.tag("role", "worker")).await;
        let status_after_a_minute = async || {
            tokio::time::sleep(Duration::from_secs(60)).await;
            ready(State(node.clone())).await.0
        };
        assert_eq!(status_after_a_minute().await, StatusCode::SERVICE_UNAVAILABLE);
        cluster.heal();
        assert_eq!(status_after_a_minute().await, StatusCode::OK);
        node.set_serving(Serving::Draining).await.unwrap();
        assert_eq!(status_after_a_minute().await, StatusCode::SERVICE_UNAVAILABLE);
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_panics_goes_to_the_next_replica_and_the_owner_serves_on() {
        let cluster = workers().await;
        cluster.nodes().for_each(offer_work);
        let n0 = cluster.node("n0");
        let assignment = n0.assignment(is_worker);
        let replicas = assignment.replicas("key", REPLICAS);
        let owner = cluster.node(replicas[0].name().as_str());
        let answer = async || work(State(n0.clone()), Path("key".to_owned())).await.unwrap();

        owner.serve(SERVICE, |_| async { panic!("the work fails") });
        assert_eq!(answer().await, format!("KEY by {}\n", replicas[1].name()));
        offer_work(owner);
        assert_eq!(answer().await, format!("KEY by {}\n", owner.name()));
        assert_eq!(health(State(n0.clone())).await.level, "HEALTHY");
    }

    #[tokio::test(start_paused = true)]
    async fn a_cut_link_and_a_frozen_owner_lose_no_request() {
        let mut cluster = workers().await;
        cluster.nodes().for_each(offer_work);
        let n0 = cluster.node("n0").clone();
        let keys = || (0..60).map(|number| format!("key-{number}"));
        let assignment = n0.assignment(is_worker);
        for owner in ["n1", "n2"] {
            assert!(keys().any(|key| assignment.owner(key).unwrap().name() == owner));
        }
        cluster.cut(["n0"], ["n1"]);
        cluster.freeze("n2").await;
        for key in keys() {
            let answer = work(State(n0.clone()), Path(key.clone())).await.unwrap();
            assert!(answer.starts_with(&key.to_uppercase()), "{answer}");
        }
        let listed = serde_json::to_value(members(State(n0)).await.0).unwrap();
        assert_eq!(listed.as_array().map(Vec::len), Some(5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_last_survivor_answers_every_request_and_a_node_that_has_not_joined_answers_none() {
        let mut cluster = workers().await;
        cluster.cut(["n0"], ["n1", "n2", "n3", "n4"]);
        for is_answered in [true, false] {
            offer_work(cluster.node("n0"));
            tokio::time::sleep(Duration::from_secs(10)).await;
            for key in 0..30 {
                let answer = work(State(cluster.node("n0").clone()), Path(key.to_string())).await;
                assert_eq!(answer.is_ok(), is_answered, "{key}");
            }
            cluster.kill("n0").await;
            cluster.add("n0", |builder| builder.tag("role", "worker")).await;
        }
    }
}
