# Stops a standby from receiving WAL, and finds its final position.
# Other files use variables of this one. A test checks them together.
# shellcheck shell=bash disable=SC2034

# Whether the server is a standby that replays all its WAL at once. One that somebody else has started may not.
REPLAYS_ALL="pg_is_in_recovery()"
for setting in "${FULL_REPLAY[@]}"; do REPLAYS_ALL+=" and current_setting('${setting%=*}') = '${setting#*=}'"; done

# Waits until RECEIVED is final on a detached standby. After a start, only the replay finds the end of the local WAL.
# A replay that has paused at a recovery target must not resume, because that would promote the server.
AWAIT_DETACHED="do \$\$ begin
    if not ($REPLAYS_ALL) then return; end if;
    if current_setting('primary_conninfo') <> '' then
        raise 'the server is no detached standby: look for errors in the view pg_file_settings';
    end if;
    perform pg_wal_replay_resume();
    loop
        $UNBLOCK_REPLAY;
        exit when not exists (select from pg_stat_get_activity(null) where backend_type = 'walreceiver')
            and (pg_last_wal_receive_lsn() is not null or $IS_STARVED);
        perform pg_sleep(0.005);
    end loop;
end \$\$"

# Sets OFFSET, REPLAYED_OFFSET and OWN_LIMITS, after these statements. Returns 1 if the server gives no session, and 2
# if it does not replay all its WAL.
ask_standby() {
    local replays_all
    ask 0 "$@" "select $REPLAYS_ALL, $RECEIVED, $REPLAYED $LIMIT_COLUMNS" || return 1
    read -r replays_all OFFSET REPLAYED_OFFSET OWN_LIMITS <<<"$ANSWER"
    [[ $replays_all == t ]] || return 2
}

# Leaves a running standby that receives no WAL, and sets the variables of ask_standby.
seal() {
    local status=0
    detach
    start_standby
    ask_standby "$AWAIT_DETACHED" || status=$?
    if ((status == 2)) || { ((status == 1)) && ! was_started_detached; }; then
        say "restarts the server to find the end of its WAL"
        stop_server 60000
        start_standby
        status=0
        ask_standby "$AWAIT_DETACHED" || status=$?
    fi
    ((status != 2)) || fail "the server is no standby that replays all its WAL"
    ((status == 0)) || read_final_position
}

was_started_detached() { [[ -e $NOTES.detached && $(<"$NOTES.detached") == "$POSTMASTER" ]]; }

# For a server that gives no session. It has received nothing since its start, so its files have the answer.
read_final_position() {
    local source
    source=$(configured primary_conninfo)
    [[ ! $source ]] || fail "the server is no detached standby: remove primary_conninfo from the files in $ETC"
    scan_new_wal
    ((OFFSET >= $(offset_of "$(control 'Minimum recovery ending location')"))) ||
        fail "the WAL ends at $(lsn "$OFFSET"), before the data is consistent"
    # Unknown limits count as too low.
    REPLAYED_OFFSET=$OFFSET OWN_LIMITS=${LIMITS[*]/*/0}
}

# Commits wait for this replica, so it does not ask again what it has told for the election.
recall_final_position() {
    local teller
    is_running && { read -r teller OFFSET OWN_LIMITS && read -r REPLAYED_OFFSET; } <"$NOTES.final" &&
        [[ $teller == "$POSTMASTER" ]]
} 2>/dev/null

# Waits until a sealed standby has replayed all that it can, and updates REPLAYED_OFFSET.
await_replay() {
    local await="do \$\$ begin loop
        perform pg_wal_replay_resume();
        $UNBLOCK_REPLAY;
        exit when $REPLAYED >= $OFFSET or $IS_STARVED;
        perform pg_sleep(0.005);
    end loop; end \$\$"
    if ask 0 "$await" "select $REPLAYED"; then
        REPLAYED_OFFSET=$ANSWER
    else
        until is_replay_idle || is_stopped; do sleep 0.1; done
        read_final_position
    fi
}

# This host was elected for its position. A promotion at an earlier one would make the other hosts rewind their commits.
require_full_replay() {
    local reported=$OFFSET
    ((REPLAYED_OFFSET < reported)) || return 0
    await_replay
    read_timeline
    if ((REPLAYED_OFFSET >= reported)) || is_partial_record "$REPLAYED_OFFSET" "$reported"; then return; fi
    rm -f "$STATE/in-sync"
    fail "the server has received WAL up to $(lsn "$reported"), but its replay ends at $(lsn "$REPLAYED_OFFSET")." \
        "It cannot lead until it is in sync again: see $LOG"
}

# A standby aims at a timeline once it has the history file. A promotion would name that timeline as its parent, even
# without any of its WAL, and replicas could not follow such a history. Only a restart changes the aim.
forget_later_timelines() {
    local file later=()
    read_timeline
    for file in "$DATA"/pg_wal/????????.history; do
        if ((16#${file: -16:8} > TIMELINE)); then later+=("$file"); fi
    done
    ((${#later[@]})) || return 0
    say "restarts the server, which has no WAL of the timelines after $TIMELINE"
    stop_server 60000
    rm "${later[@]}"
    seal
}
