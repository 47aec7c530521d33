//! Rarer faults, and how the group repairs itself.

use super::group::{Group, LEASE, guide, others, until, with_hosts};
use super::steps::{START, STOP, await_row, configure};

const MAY_ARCHIVE: &str = "/usr/local/bin/headcount-postgres may-archive";

/// Until the host is killed, this program of PostgreSQL never returns to its caller. So the kill
/// cannot come too late.
fn hold(group: &Group, host: usize, program: &str) {
    let script = format!(
        r#"cp $BIN/{program} /run/real
        printf '#!/bin/sh\n/run/real "$@"\nsleep infinity\n' >/run/held
        chmod 755 /run/held
        mount --bind /run/held $BIN/{program}"#
    );
    group.run(host, &script);
}

fn kill_when_exists(group: &mut Group, host: usize, file: &str) {
    group.run(host, &format!("timeout 90 sh -c 'until [ -e {file} ]; do sleep 0.01; done'"));
    group.kill(host);
}

/// Makes the primary write more WAL than it keeps.
fn outrun_the_slots(group: &Group) {
    configure(group, "max_slot_wal_keep_size = 4MB\nwal_keep_size = 0");
    for _ in 0..12 {
        group.sql(group.write("filler"), "select pg_switch_wal(); checkpoint");
    }
    assert!(
        group.holds(group.primary(), "'lost' in (select wal_status from pg_replication_slots)")
    );
}

#[test]
fn an_interrupted_rewind_or_copy_recovers() {
    with_hosts("an_interrupted_rewind_or_copy_recovers", |group| {
        group.install("");
        for host in 0..3 {
            group.run(host, "$AS_POSTGRES mkdir /var/lib/postgresql/space");
        }
        group.sql(0, "create tablespace space location '/var/lib/postgresql/space'");
        group.sql(0, "alter table rows set tablespace space");
        group.sql(0, "create table large tablespace space as select generate_series(1, 1000000)");
        let old = group.diverge("diverged");
        group.write("after the failover");
        group.boot_agent(old);
        hold(group, old, "pg_rewind");
        group.run(old, START);
        kill_when_exists(group, old, "$DATA.headcount/rewinding");

        group.boot_agent(old);
        hold(group, old, "pg_basebackup");
        let used = "$(df -k --output=used /var/lib | tail -n 1)";
        group.run(old, &format!("mount -o remount,size=$(({used} + 20000))k /var/lib; {START}"));
        group.await_log(old, "NO ROOM");
        assert!(!group.stands(old, old));
        group.run(old, "test -e $DATA/PG_VERSION; mount -o remount,size=2g /var/lib");
        kill_when_exists(group, old, "$DATA.copy/pg_wal");

        group.boot(old);
        await_row(group, old, "after the repair");
        group.await_log(old, "discards an unfinished copy");
        assert!(group.run(old, "realpath -e $DATA.old-*/pg_tblspc/*").contains("space.old-"));
    });
}

#[test]
fn no_host_begins_a_second_database() {
    with_hosts("no_host_begins_a_second_database", |group| {
        group.install("");
        group.write("first");
        (0..3).for_each(|host| group.kill(host));
        (0..3).for_each(|host| group.boot_agent(host));
        group.run(0, &format!("rm -r $DATA*; $AS_POSTGRES $BIN/initdb $DATA; {START}"));
        group.await_log(0, "but the group db has");

        group.run(0, &format!("rm -r $DATA*; {START}"));
        std::thread::sleep(LEASE * 2);
        group.run(0, "test ! -e $DATA");
        group.run(1, START);
        group.run(2, START);
        until("the empty host has copied", || group.has(0, "first"));
    });
}

#[cfg(feature = "release-tests")]
#[test]
fn a_replica_gets_lost_wal_from_the_archive_or_copies() {
    with_hosts("a_replica_gets_lost_wal_from_the_archive_or_copies", |group| {
        group.install("");
        group.run(2, &format!("{STOP}; mv $DATA/pg_wal $DATA-wal; ln -s $DATA-wal $DATA/pg_wal"));
        outrun_the_slots(group);
        group.run(2, START);
        await_row(group, 2, "after the copy");
        group.await_log(2, "nor the archive has the WAL");
        group.run(2, "test $DATA/pg_wal -ef $DATA-wal");

        let folder = tempfile::tempdir_in("/tmp").expect("a folder");
        let archive = folder.path().display();
        group.run(0, &format!("chown postgres {archive}"));
        let save = format!(
            "archive_command = '{MAY_ARCHIVE} && cp %p {archive}/%f && hostname >>{archive}/hosts'"
        );
        configure(
            group,
            &format!("archive_mode = on\n{save}\nrestore_command = 'cp {archive}/%f %p'"),
        );
        group.run(1, "pg_ctlcluster $VERSION main stop");
        until("pg2 has restarted", || group.holds(1, "current_setting('archive_mode') = 'on'"));
        group.run(group.await_replicas(), &guide("resign"));
        group.await_replicas();
        group.run(0, STOP);
        outrun_the_slots(group);
        group.run(0, START);
        await_row(group, 0, "after the restore");
        assert!(!group.log(0).contains("copies"));
        assert_eq!(group.run(0, &format!("uniq {archive}/hosts")), "pg2");

        // The archive offers the new timeline to the old primary before that is rewound.
        configure(group, "wal_keep_size = 64MB");
        group.run(2, STOP);
        group.run(
            2,
            &format!(
                "mv $DATA $DATA.lost; $AS_POSTGRES $BIN/pg_basebackup -D $DATA -X none -c fast \\
            -d \"host=pg2 user=headcount passfile=$ETC/headcount.pgpass\"; {START}"
            ),
        );
        await_row(group, 2, "after a backup was restored");
        group.await_replicas();
        let old = group.diverge("diverged");
        group.sql(group.write("after the failover"), "select pg_switch_wal()");
        group.boot(old);
        await_row(group, old, "after the rewind");
        group.await_log(old, "has rewound");
        assert!(group.holds(old, "'diverged' not in (table rows)"));
    });
}

#[cfg(feature = "release-tests")]
#[test]
fn replicas_take_higher_limits_and_replace_a_crashed_server() {
    with_hosts("replicas_take_higher_limits_and_replace_a_crashed_server", |group| {
        group.install("");
        group.sql(0, "alter system set max_connections = 150");
        group
            .run(0, "headcount pause db; pg_ctlcluster $VERSION main restart; headcount resume db");
        for host in others(0) {
            await_row(group, host, "raised");
            assert_eq!(group.sql(host, "show max_connections"), "150");
        }
        group.await_replicas();

        // A query on each replica holds up the replay of the lock.
        for host in others(0) {
            group.run(
                host,
                "$AS_POSTGRES $BIN/psql -c 'select pg_sleep(600) from rows' &>/dev/null &",
            );
            until("it runs", || {
                group.holds(host, "'PgSleep' in (select wait_event from pg_stat_activity)")
            });
        }
        configure(group, "max_standby_streaming_delay = -1");
        group.sql(0, "lock rows; insert into rows values ('received')");
        let writer =
            group.sql(0, "select pid from pg_stat_activity where backend_type = 'walwriter'");
        group.run(0, &format!("kill -KILL {writer}"));
        assert!(group.has(group.write("after the crash"), "received"));
        group.await_replicas();
    });
}

#[test]
fn an_asynchronous_replica_too_far_behind_does_not_lead() {
    with_hosts("an_asynchronous_replica_too_far_behind_does_not_lead", |group| {
        group.install("SYNC=0 MAX_LAG=100000");
        others(0).into_iter().for_each(|host| await_row(group, host, "first"));
        let senders = group.sql(0, "select string_agg(pid::text, ' ') from pg_stat_replication");
        group.run(0, &format!("kill -STOP {senders}"));
        group.sql(0, "insert into rows select generate_series(1, 10000)");
        until("the lag is seen", || {
            group.view(1)["members"][1]["lag_bytes"].as_u64() > Some(100_000)
        });
        std::thread::sleep(LEASE);
        group.kill(0);
        std::thread::sleep(LEASE * 3);
        assert_eq!(group.find_primary(), None);
        group.run(1, &guide("--accept-loss"));
        assert!(group.has(group.write("second"), "first"));
    });
}

#[test]
fn no_second_primary_acknowledges_a_row() {
    with_hosts("no_second_primary_acknowledges_a_row", |group| {
        group.install("");
        group.sql(2, "select pg_promote()");
        group.await_log(2, "promoted by hand");
        await_row(group, 2, "after the promotion by hand");

        // Nobody demotes this primary, and it still reaches its replicas.
        let old = group.await_replicas();
        let lead = "$(cat /run/headcount-postgres.pid)";
        let both = format!("{lead} $(cat /proc/{lead}/task/*/children)");
        let may_archive = || group.attempt(old, &format!("cd $DATA; $AS_POSTGRES {MAY_ARCHIVE}"));
        assert_eq!(may_archive(), Ok(String::new()));
        group.run(old, &format!("kill -STOP {both}"));
        until("another leads", || {
            others(old).iter().any(|it| group.holds(*it, "not pg_is_in_recovery()"))
        });
        group.run(old, "$AS_POSTGRES $BIN/psql -c \"insert into rows values ('late')\" &>answer &");
        until("the commit waits", || {
            group.holds(old, "'SyncRep' in (select wait_event from pg_stat_activity)")
        });
        assert!(may_archive().expect_err("its lease is over").contains("does not lead"));
        group.run(old, &format!("kill -CONT {both}"));
        group.await_log(old, "has rewound");
        assert!(!group.run(old, "cat answer").contains("INSERT"));
        await_row(group, old, "after the rewind");
    });
}

#[test]
fn a_timeline_that_nobody_received_is_not_used_again() {
    with_hosts("a_timeline_that_nobody_received_is_not_used_again", |group| {
        group.install("");
        group.write("first");
        group.run(1, "sed -i /^hostssl/d $ETC/pg_hba.conf");
        group.run(0, &guide("resign"));
        assert_eq!(group.diverge("unseen"), 1);
        let new = group.write("second");
        group.await_log(new, "SKIPS TIMELINE 2");
        group.boot(1);
        await_row(group, 1, "third");
        assert_eq!(group.sql(1, "table rows order by 1"), "first\nsecond\nthird");
    });
}

#[test]
fn join_sets_aside_only_data_that_nobody_has_used() {
    with_hosts("join_sets_aside_only_data_that_nobody_has_used", |group| {
        group.hand_out_kit("");
        group.run(1, "apt-get install postgresql");
        group.sql(1, "create table rows as select 'mine'");
        let refused = group.attempt(1, "kit/headcount-postgres join");
        assert!(refused.expect_err("replicas cannot reach it").contains("listen_addresses"));
        assert!(group.has(1, "mine"));

        // Here the package has created no cluster.
        group.run(2, "kit/headcount-postgres join; test ! -e $DATA; test -e $DATA.unused");
    });
}
