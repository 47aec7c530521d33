//! The examples that users copy survive a service's ordinary life.
//!
//! They run as real processes, because their seeds and their signal handlers are in `main`, and
//! `Cluster::add` would add live seeds. By default, the test only replaces the hosts and deploys,
//! and stops all workers, whose jobs are in their state files. With `HEADCOUNT_THOROUGH=1`, it takes all steps, which needs a few minutes.

mod instance;
mod rooms;
mod site;

use std::time::Duration;

use headcount_tests::{example, in_namespace, program};
use instance::Example;
use site::{JOBS, Site};

const OLD_HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const NEW_HOSTS: [&str; 3] = ["h4", "h5", "h6"];

#[test]
fn the_service_survives_its_life_cycle() {
    life_cycle("the_service_survives_its_life_cycle", Example::Service);
}

#[test]
fn the_workers_survive_their_life_cycle() {
    life_cycle("the_workers_survive_their_life_cycle", Example::Workers);
}

#[test]
fn the_rooms_survive_their_life_cycle() {
    life_cycle("the_rooms_survive_their_life_cycle", Example::Rooms);
}

#[test]
fn the_rooms_keep_their_counts_in_a_scale_to_one_an_outage_and_a_stall() {
    program();
    let executable = example("headcount", Example::Rooms.name());
    in_namespace("the_rooms_keep_their_counts_in_a_scale_to_one_an_outage_and_a_stall", |net| {
        let mut site = Site::new(net, Example::Rooms, executable);
        site.add(&["h1"]);
        site.add(&["h2", "h3", "h4", "h5"]);
        site.check("the first start");
        site.outage(Duration::from_secs(3));
        site.check("an outage");
        site.remove_under_load(&["h3", "h4", "h5"]);
        site.check("a scale to two");
        site.pause("h2", Duration::from_secs(7));
        site.check("a stall of one of two");
        site.remove_under_load(&["h2"]);
        site.check("a scale to one");
    });
}

fn life_cycle(test: &str, kind: Example) {
    // A build may need the network.
    program();
    let executable = example("headcount", kind.name());
    in_namespace(test, |net| {
        let mut site = Site::new(net, kind, executable);
        // The first instance finds only itself.
        for host in OLD_HOSTS {
            site.add(&[host]);
        }
        if kind == Example::Workers {
            (0..JOBS).for_each(|number| site.instance("h1").add_job(&format!("job-{number}")));
        }
        site.check("the first start");
        if headcount_tiers::thorough() {
            site.deploy();
            site.check("a rolling deploy");
            kill(&mut site);
        }

        for (old, new) in OLD_HOSTS.into_iter().zip(NEW_HOSTS) {
            site.add(&[new]);
            site.remove(&[old]);
        }
        site.deploy();
        site.check("a deploy on replaced hosts");

        if kind == Example::Rooms {
            site.stall("h5");
            site.check("a stall");
        }
        if headcount_tiers::thorough() {
            scale_to_one_and_back(&mut site);
            fail_own_task(&mut site);
            dead_host(&mut site);
        }
        if headcount_tiers::thorough() || kind == Example::Workers {
            full_stop(&mut site);
        }
    });
}

fn kill(site: &mut Site) {
    site.kill("h2");
    site.check_work("a kill");
    site.start(&["h2"]);
    site.check("a restart after a kill");
}

fn scale_to_one_and_back(site: &mut Site) {
    site.remove(&["h4"]);
    site.remove(&["h5"]);
    site.check("a scale to one");
    site.add(&["h4", "h5"]);
    site.check("a scale back to three");
}

fn fail_own_task(site: &mut Site) {
    site.instance("h5").fail_own_task();
    site.check("a failure of the user's task");
}

fn dead_host(site: &mut Site) {
    site.unplug("h6");
    site.kill("h6");
    site.check_work("the death of a host");
    site.forget("h6");
    site.check("forget");
    site.add(&["h1"]);
    site.check("the replacement of a dead host");
}

fn full_stop(site: &mut Site) {
    let hosts = site.running();
    site.stop(&hosts);
    site.start(&hosts);
    site.check("a full stop");
}
