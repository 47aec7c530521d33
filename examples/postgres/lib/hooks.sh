# The hooks of `headcount lead`, except --on-follow, and those of systemd and the archiver.

# Sets MODE to primary, streaming or waiting, and OFFSET.
ask_server() {
    local answer
    is_ready || fail "the server does not accept connections"
    answer=$(sql_within "$LEASE" "select
        case when not pg_is_in_recovery() then 'primary' when $IS_STREAMING then 'streaming' else 'waiting' end,
        case when pg_is_in_recovery() then $RECEIVED else $WRITTEN end") || fail "the server does not answer"
    MODE=${answer% *} OFFSET=${answer#* }
    echo "$EPOCHSECONDS $POSTMASTER $MODE" >"$NOTES.mode" || true
}

# Whether the running server has answered in this mode within the last two seconds.
was_just() {
    local at note
    is_ready && read -r at note 2>/dev/null <"$NOTES.mode" &&
        [[ $note == "$POSTMASTER $1" ]] && ((at <= EPOCHSECONDS && EPOCHSECONDS <= at + 1))
}

require_sound_data() {
    [[ ! -e $STATE/rewinding ]] || fail "the rewind is not finished, so this host cannot lead"
    [[ -e $STATE/in-sync && ! -e $DATA/backup_label ]] || fail "this replica was never in sync, so it cannot lead"
    [[ ! -e $STATE/recovering ]] || is_ready || fail "the data is not consistent yet, so this host cannot lead"
}

on_position() {
    has_data || fail "this host has no data yet"
    if [[ ${HEADCOUNT_VACANT-} ]]; then
        # The old primary may only have stood still. No commit of it is confirmed after this position.
        detach
        require_sound_data
        start_standby
        ask_standby "$AWAIT_DETACHED"
        forget_later_timelines
        echo "$POSTMASTER $OFFSET $OWN_LIMITS" >"$NOTES.final" || true
        MODE=waiting
    else
        ask_server
    fi
    read_timeline
    if [[ $MODE == primary ]]; then
        echo "$TIMELINE $OFFSET primary"
    else
        require_sound_data
        echo "$TIMELINE $OFFSET"
    fi
}

on_check() {
    if [[ ${HEADCOUNT_TOKEN-} ]]; then
        was_just primary && return
        ask_server
        [[ $MODE == primary ]] || fail "the leader's server is a replica"
    else
        was_just streaming && return
        ask_server
        [[ $MODE == waiting ]] || return 0
        # A replica whose primary is gone is healthy, and needed.
        if is_attached && "$BIN/pg_isready" -q -t 2 -h "$UPSTREAM" -U headcount -d postgres; then
            fail "the server does not stream from $UPSTREAM"
        fi
    fi
}

on_promote() {
    detach
    if [[ -e $DATA/standby.signal ]]; then
        require_sound_data
        skip_to_timeline "${HEADCOUNT_TIMELINE:?}"
        : >"$STATE/promoting"
        : >"$DATA/promote"
        signal USR1
    fi
    sql "$(await_promotion "$UNBLOCK_REPLAY")"
    announce "$NAME"
    rm -f "$STATE/creating" "$STATE/promoting" "$STATE/recovering" "$NOTES.final"
    settle_in &>/dev/null &
}

# This can wait until the replicas have connected. The server logs what fails. It cannot be rewound before its first
# checkpoint, which PostgreSQL would spread over minutes.
settle_in() {
    local host slots=()
    sleep 0.5
    for host in "${MEMBERS[@]}"; do
        [[ $host == "$NAME" ]] || slots+=("$(create_slot "$(slot_of "$host")")")
    done
    sql "$GRANTS" "${slots[@]}" checkpoint
}

on_demote() {
    local third_ms=$((${HEADCOUNT_TIME_LEFT_MS:-0} / 3))
    # The last sixth of the time is for an immediate stop.
    local end_ms=$((${EPOCHREALTIME/./} / 1000 + third_ms * 5 / 2))
    case ${HEADCOUNT_REASON-} in
        resign | stop)
            # Clients still write during this checkpoint, and it shortens that of the shutdown.
            sql_within "$((third_ms + 1))e-3" checkpoint || true
            stop_server $((end_ms - ${EPOCHREALTIME/./} / 1000))
            ;;
        start) is_standby || stop_server 0 ;;
        *) stop_server 0 ;;
    esac
    mark_as_standby
}

on_fence() {
    kill_server
    mark_as_standby
}

# ExecStopPost: `headcount lead` may have been killed with its guard.
on_stopped() {
    if grep -qs ^active "$STATE/lead"; then HEADCOUNT_REASON=start on_demote; fi
    if [[ $(systemctl is-system-running 2>/dev/null) == stopping ]]; then stop_server 60000; fi
}

# A promotion removes `promote` long before standby.signal, so the files alone do not tell.
is_standby() { [[ -e $DATA/standby.signal && ! -e $STATE/promoting ]]; }

# The server is no primary even if somebody starts it by hand. A broken disk must not fail the demotion.
mark_as_standby() {
    has_data || return 0
    if [[ ! -e $DATA/standby.signal ]] && is_attached; then
        # Its timeline would win an election, without the last commits of the real primary.
        say "this replica was promoted by hand, and cannot lead until it is in sync again"
        rm -f "$STATE/in-sync" || true
    fi
    if touch "$DATA/standby.signal"; then rm -f "$STATE/promoting" || true; fi
}

# For archive_command, which runs in the data folder. A host that stood still may have lost its seat unawares. A clean
# shutdown ends within the lease, and must archive the last WAL.
may_archive() {
    local status
    DATA=$(pwd -P)
    grep -qs ^active "$DATA.headcount/lead" || return 0
    if is_running && [[ $STATUS == stopping* ]]; then return; fi
    read_config
    exec 3<>/dev/tcp/127.0.0.1/7947
    printf 'GET /leads/%s HTTP/1.0\r\nHost: 127.0.0.1:7947\r\n\r\n' "$GROUP" >&3
    read -r -t 5 _ status _ <&3
    [[ $status == 200 ]] || fail "$NAME does not lead $GROUP, so it archives nothing"
}
