# Rewinds or replaces data that cannot follow the leader. Nothing is deleted but an unfinished copy.

# A disk keeps this much free beside a copy, for the WAL that follows.
SPARE_BYTES=$((64 << 20))

# rewind FORK END: takes back the WAL between these offsets. Leaves the server stopped.
rewind() {
    local command=("$BIN/pg_rewind" --target-pgdata="$DATA" --source-server="$SOURCE"
        --config-file="$ETC/postgresql.conf" --no-ensure-shutdown) output
    if ! can_rewind; then
        copy "the data has diverged at $(lsn "$1"), and cannot be rewound without checksums or wal_log_hints"
        return
    fi
    keep_wal "$1" "$2"
    # pg_rewind reads the timelines and the end of the WAL from the control files.
    remote_sql checkpoint
    ask 0 checkpoint || true
    stop_server 600000
    attach
    [[ ! $(configured restore_command) ]] || command+=(--restore-target-wal)
    write "$STATE/rewinding"
    if output=$("${command[@]}" 2>&1) && [[ -e $DATA/backup_label ]]; then
        remove_later_segments
        write "$STATE/recovering" "$LEADER_TIMELINE"
        rm -f "$STATE/rewinding" "$STATE/by-hand"
        say "has rewound the data to $(lsn "$1")"
        return
    fi
    # It changes nothing before it has found the fork. These faults pass, and a copy may take hours.
    if [[ $output != *'servers diverged'* && $output =~ connection|'permission denied' ]]; then
        rm "$STATE/rewinding"
        fail "$output"
    fi
    copy "the rewind has failed (${output//$'\n'/; })"
}

# pg_rewind keeps the file in which the timelines fork. After a promotion by hand, that file has a later timeline than
# the leader's, and would pass for this server's timeline.
remove_later_segments() {
    local file
    for file in "$DATA"/pg_wal/0???????????????????????; do
        if ((16#${file: -24:8} > LEADER_TIMELINE)); then rm "$file"; fi
    done
    sync "$DATA/pg_wal/"
}

# keep_wal FORK END. A second attempt uses the same folder.
keep_wal() {
    local folder size file number files=()
    folder=$DATA.diverged-$TIMELINE-$(lsn "$1" | tr / -)
    size=$(control 'Bytes per WAL segment')
    for file in "${SEGMENTS[@]}"; do
        number=$(((16#${file: -16:8} << 32) / size + 16#${file: -8}))
        if ((number >= $1 / size && number <= ($2 - 1) / size)); then files+=("$file"); fi
    done
    require_room "the diverged WAL" <<<"$((${#files[@]} * size)) $folder"
    mkdir -p "$folder"
    cp "${files[@]}" "$DATA"/pg_wal/*.history "$folder"
    sync "$folder"/* "$folder" "${folder%/*}"
    say "DIVERGED: $LEADER lacks the WAL from $(lsn "$1") to $(lsn "$2"). It is kept in $folder"
}

# require_room PURPOSE: reads lines with a number of bytes and the path that they go to.
require_room() {
    local bytes path free disk
    local -A needed
    while read -r bytes path; do
        until [[ -e $path/ ]]; do path=${path%/*}; done
        read -r free disk < <(df --block-size=1 --output=avail,target "$path/" | tail -n 1)
        bytes=$((${needed[$disk]-$SPARE_BYTES} + bytes))
        needed[$disk]=$bytes
        ((free >= bytes)) || fail "NO ROOM for $1: $disk has $((free >> 20)) MiB free, and needs $((bytes >> 20))." \
            "The data stays as it is until you make room"
    done
}

# copy REASON: replaces the data by the leader's. Leaves the server stopped.
copy() {
    local sizes folders folder options=()
    discard_unfinished_copy
    sizes=$(remote_sql "select pg_tablespace_size(oid), coalesce(nullif(pg_tablespace_location(oid), ''), '$DATA.copy')
                        from pg_tablespace")
    require_room "a copy of $LEADER ($1)" <<<"$sizes"
    say "copies $LEADER, because $1"
    set_aside
    mapfile -t folders < <(cut -d ' ' -f 2- <<<"$sizes" | sort -u)
    if [[ -e $STATE/wal-folder ]]; then
        folders+=("$(<"$STATE/wal-folder")")
        options=(--waldir="${folders[-1]}")
    fi
    for folder in "${folders[@]}"; do
        is_empty "$folder" || fail "the copy needs $folder, which is not empty: move it away"
    done
    write "$STATE/copying" "${folders[@]}"
    remote_sql "$(free_slot)" "$(create_slot "$SLOT")"
    "$BIN/pg_basebackup" --dbname="$SOURCE" --no-password --pgdata="$DATA.copy" --slot="$SLOT" --checkpoint=fast \
        --no-manifest "${options[@]}"
    : >"$DATA.copy/standby.signal"
    mv -T "$DATA.copy" "$DATA"
    rm "$STATE/copying"
    sync "${DATA%/*}" "$STATE"
}

# Its folders were empty when it began.
discard_unfinished_copy() {
    local folder
    if [[ ! -e $STATE/copying ]] || has_data; then return; fi
    say "discards an unfinished copy"
    while read -r folder; do
        [[ ! -d $folder ]] || find "$folder/" -mindepth 1 -delete
    done <"$STATE/copying"
    rm "$STATE/copying"
}

# Renames the data, with its tablespaces and its WAL, so that a server can still be started on it.
set_aside() {
    local suffix link folder links=() folders=("$DATA")
    suffix=old-$(date -u +%Y%m%dT%H%M%SZ)
    for link in "$DATA"/pg_tblspc/* "$DATA/pg_wal"; do
        if [[ -L $link ]]; then links+=("${link#"$DATA"}") folders+=("$(realpath "$link")"); fi
    done
    for folder in "${folders[@]}"; do require_renamable "$folder"; done
    stop_server 60000
    rm -f "$STATE/in-sync"
    sync "$STATE"
    if [[ -L $DATA/pg_wal ]]; then write "$STATE/wal-folder" "${folders[-1]}"; fi
    if ! is_empty "$DATA"; then
        say "the old data is kept in $DATA.$suffix"
        mv -T "$DATA" "$DATA.$suffix"
    fi
    for link in "${links[@]/#/$DATA.$suffix}"; do
        folder=$(realpath "$link")
        mv -T "$folder" "$folder.$suffix"
        ln -sfT "$folder.$suffix" "$link"
    done
    rm -f "$STATE"/{rewinding,recovering,standby,by-hand}
}
