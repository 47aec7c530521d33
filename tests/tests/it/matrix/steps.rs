//! What happens on every network, in order. Each step strikes another host, and host 1 is the seed.

use headcount_tests::networks::{BALANCED_SEED, Member};
use serde_json::json;

use crate::matrix::cluster::{Cluster, DETECTION_TIME};
use crate::matrix::paths;

type Step = fn(&mut Cluster);

pub(super) const STEPS: [(&str, Step); 11] = [
    ("the network is what its name says", check_path),
    ("all join one cluster", join),
    ("a tag spreads", tag),
    ("a 3 kB value spreads, or doctor says why not", large_value),
    ("a member leaves and returns", leave),
    ("a killed member is failed", kill),
    ("the killed member restarts", restart),
    ("a host without power is failed", power_off),
    ("the host boots again", power_on),
    ("a partition is detected and heals", partition),
    ("the cluster stays whole", rest),
];

const ALL: [usize; 5] = [1, 2, 3, 4, 5];

/// The host that writes the large value.
const WRITER: usize = 3;
const LEAVER: usize = 2;
const KILLED: usize = 3;
const POWERED_OFF: usize = 4;

fn check_path(cluster: &mut Cluster) {
    assert_eq!(paths::describe(&cluster.site), cluster.row.path);
}

fn join(cluster: &mut Cluster) {
    if cluster.row.network.name == BALANCED_SEED.name {
        // The worst luck with a load balancer: two groups find only each other at first.
        for group in [&ALL[..2], &ALL[2..]] {
            cluster.site.balance(group);
            group.iter().for_each(|&number| cluster.start(number));
            cluster.await_status(group, "alive", group);
        }
        std::thread::sleep(DETECTION_TIME);
        cluster.site.balance(&ALL);
    } else {
        ALL.into_iter().for_each(|number| cluster.start(number));
    }
    cluster.await_one_cluster();
}

fn tag(cluster: &mut Cluster) {
    cluster.command(2, &["tag", "set", "role=api"]);
    cluster.await_at(&ALL, json!("api"), |it| it.get("/v1/members/n2")["tags"]["role"].take());
}

fn large_value(cluster: &mut Cluster) {
    let (row, value) = (cluster.row, "0123456789".repeat(300));
    cluster.command(WRITER, &["state", "set", "large", &value]);
    let has_value = |member: &Member| member.get("/v1/state").to_string().contains(&value);
    if row.carries_large_values {
        cluster.await_at(&ALL, true, has_value);
        cluster.await_diagnosis(&ALL);
    } else {
        let readers: Vec<usize> = ALL.into_iter().filter(|&number| number != WRITER).collect();
        cluster.await_diagnosis(&readers);
        cluster.await_at(&readers, false, has_value);
    }
}

fn leave(cluster: &mut Cluster) {
    assert!(cluster.stop(LEAVER, "TERM"), "the agent ends with an error");
    cluster.await_status(&cluster.running(), "left", &[LEAVER]);
    cluster.start(LEAVER);
    cluster.await_one_cluster();
}

fn kill(cluster: &mut Cluster) {
    cluster.allow_failures(&ALL, &[KILLED]);
    cluster.stop(KILLED, "KILL");
    cluster.await_failures(&cluster.running(), &[KILLED]);
}

fn restart(cluster: &mut Cluster) {
    cluster.start(KILLED);
    cluster.await_one_cluster();
}

fn power_off(cluster: &mut Cluster) {
    cluster.allow_failures(&ALL, &[POWERED_OFF]);
    cluster.site.unplug(POWERED_OFF);
    cluster.stop(POWERED_OFF, "KILL");
    cluster.await_failures(&cluster.running(), &[POWERED_OFF]);
}

fn power_on(cluster: &mut Cluster) {
    cluster.site.power_on(POWERED_OFF);
    cluster.start(POWERED_OFF);
    cluster.await_one_cluster();
}

fn partition(cluster: &mut Cluster) {
    let (left, right) = ALL.split_at(3);
    cluster.allow_failures(left, right);
    cluster.allow_failures(right, left);
    cluster.site.partition(right);
    cluster.await_failures(left, right);
    cluster.await_failures(right, left);
    cluster.site.heal();
    cluster.await_one_cluster();
}

fn rest(cluster: &mut Cluster) {
    // Long enough for every pending suspicion to be confirmed or refuted.
    std::thread::sleep(DETECTION_TIME * 2);
    cluster.await_status(&ALL, "alive", &ALL);
    // A value that could not spread ended with its writer, so those problems may or may not have
    // cleared.
    if cluster.row.carries_large_values {
        cluster.await_diagnosis(&ALL);
    }
}
