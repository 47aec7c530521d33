//! Three replicas of an HTTP service run under load. One is killed, one drained and one paused, and
//! the failed requests are counted for each way of balancing.

use std::time::Duration;

use headcount_tower::{LoadMetric, Replica, ServingMembers, address_in_tag};
use tokio::time::sleep;
use tower::balance::p2c::Balance;
use tower::discover::ServiceList;
use tower::load::{CompleteOnResponse, PeakEwmaDiscover};

use super::cluster::Cluster;
use super::load::{Get, Tally, round_robin, send_load};
use super::replica;

/// Requests per second for each balancer.
const RATE: u32 = 40;

/// Each phase's name and length in seconds.
const PHASES: [(&str, u64); 4] = [("calm", 1), ("killed", 3), ("drained", 3), ("paused", 4)];

/// Delay of the fault after the start of its phase.
const FAULT_DELAY: Duration = Duration::from_millis(300);

/// Length of the pause of a replica.
const PAUSE: Duration = Duration::from_secs(2);

/// One phase, with the outcomes of the three balancers.
#[derive(Debug)]
struct Phase {
    name: &'static str,
    /// tower's balancer over the serving members.
    headcount: Tally,
    /// Round-robin over a static list.
    round_robin: Tally,
    /// tower's balancer over a static list, with tower's own load metric.
    static_p2c: Tally,
}

#[tokio::test(flavor = "multi_thread")]
async fn fewer_requests_fail_than_with_a_static_list() {
    replica::run_if_requested().await;
    let phases = run_phases().await;

    let [calm, killed, drained, paused] = &phases[..] else { panic!("{phases:#?}") };
    let names = [calm, killed, drained, paused].map(|phase| phase.name);
    assert_eq!(names, ["calm", "killed", "drained", "paused"]);
    for phase in &phases {
        for tally in [&phase.headcount, &phase.round_robin, &phase.static_p2c] {
            assert!(tally.requests >= 40, "{phases:#?}");
        }
    }
    for Phase { name, headcount, round_robin, .. } in [killed, drained, paused] {
        assert!(headcount.failed() < round_robin.failed(), "{name}: {phases:#?}");
    }
    assert_eq!(drained.headcount.errors, 0, "a draining replica gets no requests: {phases:#?}");
    assert!(killed.round_robin.errors > 0, "the killed replica refuses connections: {phases:#?}");
}

async fn run_phases() -> Vec<Phase> {
    let mut cluster = Cluster::start().await;

    let members = ServingMembers::builder(&cluster.node).endpoint(address_in_tag("http"));
    let get = |replica: &Replica<_>| Get { address: *replica.endpoint() };
    let mut headcount = Balance::new(members.weighed(LoadMetric::default(), get));
    let mut round_robin = round_robin(&cluster.addresses);
    let list: Vec<Get> =
        cluster.addresses.iter().map(|address| Get { address: *address }).collect();
    // The same decay and initial latency as headcount's load metric.
    let (initial_latency, decay) = (Duration::from_secs(1), Duration::from_secs(5));
    let completion = CompleteOnResponse::default();
    let list =
        PeakEwmaDiscover::new::<()>(ServiceList::new(list), initial_latency, decay, completion);
    let mut static_p2c = Balance::new(list);

    let mut phases = Vec::new();
    for (name, seconds) in PHASES {
        let time = Duration::from_secs(seconds);
        let (headcount, round_robin, static_p2c, ()) = tokio::join!(
            send_load(&mut headcount, RATE, time),
            send_load(&mut round_robin, RATE, time),
            send_load(&mut static_p2c, RATE, time),
            apply_fault(name, &mut cluster),
        );
        phases.push(Phase { name, headcount, round_robin, static_p2c });
        match name {
            "killed" => cluster.restart(0),
            "drained" => cluster.restart(1),
            _ => {}
        }
    }
    phases
}

async fn apply_fault(phase: &str, cluster: &mut Cluster) {
    sleep(FAULT_DELAY).await;
    match phase {
        "killed" => cluster.signal(0, "KILL"),
        "drained" => cluster.drain(1),
        "paused" => {
            cluster.signal(2, "STOP");
            sleep(PAUSE).await;
            cluster.signal(2, "CONT");
        }
        _ => {}
    }
}
