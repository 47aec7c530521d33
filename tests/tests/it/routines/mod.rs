//! The operations of docs/routines.md, with the page's own commands, on real agents.
//!
//! An operation can succeed and still make the next ordinary step fail. So each one is followed by a
//! new host and a restart.

#![expect(
    clippy::print_stdout,
    reason = "a failure shows the operations so far, and the hosts' logs"
)]

mod operator;
mod page;
mod site;

use std::collections::BTreeMap;

use headcount_tests::{Namespace, eventually, in_namespace, program};
use operator::{Operator, Roles, Setup};
use site::{DNS_NAME, Site, address, host_name};

#[test]
fn the_routines_work_with_a_dns_seed_and_leader_election() {
    program(); // A build may need the network.
    in_namespace("the_routines_work_with_a_dns_seed_and_leader_election", |net| {
        let mut operator = start_cluster(net, Setup::Dns);
        operate(&mut operator, "rotate-the-key-with-only-a-ticket", &Roles::default());
        common_operations(&mut operator);
    });
}

#[test]
fn the_routines_work_with_fixed_seeds_and_key_files() {
    program(); // A build may need the network.
    in_namespace("the_routines_work_with_fixed_seeds_and_key_files", |net| {
        let mut operator = start_cluster(net, Setup::Fixed);
        operate(&mut operator, "rotate-the-key-with-key-files", &Roles::default());
        for index in 0..operator.seeds.len() {
            let new = operator.site.new_host();
            let old = std::mem::replace(&mut operator.seeds[index], new);
            let roles = Roles { new: Some(new), old: vec![old], kept: None };
            operate(&mut operator, "replace-a-seed", &roles);
        }
        common_operations(&mut operator);
    });
}

#[test]
fn every_routine_ends_with_a_check() {
    let mut sections = page::sections();
    // The tests in `tests/guest` run the commands of this section, which need the Debian package.
    sections.retain(|(anchor, _)| anchor != "upgrading");
    assert_eq!(sections.len(), 11, "the tests above must follow every section");
    for (section, _) in sections {
        let last = page::steps(&section).pop().expect(&section);
        assert!(last.label.as_deref() == Some("Check") && !last.blocks.is_empty(), "{section}");
    }
}

/// Three voters and two further members, which are the seeds if those are fixed.
fn start_cluster(net: &Namespace, setup: Setup) -> Operator {
    let mut site = Site::new(net);
    let hosts: [usize; 5] = std::array::from_fn(|_| site.new_host());
    let voters = BTreeMap::from_iter(hosts[..3].iter().map(|host| (format!("v{host}"), *host)));
    let seeds = hosts[3..].to_vec();
    let (seed_flags, setting) = match setup {
        Setup::Dns => (format!("--seed {DNS_NAME}:7946"), "bootstrap_expect = 1"),
        Setup::Fixed => (
            format!("--seed {} --seed {}", address(seeds[0]), address(seeds[1])),
            "key_file = '/etc/headcount/keys'",
        ),
    };
    site.run(0, &format!("headcount ticket --new --cluster production {seed_flags} >ticket"));
    let packaged = include_str!("../../../../deploy/systemd/agent.toml");
    let names = Vec::from_iter(voters.keys());
    site.write("agent.toml", &format!("{packaged}{setting}\nvoter = {names:?}\n"));

    let mut operator = Operator { site, setup, voters, seeds, old_voters: Vec::new() };
    // The check cannot pass before the other hosts run.
    let mut steps = page::steps("add-a-host");
    steps.pop();
    for host in hosts.into_iter().rev() {
        for step in &steps {
            operator.take(step, &Roles { new: Some(host), ..Roles::default() });
        }
    }
    await_health(&operator);
    operator
}

fn common_operations(operator: &mut Operator) {
    let dead = add_host(operator);
    operator.site.power_off(dead);
    await_failure(operator, &host_name(dead));
    operate(operator, "remove-a-host", &Roles { old: vec![dead], ..Roles::default() });

    let roles = replace_voter(operator, "v0");
    operate(operator, "replace-a-live-voter", &roles);

    let roles = replace_voter(operator, "v1");
    operator.site.power_off(roles.old[0]);
    await_failure(operator, "v1");
    operate(operator, "replace-a-dead-voter", &roles);

    // The leader, if there is one.
    let kept = operator.site.primaries().pop().or(Some(operator.voters["v2"]));
    operate(operator, "take-a-host-into-maintenance", &Roles { kept, ..Roles::default() });

    let kept = operator.voters["v2"];
    let old = operator.site.members().into_iter().filter(|host| *host != kept).collect();
    operator.seeds = vec![kept];
    operate(operator, "scale-to-one", &Roles { new: None, old, kept: Some(kept) });
    assert_eq!(operator.site.members(), [kept]);
}

fn replace_voter(operator: &mut Operator, name: &str) -> Roles {
    let new = operator.site.new_host();
    let old = operator.voters.insert(name.to_owned(), new).expect("a voter");
    Roles { new: Some(new), old: vec![old], kept: None }
}

fn add_host(operator: &mut Operator) -> usize {
    let new = operator.site.new_host();
    operator.follow("add-a-host", &Roles { new: Some(new), ..Roles::default() });
    new
}

/// Follows a section, adds a new host, restarts the oldest one, and removes the new host again.
fn operate(operator: &mut Operator, section: &str, roles: &Roles) {
    operator.follow(section, roles);
    for &old in &roles.old {
        assert!(!operator.site.members().contains(&old), "h{old} is left after {section}");
        operator.site.power_off(old);
    }
    await_health(operator);

    let new = add_host(operator);
    let members = operator.site.members();
    let wait = format!("headcount wait --caught-up --members {} --timeout 1m", members.len());
    operator.site.run(members[0], &format!("systemctl restart headcount; {wait}"));
    await_health(operator);
    // The other agents may still have started with an outdated ticket.
    for host in [new, members[0]] {
        let said = operator.site.run(host, "headcount doctor");
        assert!(!said.contains("note:"), "on h{host}, after {section}: {said}");
    }

    operator.follow("remove-a-host", &Roles { old: vec![new], ..Roles::default() });
    operator.site.power_off(new);
}

/// Every host sees all members and a quorum, has no problem, and an election has one primary.
fn await_health(operator: &Operator) {
    let site = &operator.site;
    let members = site.members();
    let wait = format!("headcount wait --members {} --timeout 1s", members.len());
    let script = format!("{wait}; headcount quorum; headcount doctor");
    for host in members {
        eventually(&format!("h{host} is healthy"), || site.output(host, &script).status.success());
    }
    let primaries = usize::from(operator.setup == Setup::Dns);
    eventually("one service is the primary", || site.primaries().len() == primaries);
}

fn await_failure(operator: &Operator, name: &str) {
    let script = format!("headcount members | grep -E ' {name} +down '");
    for host in operator.site.members() {
        eventually(&format!("h{host} sees {name} down"), || {
            operator.site.output(host, &script).status.success()
        });
    }
}
