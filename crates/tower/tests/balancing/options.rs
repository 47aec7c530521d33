//! The options and accessors of the crate do what their documentation says.

use std::net::SocketAddr;
use std::time::Duration;

use headcount::member::MemberId;
use headcount_tower::{
    InFlight, LoadMetric, Rendezvous, Replica, ServingMembers, Weighed, at_port,
};
use tokio::time::sleep;
use tower::Service;
use tower::discover::Change;
use tower::load::{Load, TrackCompletion};

use crate::harness::{node, start};
use crate::load::{ScriptedService, next, scripted_service, weighed};

/// The service of a node that is its own only member.
async fn own_service(client: &headcount::Node, metric: LoadMetric) -> Weighed<ScriptedService> {
    let members = ServingMembers::builder(client).endpoint(at_port(80));
    weighed(&mut members.weighed(metric, scripted_service)).await
}

fn assert_cost(service: &impl Load<Metric = headcount_tower::Cost>, seconds: f64) {
    let cost = service.load().as_f64();
    assert!((cost / seconds - 1.0).abs() < 0.01, "{cost} instead of {seconds}");
}

#[tokio::test(start_paused = true)]
async fn a_failure_costs_the_penalty_and_decays_in_the_given_time() {
    let client = start(node("client"), &[]).await;
    let metric =
        LoadMetric::default().penalty(Duration::from_secs(3)).decay(Duration::from_secs(20));
    let mut service = own_service(&client, metric).await;
    service.call(1).await.expect_err("as asked");
    assert_cost(&service, 3.0);

    sleep(Duration::from_secs(20)).await;
    assert_cost(&service, 3.0 / std::f64::consts::E);
}

/// Hands the pending request to the caller, as a streamed body would keep it.
#[derive(Clone)]
struct CompleteOnDrop;

impl TrackCompletion<InFlight, ()> for CompleteOnDrop {
    type Output = InFlight;

    fn track_completion(&self, request: InFlight, (): ()) -> InFlight {
        request
    }
}

#[tokio::test(start_paused = true)]
async fn a_streamed_response_is_pending_until_its_own_rule_completes_it() {
    let client = start(node("client"), &[]).await;
    let mut service =
        own_service(&client, LoadMetric::default()).await.completed_by(CompleteOnDrop);
    let body = service.call(1_000).await.expect("it answers");
    sleep(Duration::from_secs(3)).await;
    // A pending request counts with its age, and doubles the cost.
    assert_cost(&service, 8.0);

    drop(body);
    assert_cost(&service, 4.0);
}

#[tokio::test(start_paused = true)]
async fn serving_members_are_a_discover_of_replicas_until_the_node_stops() {
    let client = start(node("client"), &[]).await;
    let _server = start(node("server").tag("role", "api"), &[&client]).await;
    let mut members = ServingMembers::builder(&client).tag("role", "api").endpoint(at_port(8080));
    let Change::Insert(name, replica) = next(&mut members).await else { panic!("removed") };
    assert_eq!((name.as_str(), replica.member().name()), ("server", &name));
    assert_eq!(*replica.endpoint(), SocketAddr::from(([127, 0, 0, 1], 8080)));

    let mut keys = Rendezvous::default();
    assert!(keys.is_empty());
    keys.follow(Change::Insert(name.clone(), replica));
    assert_eq!(keys.pick("key").map(|owner| owner.member().id()), Some(MemberId::of("server")));
    keys.follow(Change::Remove(name));
    assert_eq!(keys.len(), 0);

    client.shutdown().await;
    while members.next().await.is_some() {}
    assert!(format!("{members:?}").contains("stopped: true"), "{members:?}");
}

#[tokio::test(start_paused = true)]
async fn wrappers_give_access_to_the_service_inside() {
    let client = start(node("client"), &[]).await;
    let members = || ServingMembers::builder(&client).endpoint(at_port(8080));
    let port_of = |replica: &Replica<SocketAddr>| replica.endpoint().port();

    let mut supervised = members().services(|replica| replica.supervise(port_of(replica)));
    let Change::Insert(_, service) = next(&mut supervised).await else { panic!("removed") };
    assert_eq!(*service.get_ref(), 8080);

    let mut weighed = members().weighed(LoadMetric::default(), port_of);
    let Change::Insert(_, service) = next(&mut weighed).await else { panic!("removed") };
    assert_eq!(*service.get_ref(), 8080);
}
