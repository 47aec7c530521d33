//! A server outlives the unfinished hook that has started it.

use super::group::{Group, others, until, with_hosts};

/// Makes every hook of the scripts hang after it has started the server.
const HANG: &str = r#"cat >>"$(dirname "$(realpath /usr/local/bin/headcount-postgres)")/lib/server.sh" <<'END'
eval "original_$(declare -f start_server)"
start_server() { original_start_server "$@"; [[ ! -e /run/hang ]] || timeout 600 sleep 601; }
END"#;

#[test]
fn a_server_survives_the_unfinished_hook_that_started_it() {
    with_hosts("a_server_survives_the_unfinished_hook_that_started_it", |group| {
        group.install("");
        let [replica, _] = others(group.primary());
        group.run(replica, HANG);
        group.run(replica, "touch /run/hang; pg_ctlcluster $VERSION main stop");
        // Without ExecStopPost, which runs another hook.
        assert_survives(group, replica, "kill $(cat /run/headcount-postgres.pid)");

        until("`lead` has exited", || {
            group.attempt(replica, "pgrep -f 'lead[ -].*-group db'").is_err()
        });
        let hook = "$BIN/pg_ctl -D $ETC -l $LOG start; timeout 600 sleep 601";
        group.run(
            replica,
            &format!(
                "pg_ctlcluster $VERSION main stop; cd /
                $AS_POSTGRES headcount lead --group other --state /run/postgresql/other --command-timeout 1h \
                    --on-promote '{hook}' &>/var/log/other.log </dev/null &
                echo $! >/run/other.pid"
            ),
        );
        assert_survives(group, replica, "kill $(cat /run/other.pid)");
    });
}

fn assert_survives(group: &Group, host: usize, end_hook: &str) {
    let hangs = || group.attempt(host, "pgrep -fx 'sleep 601'").is_ok();
    until("the hook has started the server, and hangs", hangs);
    let server = group.run(host, "head -n 1 $DATA/postmaster.pid");
    group.run(host, &format!("rm -f /run/hang; {end_hook}"));
    until("the hook has ended", || !hangs());
    until("the server answers", || group.holds(host, "true"));
    assert_eq!(group.run(host, "head -n 1 $DATA/postmaster.pid"), server);
}
