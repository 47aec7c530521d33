# The hooks of `headcount lead`, except --on-follow, and those of systemd and the archiver.

# Sets MODE to primary, streaming or waiting, and DETAILS to these further columns. DETAILS is empty if the server gives
# no session. Such a server is alive, and may serve its clients or confirm commits.
ask_server() {
    DETAILS=''
    if ask "$LEASE" "select case when not pg_is_in_recovery() then 'primary'
                                 when $IS_STREAMING then 'streaming' else 'waiting' end ${1:+, $1}"; then
        read -r MODE DETAILS <<<"$ANSWER"
    elif is_in_recovery; then
        if has_process walreceiver; then MODE=streaming; else MODE=waiting; fi
    else
        is_ready || fail "the server does not accept connections"
        MODE=primary
    fi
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
    [[ ! -e $STATE/recovering ]] || is_consistent || fail "the data is not consistent yet, so this host cannot lead"
}

on_position() {
    has_data || fail "this host has no data yet"
    if [[ ${HEADCOUNT_VACANT-} ]]; then final_position; else current_position; fi
    read_timeline
    if [[ $MODE == primary ]]; then
        echo "$TIMELINE $OFFSET primary"
    else
        require_sound_data
        echo "$TIMELINE $OFFSET"
    fi
}

current_position() {
    local replayed laggards problems
    warn "${CONFIG_WARNINGS-}"
    # A replica that the primary refuses is stopped between its attempts to follow.
    is_running || report_survey stopped
    find_audit
    find_laggards
    ask_server "case when pg_is_in_recovery() then $RECEIVED else $WRITTEN end, coalesce($REPLAYED, 0), $LAGGARDS,
        $AUDIT"
    read -r OFFSET replayed laggards problems <<<"$DETAILS"
    [[ $DETAILS ]] || scan_new_wal
    if [[ $MODE != primary && -e $DATA/standby.signal && ! -e $STATE/promoting ]]; then mark_as_standby; fi
    [[ $MODE != primary || ! $DETAILS ]] || report_laggards "$laggards"
    report_problems "$problems" "$replayed"
}

# The old primary may only have stood still. No commit of it is confirmed after this position.
final_position() {
    MODE=waiting
    detach
    is_standby || stop_server 0
    mark_as_standby
    require_sound_data
    if [[ -e $NOTES.resigned ]]; then
        rm "$NOTES.resigned"
        # A switchover may wait for this position, and the files give it sooner than a start of the server.
        if is_stopped && [[ $(control 'Database cluster state') == 'shut down' ]]; then
            scan_wal
            return
        fi
    fi
    seal
    forget_later_timelines
    echo "$POSTMASTER $OFFSET $OWN_LIMITS"$'\n'"$REPLAYED_OFFSET" >"$NOTES.final" || true
}

on_check() {
    if [[ ${HEADCOUNT_TOKEN-} ]]; then
        # Scripts of an earlier release leave this file after a promotion.
        [[ ! -e $STATE/standby ]] || rm -f "$STATE/standby" || true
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
        recall_final_position || final_position
        require_sound_data
        require_full_replay
        skip_to_timeline "${HEADCOUNT_TIMELINE:?}"
        : >"$STATE/promoting"
        : >"$DATA/promote"
        signal USR1
    elif recall_final_position; then
        fail "somebody has promoted the server since it reported its position"
    fi
    until ask 0 "$(await_promotion "$UNBLOCK_REPLAY")"; do
        if is_ready && ! is_in_recovery; then break; fi
        sleep 0.02
    done
    announce "$NAME"
    rm -f "$STATE"/{standby,creating,promoting,recovering} "$NOTES".{final,detached}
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
            (ask "$((third_ms + 1))e-3" checkpoint) 2>/dev/null || true
            stop_server $((end_ms - ${EPOCHREALTIME/./} / 1000))
            : >"$NOTES.resigned" || true
            ;;
        start) is_standby || stop_server 0 ;;
        *) stop_server 0 ;;
    esac
    try_to_mark
}

on_fence() {
    kill_server
    try_to_mark
}

# ExecStopPost: `headcount lead` may have been killed with its guard.
on_stopped() {
    if grep -qs ^active "$STATE/lead"; then HEADCOUNT_REASON=start on_demote; fi
    if [[ $(systemctl is-system-running 2>/dev/null) == stopping ]]; then stop_server 60000; fi
}

# A broken disk must not fail the demotion.
try_to_mark() { if has_data; then (mark_as_standby) || true; fi; }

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
