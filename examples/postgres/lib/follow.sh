# --on-follow: makes this host a replica of the leader, whatever its data is. It may be killed at any line.

# A replica that gets no WAL in this many looks, ten a second, is stuck.
STUCK_LOOKS=50

on_follow() {
    LEADER=${HEADCOUNT_LEADER:?} SLOT=$(slot_of "$NAME")
    connect_to "$LEADER"
    announce "$LEADER"
    if ! has_data; then
        ask_leader
        copy "this host has no data"
    elif [[ -e $STATE/rewinding ]]; then
        ask_leader
        copy "a rewind was interrupted"
    elif [[ -e $STATE/recovering || -e $DATA/backup_label ]] && ! is_consistent; then
        ask_leader
        resume_recovery
    else
        reuse_data
    fi
    attach
    start_standby "${LEADER_LIMITS[@]}"
    catch_up
    rm -f "$STATE"/{recovering,copying,by-hand}
    mark_as_standby
    note_timeline
    [[ -e $STATE/in-sync ]] || write "$STATE/in-sync"
    rm -f "$SURVEY"
    # The survey repeats this, and reports a failure.
    (ask 0 "$(keep_slots "$LEADER")") || true
    say "streams from $LEADER"
}

attach() {
    : >"$NOTES.final"
    : >"$NOTES.detached"
    set_role "primary_conninfo = '$SOURCE application_name=$NAME'" "primary_slot_name = '$SLOT'"
}

# Gets a slot at the leader, waits for its promotion, and sets the variables LEADER_*.
ask_leader() {
    local answer system limits free=''
    if is_stopped || ! is_attached; then free=$(free_slot); fi
    answer=$(remote_sql "$free" "$(create_slot "$SLOT")" "$(await_promotion)" "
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
    is_standby || stop_server 0
    mark_as_standby
    if ! { is_ready && is_attached && [[ $UPSTREAM == "$LEADER" ]] && ask_standby; }; then
        recall_final_position || seal
    fi
    remove_placeholders
    ask_leader
    if has_false_history; then
        copy "it was promoted by hand, and its WAL cannot be told from the leader's"
        return
    fi
    rewind_if_diverged
    read -ra own <<<"$OWN_LIMITS"
    for i in "${!LIMITS[@]}"; do
        ((own[i] >= LEADER_LIMITS[i])) || stop_server 60000
    done
}

# A server that became a primary without a lease may have written to a timeline whose number the leader has used, too.
# Neither the histories nor pg_rewind would show that.
has_false_history() {
    [[ -e $STATE/by-hand ]] || return 1
    local known=$(($(<"$STATE/by-hand") + 0))
    read_timeline
    ((TIMELINE <= known || LEADER_TIMELINE > known))
}

rewind_if_diverged() {
    local history='' fork
    read_timeline
    ((TIMELINE == 1)) || history=$(<"$DATA/$(history_file "$TIMELINE")")
    fork=$(fork_of "$history"$'\n'"$TIMELINE $(lsn "$OFFSET")" "$LEADER_HISTORY")
    ((OFFSET > fork)) || return 0
    # The rest may be half a record, which does not count. The replay tells.
    seal
    await_replay
    ((REPLAYED_OFFSET <= fork)) || rewind "$fork" "$REPLAYED_OFFSET"
}

# Waits until the server streams on the leader's timeline, and has all that the leader had at the start.
catch_up() {
    local streams starved offset last=0 looks=0 told=$SECONDS
    while ((looks < STUCK_LOOKS)); do
        sleep 0.1
        ask 0 "select $IS_STREAMING, $IS_STARVED, $RECEIVED" || observe_without_session
        read -r streams starved offset <<<"$ANSWER"
        if [[ $streams == t ]] && ((offset >= LEADER_OFFSET)); then
            read_timeline
            ((TIMELINE != LEADER_TIMELINE)) || return 0
        fi
        if ((offset > last)); then
            last=$offset looks=0
        elif [[ $starved == t ]]; then
            looks=$((looks + 1))
        fi
    done
    read_timeline
    unstick "$offset"
}

# Sets ANSWER as the query of catch_up would, from the leader's view and from the files.
observe_without_session() {
    if ! is_consistent; then
        tell_of_recovery
        ANSWER='f f 0'
        return
    fi
    ANSWER=$(remote_sql "select state = 'streaming', false, flush_lsn - '0/0' from pg_stat_replication
        where flush_lsn is not null and pid = (select active_pid from pg_replication_slots where slot_name = '$SLOT')")
    [[ ! $ANSWER ]] || return 0
    scan_new_wal
    if is_replay_idle; then ANSWER="f t $OFFSET"; else ANSWER="f f $OFFSET"; fi
}

# Removes what may keep the server from streaming at this offset, and fails, so that the hook runs again.
unstick() {
    local segment is_gone=f
    segment=$(segment_of "$1" "$LEADER_HISTORY" "$(control 'Bytes per WAL segment')")
    [[ ! $segment ]] || is_gone=$(remote_sql "select size is null from pg_stat_file('pg_wal/$segment', true)")
    if [[ $is_gone == t ]]; then
        copy "neither $LEADER nor the archive has the WAL at $(lsn "$1")"
        exec "$SELF" follow
    fi
    remote_sql "$(free_slot)"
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
