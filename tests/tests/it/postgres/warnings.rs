//! What would spoil a failover is refused or reported before a failover is needed.

use std::thread::sleep;

use super::group::{Group, LEASE, until, with_hosts};
use super::steps::{
    RELOAD, START, STOP, admit_the_hooks, append, doctor, refuse_the_hooks, runs_all_variants,
    start_time, stop_sender,
};

const MAIN: &str = "$ETC/postgresql.conf";
const AUTO: &str = "$DATA/postgresql.auto.conf";
const NO_FAILOVER: &str = "cannot fail over";

#[test]
fn join_refuses_settings_that_lose_rows() {
    with_hosts("join_refuses_settings_that_lose_rows", |group| {
        group.hand_out_kit("");
        group.run(0, "pg_createcluster $VERSION main; rm -r $DATA");
        let mut command = "kit/headcount-postgres join";
        for (file, line) in [
            (MAIN, "synchronous_standby_names = ''"),
            (MAIN, "synchronous_commit = local"),
            (MAIN, "fsync = off"),
            (MAIN, "recovery_target_time = '2024-05-01 12:00:00+00'"),
            (MAIN, "recovery_min_apply_delay = 1h"),
            ("$ETC/conf.d/zzz.conf", "primary_conninfo = 'host=pg2'"),
        ] {
            append(group, 0, file, line);
            let said = group.attempt(0, command).expect_err(line);
            assert!(said.contains(line.split(' ').next().expect("a name")), "{line}: {said}");
            group.run(0, &format!("sed -i '$d' {file}"));
            command = "$AS_POSTGRES headcount-postgres inspect";
        }
        group.run(0, command);
    });
}

#[test]
fn doctor_reports_what_would_spoil_a_failover() {
    with_hosts("doctor_reports_what_would_spoil_a_failover", |group| {
        // A lease that a busy machine lets lapse would restart the primary.
        group.install(&format!("LEASE={}s", 2 * LEASE.as_secs()));
        let started = start_time(group, 0);
        settings_that_lose_rows_are_reported(group);
        a_replica_that_could_not_detach_is_reported(group);
        if runs_all_variants() {
            a_read_only_folder_is_reported(group);
        }
        a_late_replay_and_a_refused_replica_are_reported(group);
        a_stopped_and_a_silent_replica_are_reported(group);
        a_primary_that_refuses_the_check_stays(group);
        a_crashed_agent_is_back_within_the_lease(group);
        assert_eq!((group.write("still the primary"), start_time(group, 0)), (0, started));
    });
}

/// Waits until `doctor` on the primary has all these words, repairs the group, and waits until it
/// has none.
fn expect_report(group: &Group, words: &[&str], repair: impl FnOnce()) {
    until(&format!("doctor reports {words:?}"), || {
        let said = doctor(group, 0);
        words.iter().all(|it| said.contains(it))
    });
    repair();
    until(&format!("doctor drops {words:?}"), || {
        let said = doctor(group, 0);
        !words.iter().any(|it| said.contains(it))
    });
}

/// Adds a line to a file on each of these hosts, for as long as it takes `doctor` to report it.
fn expect_report_of_lines(group: &Group, lines: &[(usize, &str, &str)], words: &[&str]) {
    for (host, file, line) in lines {
        append(group, *host, file, line);
    }
    expect_report(group, words, || {
        for (host, file, _) in lines {
            group.run(*host, &format!("sed -i '$d' {file}; {RELOAD}"));
        }
    });
}

fn settings_that_lose_rows_are_reported(group: &Group) {
    let lines = [
        (0, MAIN, "synchronous_standby_names = ''"),
        (0, AUTO, "synchronous_commit = local"),
        (1, MAIN, "fsync = off"),
        (1, MAIN, "restore_command = 'false'"),
        (2, AUTO, "full_page_writes = off"),
        (2, MAIN, "recovery_min_apply_delay = 1h"),
        (2, MAIN, "recovery_target = immediate"),
    ];
    let words = [
        "synchronous_standby_names is '' at /etc/postgresql",
        "synchronous_commit is 'local'",
        "fsync is 'off'",
        "restore_command at",
        "full_page_writes is off",
        "recovery_min_apply_delay at",
        "recovery_target at",
    ];
    expect_report_of_lines(group, &lines, &words);
}

fn a_replica_that_could_not_detach_is_reported(group: &Group) {
    let conninfo = "$(grep primary_conninfo $ETC/conf.d/zz-headcount.conf)";
    let lines = [(1, MAIN, conninfo), (2, MAIN, "no such line")];
    expect_report_of_lines(
        group,
        &lines,
        &["primary_conninfo at", "cannot reload", "nobody takes over"],
    );
}

fn a_read_only_folder_is_reported(group: &Group) {
    group.await_replicas();
    group.run(1, "chmod u-w $ETC/conf.d");
    expect_report(group, &["cannot write", NO_FAILOVER], || {
        group.run(1, "chmod u+w $ETC/conf.d");
    });
}

fn a_late_replay_and_a_refused_replica_are_reported(group: &Group) {
    group.sql(1, "select pg_wal_replay_pause()");
    group.write("not replayed");
    group.run(2, &format!("sed -i '1i host all headcount all reject' $ETC/pg_hba.conf; {RELOAD}"));
    // This rule leaves the queries of the other hosts alone, and refuses only their streaming.
    group
        .run(1, &format!("sed -i '1i host replication all all reject' $ETC/pg_hba.conf; {RELOAD}"));
    let words = [
        "behind the received WAL",
        "pg3 refuses the role headcount",
        "pg2 refuses the role headcount",
    ];
    expect_report(group, &words, || {
        group.sql(1, "select pg_wal_replay_resume()");
        for host in [1, 2] {
            group.run(host, &format!("sed -i 1d $ETC/pg_hba.conf; {RELOAD}"));
        }
    });
}

fn a_stopped_and_a_silent_replica_are_reported(group: &Group) {
    group.await_replicas();
    // The primary still lists this replica as streaming.
    let sender = stop_sender(group, 0, 1);
    group.sql(0, "checkpoint");
    group.run(2, STOP);
    expect_report(group, &[NO_FAILOVER, "commits wait", "replication to pg2, pg3"], || {
        group.run(0, &format!("kill -CONT {sender}"));
        group.run(2, START);
    });
}

fn a_primary_that_refuses_the_check_stays(group: &Group) {
    let started = start_time(group, 0);
    refuse_the_hooks(group, 0);
    expect_report(group, &["refuses the health check"], || {
        // Enough for three checks.
        sleep(LEASE * 3 / 2);
        admit_the_hooks(group, 0);
    });
    assert_eq!(start_time(group, 0), started);
}

fn a_crashed_agent_is_back_within_the_lease(group: &Group) {
    let units = "cat /etc/systemd/system/headcount.service{,.d/*.conf}";
    let delay = group.run(0, &format!("{units} | sed -n 's/^RestartSec=//p' | tail -n 1"));
    let delay_ms: u128 = delay.strip_suffix("ms").and_then(|it| it.parse().ok()).expect(&delay);
    assert!(delay_ms <= LEASE.as_millis() / 10);
    let token = || group.run(0, "headcount leaders --json | grep -o '\"token\": *[0-9]*'");
    let before = token();
    let crash = "kill -KILL $(cat /run/headcount.pid)";
    group.run(0, &format!("{crash}; sleep {delay_ms}e-3; systemctl start headcount"));
    sleep(LEASE * 2);
    assert_eq!(token(), before);
}
