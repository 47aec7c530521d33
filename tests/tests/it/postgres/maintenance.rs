//! Planned work, and replicas that are away for a while.

use super::group::{Group, NAMES, guide, others, until, with_hosts};
use super::steps::{await_row, configure, stop_sender};

#[test]
fn an_asynchronous_switchover_loses_no_row() {
    with_hosts("an_asynchronous_switchover_loses_no_row", |group| {
        group.install("SYNC=0");
        let senders = others(0).map(|host| stop_sender(group, 0, host)).join(" ");
        group.write("not sent");
        group.attempt(0, &guide("resign")).expect_err("pg2 lacks a row");
        assert!(group.has(group.write("refused"), "not sent"));

        // If the command has not seen the lag yet, the primary stops with its senders, and is
        // elected again.
        group.run(0, &format!("kill -CONT {senders} || true"));
        assert_eq!(group.await_replicas(), 0);
        group.run(0, &guide("resign"));
        assert_eq!(group.write("switched"), 1);
        assert!(group.has(1, "refused"));
    });
}

#[cfg(feature = "release-tests")]
#[test]
fn replicas_keep_slots_and_follow_lower_limits() {
    with_hosts("replicas_keep_slots_and_follow_lower_limits", |group| {
        group.install("");
        limits_are_lowered_as_the_guide_says(group);
        logical_slots_can_follow_the_primary(group);
        a_replica_that_is_behind_needs_no_copy_after_a_failover(group);
    });
}

fn limits_are_lowered_as_the_guide_says(group: &Group) {
    configure(group, "max_connections = 50\nwal_level = logical");
    group.run(0, &guide("pg_ctlcluster"));
    assert_eq!(group.sql(0, "show max_connections"), "50");
    for host in others(0) {
        await_row(group, host, "lowered");
        group.run(host, "pg_ctlcluster $VERSION main stop");
        until("the replica has the lower limit", || {
            group.holds(host, "current_setting('max_connections') = '50'")
        });
    }
}

fn logical_slots_can_follow_the_primary(group: &Group) {
    let primary = group.await_replicas();
    let [next, _] = others(primary);
    assert!(group.sql(next, "show primary_conninfo").contains("dbname=postgres"));
    // Earlier versions cannot synchronize slots.
    if group.version < 17 {
        return;
    }
    configure(group, "sync_replication_slots = on\nhot_standby_feedback = on");
    group.sql(
        primary,
        "select pg_create_logical_replication_slot('feed', 'pgoutput', failover => true)",
    );
    let await_slot = |primary: usize, host: usize| {
        until("the replica has the slot", || {
            group.sql(primary, "select pg_log_standby_snapshot()");
            group.sql(primary, "select pg_replication_slot_advance('feed', pg_current_wal_lsn())");
            group.holds(
                host,
                "synced and not temporary from pg_replication_slots where slot_name = 'feed'",
            )
        });
    };
    await_slot(primary, next);
    group.run(primary, &format!("headcount resign db --to {}", NAMES[next]));
    assert_eq!(group.write("switched"), next);
    await_slot(next, primary);
    group.sql(next, "select pg_drop_replication_slot('feed')");
    configure(group, "sync_replication_slots = off");
}

fn a_replica_that_is_behind_needs_no_copy_after_a_failover(group: &mut Group) {
    configure(group, "wal_keep_size = 0");
    let primary = group.await_replicas();
    let [next, away] = others(primary);
    group.kill(away);
    for round in 0..4 {
        group.sql(primary, "select pg_switch_wal(); checkpoint");
        await_row(group, next, &format!("filler {round}"));
        group.sql(next, "checkpoint");
    }
    let end = group.sql(primary, "select pg_current_wal_lsn()");
    group.kill(primary);
    group.boot(away);
    await_row(group, away, "after the failover");
    assert!(!group.log(away).contains("nor the archive has the WAL"));

    group.boot(primary);
    until("the replicas release WAL that nobody needs", || {
        let advanced = format!(
            "bool_and(restart_lsn >= '{end}') from pg_replication_slots where slot_type = 'physical'"
        );
        group.write("advanced");
        others(next).iter().all(|host| group.holds(*host, &advanced))
    });
}
