# Prepares this host, and becomes `headcount lead`.

run() {
    local hook rule=(--sync "$SYNC")
    [[ -O $ETC ]] || refuse "run this as the owner of $ETC, usually postgres"
    # A host that may have led must get to its demotion, even without voters or with a full disk.
    if [[ -e $STATE/lead && -e $STATE/system ]]; then
        configure &
        wait $! || say "goes on with the settings that it has"
    else
        enrol
    fi
    ((SYNC > 0)) || rule=(--max-lag "$MAX_LAG")
    printf -v hook 'exec %q' "$SELF"
    # A promotion replays all received WAL first. Checks have a time limit of their own.
    exec headcount lead --group "$GROUP" --lease "$LEASE" --state "$STATE/lead" \
        --hosts "$(IFS=, && echo "${MEMBERS[*]}")" "${rule[@]}" --command-timeout 1h --follow-timeout 720h \
        --position "$hook position" --check "$hook check" --on-promote "$hook promote" \
        --on-demote "$hook demote" --on-follow "$hook follow" --fence "$hook fence"
}

# The first start. It stops no server.
enrol() {
    inspect
    mkdir -p "$STATE"
    agree_on_identity
    if [[ -e $STATE/creating ]] || ! has_data; then admit_clients; fi
    configure
    if [[ -e $STATE/creating ]]; then
        detach
        # The server must be no child of `headcount lead`, which would leave it a zombie.
        (start_server '')
    fi
    if has_data && [[ ! -e $DATA/standby.signal && ! -e $DATA/backup_label ]]; then
        is_ready || refuse "start the server if it is the primary; if it is not, create $DATA/standby.signal"
        create_role
        write "$STATE/in-sync"
    fi
}

inspect() {
    local setting
    printf '%s' "${CONFIG_WARNINGS-}" >&2
    require_renamable "$DATA"
    grep -q "^ *include_dir *=\? *'conf.d'" "$ETC/postgresql.conf" ||
        refuse "end $ETC/postgresql.conf with: include_dir = 'conf.d'"
    refuse_unsafe_settings
    has_data || return 0
    can_rewind || say "this server CANNOT REWIND: it has neither checksums nor wal_log_hints, so a former primary" \
        "copies all data. Set wal_log_hints = on on all hosts, and restart their servers"
    [[ $(configured archive_mode) != always ]] || refuse "set archive_mode = on, so that only the primary archives"
    [[ $(configured wal_level) != minimal ]] || refuse "set wal_level = replica, and restart the server"
    for setting in ssl hot_standby; do
        [[ $(configured $setting) == on ]] || refuse "set $setting = on in $ETC/postgresql.conf"
    done
    if "$BIN/pg_isready" -q -t 60; then
        is_running || refuse "the server at port $PGPORT does not run in $DATA as this user"
        sql '' || refuse "begin $ETC/pg_hba.conf with: local all postgres peer"
        [[ $(sql 'show listen_addresses') != localhost ]] ||
            refuse "no other host reaches this server: set listen_addresses = '*', and restart it"
    fi
}

# The early form of the audit, which later asks the running server.
refuse_unsafe_settings() {
    local setting file later=() found
    local ours='^\s*(synchronous_standby_names|primary_conninfo|primary_slot_name)\b'
    for file in "$ETC"/conf.d/*.conf; do
        if [[ $file > $ROLE ]]; then later+=("$file"); fi
    done
    found=$(sed "1,/^ *include_dir *=\? *'conf.d'/s/.*//" "$ETC/postgresql.conf" |
        grep -HinoE --label="$ETC/postgresql.conf" "$ours" - "${later[@]}") || true
    [[ ! $found ]] || refuse "remove ${found//$'\n'/ and }, which would override $ROLE"
    found=$(configured recovery_min_apply_delay) || refuse "PostgreSQL cannot read its settings in $ETC"
    [[ $found == 0 ]] || refuse "remove recovery_min_apply_delay: a delayed replica cannot be one of the HOSTS"
    for setting in "${FULL_REPLAY[@]}"; do
        # This leaves out postgresql.auto.conf, from which clear_overrides removes the targets.
        [[ $(configured "${setting%=*}" -c "data_directory=$ETC") == "${setting#*=}" ]] ||
            refuse "remove ${setting%=*} from the files in $ETC: a replica must replay all WAL"
    done
    ((SYNC > 0)) || return 0
    [[ $(configured synchronous_commit) =~ ^(on|remote_apply)$ ]] ||
        refuse "set synchronous_commit = on, or accept lost commits with SYNC=0 in $CONFIG"
    [[ $(configured fsync) == on ]] || refuse "set fsync = on, or accept lost commits with SYNC=0 in $CONFIG"
}

# Reads or sets the group's system identifier. Waits for the voters.
group_system() {
    local answer told=''
    until answer=$(headcount value "$GROUP" system "$@" 2>&1); do
        [[ $answer == "$told" ]] || say "waits for the voters: $answer"
        told=$answer
        sleep 0.5
    done
    echo "$answer"
}

agree_on_identity() {
    local system own told=''
    until has_data; do
        system=$(group_system)
        [[ ! $system ]] || break
        if may_create; then
            create
        else
            [[ $told ]] || say "waits until a host with data joins, or ${MEMBERS[0]} creates the database"
            told=1
            sleep 0.5
        fi
    done
    if has_data; then
        own=$(control 'Database system identifier')
        system=$(group_system "$own" --if-absent)
        [[ $own == "$system" ]] || refuse "$DATA has the database $own, but the group $GROUP has $system." \
            "Stop the server and move the folder away, and this host copies the primary"
    fi
    write "$STATE/system" "$system"
}

# A server on another host may be about to be taken over.
may_create() {
    local host status
    [[ $NAME == "${MEMBERS[0]}" ]] || return 1
    for host in "${MEMBERS[@]:1}"; do
        status=0
        "$BIN/pg_isready" -q -t 15 -h "$host" || status=$?
        ((status == 2)) || return 1
    done
}

create() {
    local options
    read -ra options <<<"$INITDB"
    is_empty "$DATA" || refuse "$DATA has files, but no database: move it away"
    say "creates the database"
    rm -rf "$STATE/initdb"
    "$BIN/initdb" --data-checksums --auth=reject "${options[@]}" "$STATE/initdb" >/dev/null ||
        refuse "initdb has failed: check INITDB in $CONFIG"
    rm "$STATE"/initdb/{postgresql,pg_hba,pg_ident}.conf
    write "$STATE/creating"
    mv -T "$STATE/initdb" "$DATA"
    sync "${DATA%/*}"
}

admit_clients() {
    local line="hostssl all all $NETWORK scram-sha-256"
    grep -qxF "$line" "$ETC/pg_hba.conf" || echo "$line" >>"$ETC/pg_hba.conf"
}

configure() {
    local setting rules defaults=() password=${PASSWORD//\\/\\\\}
    # wal_keep_size lets a replica serve the others after its promotion. Without restart_after_crash, a server that
    # keeps crashing loses its seat.
    for setting in "listen_addresses = '*'" 'max_slot_wal_keep_size = 10GB' 'wal_keep_size = 256MB' \
        'wal_retrieve_retry_interval = 1s' 'restart_after_crash = off'; do
        grep -q "^ *${setting%% *}\b" "$ETC/postgresql.conf" || defaults+=("$setting")
    done
    write "$DEFAULTS" '# Defaults of headcount-postgres. Override them in another file of this folder.' "${defaults[@]}"
    write "$ETC/headcount.pgpass" "*:*:*:headcount:${password//:/\\:}"
    rules=$(sed '/# headcount-postgres$/d' "$ETC/pg_hba.conf")
    write "$ETC/pg_hba.conf" "hostssl replication,postgres headcount $NETWORK scram-sha-256 # headcount-postgres" \
        "$rules"
    # A former primary must not start with its host.
    sed -i 's/^auto\b/manual/' "$ETC/start.conf"
    signal HUP
}

# The password is in no command line and in no log.
create_role() {
    sql <<END
set synchronous_commit = local;
set password_encryption = 'scram-sha-256';
set log_statement = none;
set log_min_duration_statement = -1;
set log_min_error_statement = panic;
select 'create role headcount' where to_regrole('headcount') is null \gexec
alter role headcount login replication password '${PASSWORD//\'/\'\'}';
$GRANTS;
END
}
