# Starts and stops this host's server.

has_data() { [[ -e $DATA/PG_VERSION ]]; }

# Prints a field of the control file.
control() { "$BIN/pg_controldata" "$DATA" | sed -n "s/^$1: *//p"; }

can_rewind() { [[ $(control 'Data page checksum version') != 0 || $(control 'wal_log_hints setting') == on ]]; }

# After a reboot, any process may have the id in postmaster.pid.
is_server_process() {
    local name
    [[ /proc/$1/cwd -ef $DATA ]] && read -r name <"/proc/$1/comm" && [[ $name == postgres || $name == postmaster ]]
} 2>/dev/null

# Sets POSTMASTER, and STATUS to starting, ready or stopping.
is_running() {
    local lines
    mapfile -t lines 2>/dev/null <"$DATA/postmaster.pid" || return 1
    POSTMASTER=${lines[0]-0} STATUS=${lines[7]-starting}
    is_server_process "$POSTMASTER"
}

is_ready() { is_running && [[ $STATUS == ready* ]]; }
is_stopped() { ! is_running; }
signal() { if is_running; then kill "-$1" "$POSTMASTER" || is_stopped; fi; }

# Succeeds if no process was left to kill. Backends outlive a killed postmaster, and could still commit. Each leads a
# process group, which has its archive_command, too.
kill_processes() {
    local process found=0
    for process in /proc/[0-9]*; do
        process=${process#/proc/}
        is_server_process "$process" || continue
        kill -KILL -- "$process" "-$process" 2>/dev/null || true
        found=1
    done
    return $found
}

kill_server() { within 10000 kill_processes || fail "processes of the server survive SIGKILL: does its disk hang?"; }

# stop_server MILLISECONDS: a clean shutdown may take that long. It waits for replicas, also for those that are cut off.
stop_server() {
    if (($1 > 0)); then
        signal INT
        within "$1" is_stopped || say "no clean shutdown within $1 ms: stops the server at once"
    fi
    signal QUIT
    within 50 is_stopped || true
    kill_server
}

# Starts the server with these options unless it runs, and waits for as long as its recovery takes.
start_server() {
    local launched=none told=$SECONDS lock=$PGHOST/.s.PGSQL.$PGPORT.lock
    if is_stopped; then
        kill_server
        rm -f "$DATA/postmaster.pid" "$NOTES".*
        if grep -qsxF "$DATA" "$lock"; then rm "$lock"; fi
        # A session of its own lets the server outlive a hook that is killed.
        setsid pg_ctlcluster --skip-systemctl-redirect --foreground --stdlog ${1:+-o "$1"} "$CLUSTER" start \
            </dev/null &>>"/var/log/postgresql/postgresql-${CLUSTER/\//-}.log" &
        launched=$!
        disown
    fi
    until is_ready; do
        is_running || [[ -e /proc/$launched ]] || fail "the server does not start: see $LOG"
        if ((SECONDS - told >= 60)); then
            say "the server still recovers. If $LOG shows that WAL is missing for good, stop it and move $DATA away"
            told=$SECONDS
        fi
        sleep 0.05
    done
}

# Only a promotion makes a primary. The arguments are the primary's limits, if they are known.
start_standby() {
    local options=''
    if is_stopped; then
        [[ $(control 'Database system identifier') == "$(<"$STATE/system")" ]] ||
            fail "$DATA is not the database of the group $GROUP: move it away, and this host copies the primary"
        : >"$DATA/standby.signal"
        remove_placeholders
        options=$(raised_limits "$@")
    fi
    start_server "$options"
}
