# Starts and stops this host's server.

has_data() { [[ -e $DATA/PG_VERSION ]]; }

# Prints a field of the control file.
control() { "$BIN/pg_controldata" "$DATA" | sed -n "s/^$1: *//p"; }

can_rewind() { [[ $(control 'Data page checksum version') != 0 || $(control 'wal_log_hints setting') == on ]]; }

is_in_recovery() { [[ $(control 'Database cluster state') =~ 'in archive recovery'|'shut down in recovery' ]]; }

# Whether the data of a backup or a rewind has got all the WAL that it needs.
is_consistent() { is_ready || [[ ! -e $DATA/backup_label && $(control 'Backup start location') == 0/0 ]]; }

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

# Sets CHILD to the server's process of this kind.
has_process() {
    local children=() title
    read -ra children <"/proc/$POSTMASTER/task/$POSTMASTER/children" || true
    for CHILD in "${children[@]}"; do
        read -rd '' title <"/proc/$CHILD/cmdline" || continue
        [[ $title != *": $1"* ]] || return 0
    done
    return 1
} 2>/dev/null

# Whether the replay sleeps at this moment, and runs no restore_command. This is a hint for when to stop waiting, and
# no position depends on it.
is_replay_idle() {
    local state commands=''
    has_process startup && read -r _ _ state _ <"/proc/$CHILD/stat" || return 1
    read -r commands <"/proc/$CHILD/task/$CHILD/children" || true
    [[ $state == S && ! $commands ]]
} 2>/dev/null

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

# Starts the server with these options unless it runs, and waits until it opens or has used up its WAL. A standby may
# stay closed until the primary sends more WAL, for example while a transaction with many subtransactions is open.
start_server() {
    local launched=none told=$SECONDS idle_looks=0 lock=$PGHOST/.s.PGSQL.$PGPORT.lock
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
    until is_ready || ((idle_looks == 10)); do
        is_running || [[ -e /proc/$launched ]] || fail "the server does not start: see $LOG"
        if [[ -e $DATA/standby.signal ]] && is_running && { is_replay_idle || has_process walreceiver; }; then
            idle_looks=$((idle_looks + 1))
        else
            idle_looks=0
        fi
        tell_of_recovery
        sleep 0.05
    done
    if [[ $launched != none ]] && ! is_attached; then echo "$POSTMASTER" >"$NOTES.detached" || true; fi
}

# Speaks once a minute, counted from the caller's variable `told`.
tell_of_recovery() {
    ((SECONDS - told >= 60)) || return 0
    say "the server still recovers. If $LOG shows that WAL is missing for good, stop it and move $DATA away"
    told=$SECONDS
}

# Only a promotion makes a primary. The arguments are the primary's limits, if they are known.
start_standby() {
    local options=''
    if is_stopped; then
        [[ $(control 'Database system identifier') == "$(<"$STATE/system")" ]] ||
            fail "$DATA is not the database of the group $GROUP: move it away, and this host copies the primary"
        mark_as_standby
        remove_placeholders
        options=$(raised_limits "$@")
        printf -v options '%s' "$options" "${FULL_REPLAY[@]/#/ -c }"
    fi
    start_server "$options"
}

# Our standby.signal is executable, which tells it from a file that somebody has created after a promotion by hand.
has_our_signal() { [[ -x $DATA/standby.signal ]]; }

# A promotion removes `promote` long before standby.signal, so the files alone do not tell.
is_standby() { [[ -e $DATA/standby.signal && ! -e $STATE/promoting ]] && { has_our_signal || is_in_recovery; }; }

# Whether the data has left recovery without a lease: by a promotion, or by a start without standby.signal.
was_promoted_by_hand() {
    if has_our_signal || [[ -e $STATE/promoting || -e $STATE/rewinding || -e $DATA/backup_label ]]; then return 1; fi
    if [[ -e $STATE/standby ]]; then
        read_timeline
        ((TIMELINE > $(<"$STATE/standby") + 0)) || ! is_in_recovery
    else
        [[ ! -e $DATA/standby.signal ]] && is_attached
    fi
}

# The server is no primary even if somebody starts it by hand.
mark_as_standby() {
    if has_our_signal && [[ -e $STATE/standby && ! -e $STATE/promoting ]]; then return; fi
    if was_promoted_by_hand; then
        # Its position would win an election, without the last commits of the real primary.
        say "this replica was promoted by hand, and cannot lead until it is in sync again"
        rm -f "$STATE/in-sync"
        [[ -e $STATE/by-hand ]] || cat "$STATE/standby" >"$STATE/by-hand" 2>/dev/null || true
    fi
    : >"$DATA/standby.signal" && chmod u+x "$DATA/standby.signal" && rm -f "$STATE/promoting" && note_timeline
}

# A backup may have no WAL yet.
note_timeline() { (read_timeline && echo "$TIMELINE") >"$STATE/standby" 2>/dev/null || true; }
