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

# Prints a statement that waits for a promotion, and repeats $1 meanwhile. pg_promote() looks only ten times a second.
await_promotion() {
    echo "do \$\$ begin while pg_is_in_recovery() loop ${1-null}; perform pg_sleep(0.005); end loop; end \$\$"
}

PLACEHOLDER='# This timeline was given to another host.'

lsn() { printf '%X/%X' $(($1 >> 32)) $(($1 & 0xFFFFFFFF)); }
offset_of() { echo $((16#${1%/*} << 32 | 16#${1#*/})); }
history_file() { printf 'pg_wal/%08X.history' "$1"; }

# Sets SEGMENTS to the WAL files, and TIMELINE to that of the newest. The control file knows it only after a checkpoint.
read_timeline() {
    SEGMENTS=("$DATA"/pg_wal/0???????????????????????)
    ((${#SEGMENTS[@]})) || fail "$DATA/pg_wal has no WAL"
    TIMELINE=$((16#${SEGMENTS[-1]: -24:8}))
}

# segment_file OFFSET SEGMENT_BYTES: prints the path of the file that has this offset on TIMELINE.
segment_file() { printf '%s/pg_wal/%08X%08X%08X' "$DATA" "$TIMELINE" $(($1 >> 32)) $((($1 & 0xFFFFFFFF) / $2)); }

# Sets OFFSET to the end of the last whole record in pg_wal, without the server. Reads from the last checkpoint or the
# start of the timeline. An argument is a later offset at which a record is known to end.
scan_wal() {
    local size checkpoint timeline end first last output
    read_timeline
    size=$(control 'Bytes per WAL segment')
    checkpoint=$(offset_of "$(control 'Latest checkpoint location')")
    OFFSET=$((checkpoint > ${1-0} ? checkpoint : ${1-0}))
    if ((TIMELINE > 1)); then
        while read -r timeline end _; do
            [[ $timeline == [0-9]* ]] || continue
            end=$(offset_of "$end")
            ((end <= OFFSET)) || OFFSET=$end
        done <"$DATA/$(history_file "$TIMELINE")"
    fi
    first=$(segment_file "$OFFSET" "$size")
    if [[ -e $first ]]; then
        # Without a last file, pg_waldump waits for the next one, and then prints no result.
        for last in "${SEGMENTS[@]}"; do
            [[ $last < $first ]] && continue
            end=$(((16#${last: -16:8} << 32) + (16#${last: -8} + 1) * size))
            [[ -e $(segment_file "$end" "$size") ]] || break
        done
        # It ends with an error where the WAL ends.
        output=$("$BIN/pg_waldump" --stats --start="$(lsn "$OFFSET")" "$first" "$last" 2>&1) || true
        if [[ $output =~ 'WAL statistics between '[0-9A-F/]+' and '([0-9A-F/]+) ]]; then
            OFFSET=$(offset_of "${BASH_REMATCH[1]}")
        elif [[ $output != *'could not find a valid record after'* ]]; then
            fail "cannot find the end of the WAL: $output"
        fi
    fi
    ((OFFSET > checkpoint)) || fail "$DATA/pg_wal lacks the last checkpoint, at $(lsn "$checkpoint")"
}

# Like scan_wal, for a running server. Reads only what is new since the last call.
scan_new_wal() {
    local server timeline known=0
    read_timeline
    read -r server timeline known 2>/dev/null <"$NOTES.scanned" || true
    [[ ${server-} == "$POSTMASTER" && $timeline == "$TIMELINE" ]] || known=0
    scan_wal "$known"
    echo "$POSTMASTER $TIMELINE $OFFSET" >"$NOTES.scanned" || true
}

# is_partial_record START END: whether the WAL between these offsets is less than one record.
is_partial_record() {
    local start=$1 size page length
    size=$(control 'Bytes per WAL segment') page=$(control 'WAL block size')
    # A page header has 40 bytes at the start of a segment, and 24 elsewhere. A record begins with its length.
    ((start % page)) || start=$((start + (start % size ? 24 : 40)))
    ((start < $2)) || return 0
    length=$(od --address-radix=n --format=u4 --skip-bytes=$((start % size)) --read-bytes=4 \
        "$(segment_file "$start" "$size")") || return 1
    ((start + length + (length / (page - 40) + 1) * 40 > $2))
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
