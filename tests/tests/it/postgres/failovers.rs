//! Settings and loads that must not delay a failover or cost it a row.

use super::group::{Group, NAMES, others, until, with_hosts};
use super::steps::{
    START, STOP, admit_the_hooks, append, await_row, configure, refuse_the_hooks,
    runs_all_variants, stop_sender,
};

#[test]
fn a_failover_replays_all_wal_whatever_the_settings() {
    with_hosts("a_failover_replays_all_wal_whatever_the_settings", |group| {
        group.install("");
        a_recovery_target_from_a_restore_loses_no_row(group);
        if runs_all_variants() {
            a_replica_that_runs_with_a_recovery_target_loses_no_row(group);
        }
        a_delayed_replica_does_not_delay_the_failover(group);
    });
}

#[cfg(feature = "release-tests")]
#[test]
fn a_failover_needs_no_ordinary_session() {
    with_hosts("a_failover_needs_no_ordinary_session", |group| {
        group.install("");
        the_defaults_of_applications_do_not_reach_the_hooks(group);
        replicas_attach_to_a_primary_without_free_connections(group);
        if runs_all_variants() {
            servers_that_refuse_the_hooks_fail_over(group);
        }
    });
}

const TARGET: &str = "recovery_target_time = '2024-05-01 12:00:00+00'";

/// Kills the primary's server, which is quicker than the loss of its host. Returns the next
/// primary.
fn crash(group: &Group, primary: usize, row: &str) -> usize {
    group.run(primary, "kill -KILL $(head -n 1 $DATA/postmaster.pid)");
    group.write(row)
}

/// Writes a row that only this replica gets, and shows that it survives the primary.
fn only_this_replica_has_the_row(group: &mut Group, replica: usize, row: &str) {
    let primary = group.await_replicas();
    stop_sender(group, primary, 3 - primary - replica);
    assert_eq!(group.write(row), primary);
    group.kill(primary);
    assert!(group.has(group.write("after the failover"), row));
    group.boot(primary);
}

fn a_recovery_target_from_a_restore_loses_no_row(group: &mut Group) {
    let old = group.await_replicas();
    append(group, old, "$DATA/postgresql.auto.conf", TARGET);
    group.run(old, &format!("headcount resign db --to {}", NAMES[others(old)[0]]));
    only_this_replica_has_the_row(group, old, "after the restore");
    group.run(old, "! grep ^recovery_target $DATA/postgresql.auto.conf");
}

fn a_replica_that_runs_with_a_recovery_target_loses_no_row(group: &mut Group) {
    let [replica, _] = others(group.await_replicas());
    group.run(replica, STOP);
    // The replay pauses at this point.
    append(group, replica, "$ETC/conf.d/target.conf", "recovery_target_name = 'point'");
    group.run(replica, &format!("pg_ctlcluster $VERSION main start; {START}"));
    let primary = group.await_replicas();
    group.sql(primary, "select pg_create_restore_point('point')");
    only_this_replica_has_the_row(group, replica, "after the target");
    group.run(replica, "rm $ETC/conf.d/target.conf");
}

fn a_delayed_replica_does_not_delay_the_failover(group: &mut Group) {
    let primary = group.await_replicas();
    let [delayed, _] = others(primary);
    group.run(delayed, &format!("{STOP}; pg_ctlcluster $VERSION main start; {START}"));
    group.await_replicas();
    append(group, delayed, "$ETC/postgresql.conf", "recovery_min_apply_delay = 1h");
    group.write("delayed");
    until("the replay waits", || {
        group.holds(delayed, "'RecoveryApplyDelay' in (select wait_event from pg_stat_activity)")
    });
    group.kill(primary);
    await_row(group, delayed, "after the delay");
}

fn the_defaults_of_applications_do_not_reach_the_hooks(group: &mut Group) {
    let primary = group.await_replicas();
    group.sql(primary, "alter role headcount set default_transaction_read_only = on");
    configure(group, "default_transaction_isolation = serializable");
    crash(group, primary, "serializable");
    group.await_replicas();
    configure(group, "default_transaction_isolation = 'read committed'");
}

fn replicas_attach_to_a_primary_without_free_connections(group: &mut Group) {
    let primary = group.await_replicas();
    for host in others(primary) {
        // Three of the 100 connections are reserved for superusers.
        let pool = "$AS_POSTGRES $BIN/pgbench --no-vacuum --client=97 --file=- <<<'\\sleep 600 s'";
        group.run(host, &format!("{pool} &>/dev/null & echo $! >pool"));
        until("the pool is full", || {
            group.holds(
                host,
                "count(*) = 97 from pg_stat_activity where application_name = 'pgbench'",
            )
        });
    }
    // The old primary would have no pool.
    group.kill(primary);
    group.write("without free connections");
    for host in others(primary) {
        group.run(host, "kill $(cat pool)");
    }
    group.boot(primary);
}

fn servers_that_refuse_the_hooks_fail_over(group: &mut Group) {
    let primary = group.await_replicas();
    group.sql(primary, "create role tester superuser login");
    for host in others(primary) {
        await_row(group, host, "before the refusal");
        refuse_the_hooks(group, host);
    }
    group.kill(primary);
    let insert =
        "timeout 20 $BIN/psql -U tester postgres -c \"insert into rows values (random())\"";
    until("a primary accepts a row", || {
        others(primary).iter().any(|host| group.attempt(*host, insert).is_ok())
    });
    others(primary).into_iter().for_each(|host| admit_the_hooks(group, host));
    assert!(group.has(group.primary(), "before the refusal"));
}
