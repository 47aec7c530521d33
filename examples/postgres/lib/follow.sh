# --on-follow: makes this host a replica of the leader, whatever its data is. It may be killed at any line.

# A replica that gets no WAL in this many looks, ten a second, is stuck.
STUCK_LOOKS=50

on_follow() {
    LEADER=${HEADCOUNT_LEADER:?} SLOT=$(slot_of "$NAME")
    SOURCE="host=$LEADER port=$PGPORT user=headcount passfile=$ETC/headcount.pgpass $TLS connect_timeout=5"
    SOURCE+=" keepalives_idle=10 keepalives_interval=5 keepalives_count=3"
    announce "$LEADER"
    if ! has_data; then
        ask_leader
        copy "this host has no data"
    elif [[ -e $STATE/rewinding ]]; then
        ask_leader
        copy "a rewind was interrupted"
    elif [[ -e $STATE/recovering || -e $DATA/backup_label ]] && ! is_ready; then
        ask_leader
        resume_recovery
    else
        reuse_data
    fi
    attach
    start_standby "${LEADER_LIMITS[@]}"
    rm -f "$STATE/recovering" "$STATE/copying"
    catch_up
    [[ -e $STATE/in-sync ]] || write "$STATE/in-sync"
    # The slots of a former primary would keep WAL for nobody.
    sql "select pg_drop_replication_slot(slot_name) from pg_replication_slots
         where starts_with(slot_name, 'headcount_') and not active" >/dev/null
    say "streams from $LEADER"
}

leader_sql() { "$BIN/psql" "${PSQL[@]}" --dbname="$SOURCE dbname=postgres" "${@/#/--command=}"; }

attach() {
    : >"$NOTES.final"
    set_role "primary_conninfo = '$SOURCE application_name=$NAME'" "primary_slot_name = '$SLOT'"
}

# Gets a slot at the leader, waits for its promotion, and sets the variables LEADER_*.
ask_leader() {
    local answer system limits free=''
    if is_stopped || ! is_attached; then free=$(free_slot); fi
    answer=$(leader_sql "$free" "$(create_slot "$SLOT")" "$(await_promotion)" "
        select system_identifier, timeline, $WRITTEN $LIMIT_COLUMNS,
            E'\n' || encode(coalesce(pg_read_binary_file('pg_wal/' || timeline || '.history', 0, 1 << 24, true), ''),
                            'escape')
        from pg_control_system(), left(pg_walfile_name(pg_current_wal_lsn()), 8) timeline") ||
        fail "cannot ask $LEADER: if that lasts, compare PASSWORD and NETWORK in $CONFIG on both hosts"
    read -r system LEADER_TIMELINE LEADER_OFFSET limits <<<"$answer"
    [[ $system == "$(<"$STATE/system")" ]] || fail "the server of $LEADER is not the database of the group $GROUP"
    read -ra LEADER_LIMITS <<<"$limits"
    LEADER_TIMELINE=$((16#$LEADER_TIMELINE))
    answer+=$'\n'"$LEADER_TIMELINE $(lsn "$LEADER_OFFSET")"
    LEADER_HISTORY=${answer#*$'\n'}
}

# Data from a rewind or a backup answers no query until it has replayed enough of the primary's WAL.
resume_recovery() {
    if [[ ! -e $STATE/recovering ]]; then
        rm -f "$STATE/in-sync"
        write "$STATE/recovering" "$LEADER_TIMELINE"
    elif [[ $(<"$STATE/recovering") != "$LEADER_TIMELINE" ]]; then
        copy "the primary changed before the data was consistent"
    fi
}

# Leaves the server running, unless it has WAL that the leader lacks, or lower limits.
reuse_data() {
    local own i
    [[ -e $DATA/standby.signal ]] || stop_server 0
    if is_ready && is_attached && [[ $UPSTREAM == "$LEADER" ]]; then
        ask_standby
    elif ! recall_final_position; then
        detach
        start_standby
        ask_standby "$AWAIT_DETACHED"
    fi
    remove_placeholders
    ask_leader
    rewind_if_diverged "$OFFSET"
    read -ra own <<<"$OWN_LIMITS"
    for i in "${!LIMITS[@]}"; do
        ((own[i] >= LEADER_LIMITS[i])) || stop_server 60000
    done
}

# Commits wait for this replica, so it does not ask again what it has told for the election.
recall_final_position() {
    local teller
    is_ready && read -r teller OFFSET OWN_LIMITS 2>/dev/null <"$NOTES.final" && [[ $teller == "$POSTMASTER" ]]
}

rewind_if_diverged() {
    local end=$1 history='' fork starved
    read_timeline
    ((TIMELINE == 1)) || history=$(<"$DATA/$(history_file "$TIMELINE")")
    fork=$(fork_of "$history"$'\n'"$TIMELINE $(lsn "$end")" "$LEADER_HISTORY")
    ((end > fork)) || return 0
    # The rest may be half a record, which does not count. The replay tells.
    detach
    while true; do
        starved=$(sql "$AWAIT_DETACHED" "select $IS_STARVED")
        [[ $starved == f ]] || break
        sleep 0.1
    done
    end=$(sql "select $REPLAYED")
    ((end <= fork)) || rewind "$fork" "$end"
}

# Waits until the server streams on the leader's timeline, and has all that the leader had at the start.
catch_up() {
    local answer streams starved offset last=0 looks=0
    while ((looks < STUCK_LOOKS)); do
        sleep 0.1
        answer=$(sql "select $IS_STREAMING, $IS_STARVED, $RECEIVED")
        read -r streams starved offset <<<"$answer"
        read_timeline
        if [[ $streams == t ]] && ((TIMELINE == LEADER_TIMELINE && offset >= LEADER_OFFSET)); then return; fi
        if ((offset > last)); then
            last=$offset looks=0
        elif [[ $starved == t ]]; then
            looks=$((looks + 1))
        fi
    done
    unstick "$offset"
}

# Removes what may keep the server from streaming at this offset, and fails, so that the hook runs again.
unstick() {
    local segment is_gone=f
    segment=$(segment_of "$1" "$LEADER_HISTORY" "$(control 'Bytes per WAL segment')")
    [[ ! $segment ]] || is_gone=$(leader_sql "select size is null from pg_stat_file('pg_wal/$segment', true)")
    if [[ $is_gone == t ]]; then
        copy "neither $LEADER nor the archive has the WAL at $(lsn "$1")"
        exec "$SELF" follow
    fi
    leader_sql "$(free_slot)"
    # Only a restart lets the server give up a timeline that it was about to enter.
    ((TIMELINE == LEADER_TIMELINE)) || stop_server 60000
    fail "the server does not stream from $LEADER: see $LOG"
}

# Prints a statement. A connection from before a crash of this host may hold the slot, or the slot has passed its limit.
free_slot() {
    local slot="from pg_get_replication_slots() where slot_name = '$SLOT'"
    echo "do \$\$ begin
        perform pg_terminate_backend(active_pid, 5000) $slot
            and active_pid in (select pid from pg_stat_get_wal_senders());
        perform pg_drop_replication_slot(slot_name) $slot and wal_status = 'lost';
    end \$\$"
}
