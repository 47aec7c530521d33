//! A host whose WAL position overstates its data does not become the leader.

use super::group::{Group, LEASE, others, until, with_hosts};
use super::steps::{START, STOP, await_row, runs_all_variants, stop_sender, write_past_a_replica};

#[test]
fn a_false_position_wins_no_election() {
    with_hosts("a_false_position_wins_no_election", |group| {
        group.install("");
        a_promotion_by_hand_while_nobody_leads_does_not_count(group);
        if runs_all_variants() {
            a_start_without_the_signal_file_does_not_count(group);
        }
        a_replica_with_damaged_wal_is_not_promoted(group);
    });
}

/// Stops all servers except a replica that lacks `row`, and calls `tamper` on that replica. The row
/// must survive.
fn tamper_with_the_last_host(group: &mut Group, row: &str, tamper: impl FnOnce(&Group, usize)) {
    let [primary, ahead, behind] = write_past_a_replica(group, row);
    group.run(ahead, STOP);
    group.kill(primary);
    group.assert_waits(behind, ahead, LEASE / 5);
    let notices =
        |group: &Group| group.log(behind).matches("was promoted by hand, and cannot").count();
    let before = notices(group);
    tamper(group, behind);
    group.run(ahead, START);
    until("the replica is distrusted, or leads", || {
        notices(group) > before || group.view(ahead)["leader"].is_string()
    });
    group.boot(primary);
    assert!(group.has(group.write("after the tampering"), row));
    await_row(group, behind, &format!("{row}, repaired"));
    assert!(group.has(behind, row));
}

fn a_promotion_by_hand_while_nobody_leads_does_not_count(group: &mut Group) {
    tamper_with_the_last_host(group, "before the promotion", |group, host| {
        group.run(host, "systemctl stop headcount-postgres");
        group.sql(host, "select pg_promote()");
        let undo = "pg_ctlcluster $VERSION main stop; $AS_POSTGRES touch $DATA/standby.signal";
        group.run(host, &format!("{undo}; {START}"));
    });
}

/// Such a server writes to the timeline of the real primary.
fn a_start_without_the_signal_file_does_not_count(group: &mut Group) {
    tamper_with_the_last_host(group, "before the start", |group, host| {
        group.run(
            host,
            &format!("{STOP}; rm $DATA/standby.signal; pg_ctlcluster $VERSION main start"),
        );
        group.sql(host, "select pg_switch_wal(); checkpoint");
        group.run(host, START);
    });
}

fn a_replica_with_damaged_wal_is_not_promoted(group: &mut Group) {
    let primary = group.await_replicas();
    let [damaged, behind] = others(primary);
    group.sql(primary, "select pg_switch_wal()");
    await_row(group, damaged, "before the damage");
    group.sql(damaged, "select pg_wal_replay_pause()");
    until("the replay pauses", || {
        group.holds(damaged, "pg_get_wal_replay_pause_state() = 'paused'")
    });
    stop_sender(group, primary, behind);
    // The paused replay has read one more record, and the pages up to it.
    group.write("read");
    group.sql(primary, "insert into rows select generate_series(1, 5000)");
    let file = group.sql(primary, "select pg_walfile_name(pg_current_wal_lsn())");
    let page = group.sql(
        primary,
        "select file_offset / 8192 - 4 from pg_walfile_name_offset(pg_current_wal_lsn())",
    );
    group.write("after the damage");
    let zero =
        format!("dd if=/dev/zero of=$DATA/pg_wal/{file} bs=8192 seek={page} count=1 conv=notrunc");
    group.run(damaged, &zero);
    group.kill(primary);
    until("the promotion fails, or succeeds", || {
        group.log(damaged).contains("its replay ends at") || group.find_primary().is_some()
    });
    group.boot(primary);
    assert!(group.has(group.write("after the failover"), "after the damage"));
    until("the replica is repaired", || group.has(damaged, "after the damage"));
}
