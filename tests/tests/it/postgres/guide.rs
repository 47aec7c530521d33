//! A new group, and the faults that must not cost it an acknowledged row.

use super::clients::{self, Clients};
use super::group::{Group, LEASE, guide, others, until, with_hosts};
use super::steps::write_past_a_replica;

#[test]
fn a_new_group_keeps_every_acknowledged_row() {
    with_hosts("a_new_group_keeps_every_acknowledged_row", |group| {
        group.install(clients::SETTING);
        the_servers_are_fit_for_use(group);
        let clients = Clients::start(group);
        clients.reach_the_primary(group);
        the_primary_moves_to_a_named_host(group);
        clients.reach_the_primary(group);
        a_former_primary_rewinds_and_keeps_its_wal(group);
        one_of_three_hosts_does_not_lead(group);
        older_data_that_starts_first_does_not_lead(group);
    });
}

#[test]
fn a_timeline_that_a_replica_never_entered_is_no_part_of_its_history() {
    with_hosts("a_timeline_that_a_replica_never_entered_is_no_part_of_its_history", |group| {
        group.install("");
        // As if a leader had died after it sent this file, and before the WAL up to the fork.
        for host in others(group.await_replicas()) {
            group.run(host, "echo 1 F/0 | $AS_POSTGRES tee $DATA/pg_wal/00000002.history");
        }
        a_former_primary_rewinds_and_keeps_its_wal(group);
        group.run(group.primary(), "! grep F/0 $DATA/pg_wal/*.history");
    });
}

fn the_servers_are_fit_for_use(group: &Group) {
    let primary = group.primary();
    group.run(primary, &guide("create role shop"));
    for condition in [
        "current_setting('data_checksums') = 'on'",
        "count(*) = 2 from pg_replication_slots where active and safe_wal_size is not null",
        "bool_and(ssl and sync_state = 'quorum') from pg_stat_replication join pg_stat_ssl using (pid)",
    ] {
        until(condition, || group.holds(primary, condition));
    }
    let refused = group.attempt(1, "$BIN/psql -w -h pg1 -U headcount postgres -c ''");
    assert!(refused.expect_err("it needs a password").contains("password"));
}

fn the_primary_moves_to_a_named_host(group: &Group) {
    let old = group.write("before the switchover");
    group.run(old, &guide("resign"));
    assert_eq!(group.write("after the switchover"), 1);
    until("the old primary follows", || group.has(old, "after the switchover"));
    until("it keeps WAL only for the other replica", || {
        group.holds(old, "array_agg(slot_name) = '{headcount_pg3}' from pg_replication_slots")
    });
}

fn a_former_primary_rewinds_and_keeps_its_wal(group: &mut Group) {
    group.sql(group.write("acknowledged"), "checkpoint");
    let old = group.diverge("diverged");
    let new = group.write("after the failover");
    assert!(group.has(new, "acknowledged"));

    group.boot(old);
    until("the old primary follows", || group.has(old, "after the failover"));
    assert!(group.holds(old, "'diverged' not in (table rows)"));
    group.await_log(old, "DIVERGED");
    group.await_log(old, "has rewound");
    // It ends with an error where the WAL ends.
    let dump = "$BIN/pg_waldump -r Heap $(ls $DATA.diverged-*/*[0-9A-F] | tail -n 1) || true";
    assert!(group.run(old, dump).contains("INSERT"));
}

fn one_of_three_hosts_does_not_lead(group: &mut Group) {
    let [primary, ahead, behind] = write_past_a_replica(group, "before two died");
    group.kill(primary);
    group.kill(ahead);
    // With a majority of the voters, only the missing position holds the survivor back.
    group.boot_agent(ahead);
    group.assert_waits(behind, ahead, LEASE);

    group.run(ahead, "systemctl start headcount-postgres");
    assert!(group.has(group.write("after two died"), "before two died"));
    group.boot(primary);
}

fn older_data_that_starts_first_does_not_lead(group: &mut Group) {
    let [primary, ahead, behind] = write_past_a_replica(group, "before all died");
    for host in [primary, ahead, behind] {
        group.kill(host);
    }
    group.boot(behind);
    group.boot_agent(primary);
    group.assert_waits(behind, primary, LEASE);

    group.run(primary, "systemctl start headcount-postgres");
    assert!(group.has(group.write("after all died"), "before all died"));
}
