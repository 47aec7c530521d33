# Positions in the WAL, and timelines. An offset is an LSN as a decimal number.

REPLAYED="pg_last_wal_replay_lsn() - '0/0'"
RECEIVED="greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'"
WRITTEN="pg_current_wal_flush_lsn() - '0/0'"
IS_STREAMING="exists (select from pg_stat_get_wal_receiver() where status = 'streaming')"
# The replay has used up all WAL that it can get.
IS_STARVED="exists (select from pg_stat_get_activity(null) where wait_event = 'RecoveryRetrieveRetryInterval')"

# A replay that waits for a query reads neither its settings nor a request to promote. So this ends open transactions.
UNBLOCK_REPLAY="perform pg_stat_clear_snapshot();
    if exists (select from pg_stat_get_activity(null) where backend_type = 'startup'
               and (wait_event like 'RecoveryConflict%' or wait_event_type in ('Lock', 'BufferPin'))) then
        perform pg_terminate_backend(pid) from pg_stat_get_activity(null)
        where backend_type = 'client backend' and xact_start is not null and pid <> pg_backend_pid();
    end if"

# Waits until RECEIVED is final on a detached standby. After a start, only the replay finds the end of the local WAL.
AWAIT_DETACHED="do \$\$ begin
    if current_setting('primary_conninfo') <> '' or not pg_is_in_recovery() then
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

# Prints a statement that waits for a promotion, and repeats $1 meanwhile. pg_promote() looks only ten times a second.
await_promotion() {
    echo "do \$\$ begin while pg_is_in_recovery() loop ${1-null}; perform pg_sleep(0.005); end loop; end \$\$"
}

PLACEHOLDER='# This timeline was given to another host.'

lsn() { printf '%X/%X' $(($1 >> 32)) $(($1 & 0xFFFFFFFF)); }
history_file() { printf 'pg_wal/%08X.history' "$1"; }

# Sets OFFSET and OWN_LIMITS, after these statements.
ask_standby() {
    local answer
    answer=$(sql "$@" "select $RECEIVED $LIMIT_COLUMNS")
    OFFSET=${answer%% *} OWN_LIMITS=${answer#* }
}

# Sets SEGMENTS to the WAL files, and TIMELINE to that of the newest. The control file knows it only after a checkpoint.
read_timeline() {
    SEGMENTS=("$DATA"/pg_wal/0???????????????????????)
    ((${#SEGMENTS[@]})) || fail "$DATA/pg_wal has no WAL"
    TIMELINE=$((16#${SEGMENTS[-1]: -24:8}))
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
    start_standby
    ask_standby "$AWAIT_DETACHED"
}

# Makes the next promotion begin this timeline: PostgreSQL takes the first one without a history file. Two hosts that
# began the same timeline could not be told apart, neither by their positions nor by pg_rewind.
skip_to_timeline() {
    local skipped file
    read_timeline
    for ((skipped = TIMELINE + 1; skipped < $1; skipped++)); do
        file=$DATA/$(history_file "$skipped")
        [[ ! -e $file ]] || continue
        write "$file" "$PLACEHOLDER"
        say "SKIPS TIMELINE $skipped: take a new backup, since a restore from an older one may stop at this gap"
    done
}

# After an interrupted promotion, a standby would take the last placeholder for its target.
remove_placeholders() {
    local files=("$DATA"/pg_wal/*.history)
    while ((${#files[@]})) && [[ $(<"${files[-1]}") == "$PLACEHOLDER" ]]; do
        rm "${files[-1]}"
        unset 'files[-1]'
    done
}

# fork_of HISTORY HISTORY: prints the last offset that two servers have in common. A history has a line for each
# timeline, with its number and the LSN of its end.
fork_of() {
    local timeline end ends=() fork=0
    while read -r timeline end _; do
        [[ $timeline == [0-9]* ]] || continue
        end=$((16#${end%/*} << 32 | 16#${end#*/}))
        if [[ ${ends[timeline]-} ]]; then fork=$((end < ends[timeline] ? end : ends[timeline])); fi
        ends[timeline]=$end
    done <<<"$1"$'\n'"$2"
    echo "$fork"
}

# segment_of OFFSET HISTORY SEGMENT_BYTES: prints the file from which a server sends this offset, if it has written it.
# The last segment of a timeline is sent from the file of the next.
segment_of() {
    local timeline end found='' segment=$(($1 / $3))
    while read -r timeline end _; do
        [[ $timeline == [0-9]* ]] || continue
        end=$((16#${end%/*} << 32 | 16#${end#*/}))
        if [[ $found ]] || ((end / $3 > segment)); then
            found=$timeline
            break
        fi
        ((end <= $1)) || found=$timeline
    done <<<"$2"
    [[ ! $found ]] || printf '%08X%08X%08X' "$found" $(($1 >> 32)) $((($1 & 0xFFFFFFFF) / $3))
}
