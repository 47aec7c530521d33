//! What several tests do to a group.

use super::group::{Group, NAMES, others, until};

pub(super) const START: &str = "systemctl start headcount-postgres";
pub(super) const STOP: &str = "systemctl stop headcount-postgres; pg_ctlcluster $VERSION main stop";
pub(super) const RELOAD: &str =
    "[ ! -e $DATA/postmaster.pid ] || kill -HUP $(head -n 1 $DATA/postmaster.pid)";

/// Whether to run further variants of faults that the tests cover in any case.
pub(super) fn runs_all_variants() -> bool {
    headcount_tiers::thorough()
}

pub(super) fn await_row(group: &Group, host: usize, row: &str) {
    group.write(row);
    until(&format!("{} has {row}", NAMES[host]), || group.has(host, row));
}

/// Adds lines to a file of PostgreSQL's settings.
pub(super) fn append(group: &Group, host: usize, file: &str, lines: &str) {
    group.run(host, &format!("echo \"{lines}\" >>{file}; {RELOAD}"));
}

pub(super) fn configure(group: &Group, settings: &str) {
    (0..3).for_each(|host| append(group, host, "$ETC/conf.d/test.conf", settings));
}

/// Makes a server refuse the user `postgres`, and admit the superuser `tester` instead.
pub(super) fn refuse_the_hooks(group: &Group, host: usize) {
    let rules = "1i local all tester trust\\nlocal all postgres reject";
    group.run(host, &format!("sed -i '{rules}' $ETC/pg_hba.conf; {RELOAD}"));
}

pub(super) fn admit_the_hooks(group: &Group, host: usize) {
    group.run(host, &format!("sed -i '/postgres reject/d' $ETC/pg_hba.conf; {RELOAD}"));
}

pub(super) fn start_time(group: &Group, host: usize) -> String {
    group.sql(host, "select pg_postmaster_start_time()")
}

/// Stops the primary's process that sends WAL to this replica. Returns its id.
pub(super) fn stop_sender(group: &Group, primary: usize, replica: usize) -> String {
    let sender = format!(
        "select active_pid from pg_replication_slots where slot_name = 'headcount_{}'",
        NAMES[replica]
    );
    let id = group.sql(primary, &sender);
    group.run(primary, &format!("kill -STOP {id}"));
    id
}

/// Writes a row that one replica lacks. Returns the primary, the replica with the row, and the
/// replica without it.
pub(super) fn write_past_a_replica(group: &Group, row: &str) -> [usize; 3] {
    let primary = group.await_replicas();
    let [ahead, behind] = others(primary);
    stop_sender(group, primary, behind);
    assert_eq!(group.write(row), primary);
    assert!(!group.has(behind, row));
    [primary, ahead, behind]
}

/// What `doctor` prints on a host.
pub(super) fn doctor(group: &Group, host: usize) -> String {
    group.attempt(host, "headcount doctor").unwrap_or_else(|printed| printed)
}
