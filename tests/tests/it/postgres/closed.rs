//! A standby that starts during a transaction with more than 64 subtransactions accepts no
//! connections until the transaction ends.

use super::group::{Group, others, until, with_hosts};
use super::steps::{await_row, stop_sender};

#[test]
fn standbys_that_accept_no_connections_follow_and_lead() {
    with_hosts("standbys_that_accept_no_connections_follow_and_lead", |group| {
        group.install("");
        a_closed_replica_streams_and_takes_over(group);
        the_group_returns_after_a_power_cut(group);
    });
}

/// Leaves such a transaction open, and makes every server start from a checkpoint within it.
/// Returns the primary.
fn overflow_the_snapshots(group: &Group) -> usize {
    let primary = group.await_replicas();
    let transaction = "do 'begin for i in 1..100 loop
        begin insert into rows values (random()); exception when unique_violation then null; end;
    end loop; perform pg_sleep(600); end'";
    group.run(primary, &format!("$AS_POSTGRES $BIN/psql -c \"{transaction}\" &>/dev/null &"));
    until("the transaction sleeps", || {
        group.holds(primary, "'PgSleep' in (select wait_event from pg_stat_activity)")
    });
    group.sql(primary, "checkpoint");
    let row = group.sql(primary, "select pg_current_wal_lsn()");
    for host in others(primary) {
        await_row(group, host, &row);
        group.sql(host, "checkpoint");
    }
    primary
}

fn a_closed_replica_streams_and_takes_over(group: &mut Group) {
    let primary = overflow_the_snapshots(group);
    let [closed, other] = others(primary);
    let follows = || group.log(closed).matches("streams from").count();
    let before = follows();
    group.run(closed, "pg_ctlcluster $VERSION main stop");
    until("the replica follows again", || follows() > before);
    group.await_replicas();
    assert!(group.query(closed, "").expect_err("it is closed").contains("not yet accepting"));

    stop_sender(group, primary, other);
    group.write("confirmed while closed");
    assert_eq!(group.diverge("diverged"), primary);
    assert_eq!(group.write("after the failover"), closed);
    assert!(group.has(closed, "confirmed while closed"));

    // The former primary starts from the same checkpoint, so it is closed as well.
    group.boot(primary);
    await_row(group, primary, "after the rewind");
    group.await_log(primary, "has rewound");
    assert!(group.holds(primary, "'diverged' not in (table rows)"));
}

fn the_group_returns_after_a_power_cut(group: &mut Group) {
    overflow_the_snapshots(group);
    // The last record is in another file than the checkpoint.
    group.sql(group.primary(), "select pg_switch_wal()");
    group.write("before the power cut");
    (0..3).for_each(|host| group.kill(host));
    (0..3).for_each(|host| group.boot(host));
    assert!(group.has(group.write("after the power cut"), "before the power cut"));
    group.await_replicas();
    assert!((0..3).all(|host| !group.log(host).contains("promoted by hand")));
}
