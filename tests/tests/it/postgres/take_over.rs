//! Servers that ran before Headcount, and run on after it.

use super::group::{Group, LEASE, guide, until, with_hosts};

const PRIMARY: &str = r#"
pg_createcluster $VERSION main -o "listen_addresses=*" -o wal_keep_size=64MB -- --wal-segsize=1
$AS_POSTGRES $BIN/pg_checksums --disable $DATA || true
echo 'host replication postgres samenet trust' >>$ETC/pg_hba.conf
pg_ctlcluster $VERSION main start"#;

const REPLICA: &str = r#"
pg_createcluster $VERSION main -o "listen_addresses=*"
rm -r $DATA
$AS_POSTGRES $BIN/pg_basebackup -h pg2 -D $DATA --write-recovery-conf --checkpoint=fast
pg_ctlcluster $VERSION main start"#;

#[test]
fn running_servers_are_taken_over_and_given_back() {
    with_hosts("running_servers_are_taken_over_and_given_back", |group| {
        group.run(1, PRIMARY);
        group.sql(1, "create table rows (name text primary key)");
        group.run(0, REPLICA);
        group.run(2, REPLICA);
        // A lease that a busy machine lets lapse would restart the primary.
        group.hand_out_kit(&format!("LEASE={}s", 2 * LEASE.as_secs()));
        // With this, pg3 cannot catch up.
        group.run(2, "echo PASSWORD=wrong >>kit/postgres.conf");

        no_server_restarts_for_the_take_over(group);
        a_replica_that_was_never_in_sync_does_not_count(group);
        a_server_that_cannot_rewind_copies(group);
        a_paused_primary_restarts_in_place(group);
        the_servers_run_on_without_headcount(group);
    });
}

fn start_times(group: &Group) -> [String; 3] {
    [0, 1, 2].map(|host| group.sql(host, "select pg_postmaster_start_time()"))
}

fn no_server_restarts_for_the_take_over(group: &Group) {
    let before = start_times(group);
    for host in [0, 2, 1] {
        let said = group.run(host, &guide("headcount-postgres join\n"));
        assert!(said.contains("CANNOT REWIND"), "{said}");
    }
    until("pg1 could lead", || group.stands(0, 0));
    group.await_log(2, "compare PASSWORD");
    assert_eq!(group.write("taken over"), 1);
    assert_eq!(start_times(group), before);
}

fn a_replica_that_was_never_in_sync_does_not_count(group: &mut Group) {
    group.diverge("diverged");
    group.assert_waits(0, 2, 2 * LEASE);
    assert!(!group.stands(2, 2));
    group.run(2, &guide("--accept-loss"));
    assert_eq!(group.primary(), 0);
    group.run(
        2,
        "sed -i /=wrong/d /etc/headcount/postgres.conf; systemctl restart headcount-postgres",
    );
    assert!(group.has(group.write("after the failover"), "taken over"));
}

fn a_server_that_cannot_rewind_copies(group: &mut Group) {
    group.boot(1);
    until("the old primary follows", || group.has(1, "after the failover"));
    group.await_log(1, "the old data is kept");
    group.run(1, "grep -rq diverged $DATA.old-*/pg_wal");
}

fn a_paused_primary_restarts_in_place(group: &Group) {
    let primary = group.await_replicas();
    let timeline = || group.sql(primary, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)");
    let before = timeline();
    group.run(primary, &guide("pg_ctlcluster"));
    assert_eq!(group.write("resumed"), primary);
    assert_eq!(group.await_replicas(), primary);
    assert_eq!(timeline(), before);
}

fn the_servers_run_on_without_headcount(group: &Group) {
    let (before, primary) = (start_times(group), group.primary());
    until("the pause is over", || {
        group.attempt(primary, "grep active $DATA.headcount/lead").is_ok()
    });
    let refused = group.attempt(primary, "headcount-postgres leave");
    assert!(refused.expect_err("it would stop the primary").contains("headcount pause db"));

    group.operator(&guide("leave"));
    for host in 0..3 {
        group.run(host, "systemctl stop headcount; grep ^auto $ETC/start.conf");
        group.run(host, "! grep -r HTTP_USER /etc/systemd/system/headcount.service.d");
    }
    assert_eq!(group.write("given back"), primary);
    until("all replicate", || (0..3).all(|host| group.has(host, "given back")));
    assert_eq!(start_times(group), before);
}
