# The settings, slots and rights that depend on the server's role.

# A replica stops its replay if one of these is below the primary's. The control file has other names for them.
LIMITS=(max_connections max_worker_processes max_wal_senders max_prepared_transactions max_locks_per_transaction)
CONTROL_LIMITS=(max_connections max_worker_processes max_wal_senders max_prepared_xacts max_locks_per_xact)
printf -v LIMIT_COLUMNS ", current_setting('%s')" "${LIMITS[@]}"

# A recovery target or a delay would keep a standby from replaying commits that it has confirmed. These options override
# all files.
FULL_REPLAY=(recovery_target{,_lsn,_name,_time,_xid}'=' recovery_target_timeline=latest recovery_min_apply_delay=0)

# What the role headcount needs for pg_rewind and for the size of a copy. No replica may be there to confirm it.
GRANTS="set synchronous_commit = local;
    grant pg_checkpoint, pg_read_all_stats to headcount;
    grant connect on database postgres to headcount;
    grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
        pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) to headcount"

# configured NAME OPTION..: prints a setting as the files have it.
configured() { "$BIN/postgres" -C "$1" --config-file="$ETC/postgresql.conf" -c log_min_messages=fatal "${@:2}"; }

# Prints options that raise the LIMITS to those in the WAL, and to the arguments.
raised_limits() {
    local primary=("$@") i needed own
    for i in "${!LIMITS[@]}"; do
        needed=$(control "${CONTROL_LIMITS[i]} setting")
        ((needed >= ${primary[i]-0})) || needed=${primary[i]}
        own=$(configured "${LIMITS[i]}")
        ((own < needed)) || continue
        say "raises ${LIMITS[i]} from $own to the primary's $needed: set it in $ETC/postgresql.conf, too." \
            "To lower it, pause the group and restart the primary first"
        printf -- '-c %s=%s ' "${LIMITS[i]}" "$needed"
    done
}

slot_of() {
    local name=${1,,}
    name=headcount_${name//[^a-z0-9]/_}
    echo "${name:0:63}"
}

# Prints a statement. The primary and the replica both run it, in any order.
create_slot() {
    echo "do \$\$ begin perform pg_create_physical_replication_slot('$1', true);
          exception when duplicate_object then null; end \$\$"
}

# Receives no WAL, also not from the archive: a former primary must not meet a newer timeline before its rewind.
# Queries do not hold up the replay, for which a promotion waits.
detach() {
    set_role "primary_conninfo = ''" "restore_command = ''" "max_standby_streaming_delay = 0" \
        "max_standby_archive_delay = 0"
}

# Sets UPSTREAM to the host that the server is told to stream from.
is_attached() { [[ -e $ROLE && $(<"$ROLE") =~ \'host=([^ ]+) ]] && UPSTREAM=${BASH_REMATCH[1]}; }

# Sets QUORUM to this host's value of synchronous_standby_names.
find_quorum() {
    local host others=''
    for host in "${MEMBERS[@]}"; do
        [[ $host == "$NAME" ]] || others+=${others:+, }\"$host\"
    done
    QUORUM=''
    ((SYNC == 0)) || QUORUM="ANY $SYNC ($others)"
}

set_role() {
    local text
    find_quorum
    printf -v text '\n%s' "synchronous_standby_names = '$QUORUM'" "$@"
    text="# headcount-postgres replaces this file at each change of the primary.$text"
    if [[ ! -e $ROLE || $(<"$ROLE") != "$text" ]]; then write "$ROLE" "$text"; fi
    clear_overrides
    signal HUP
}

# postgresql.auto.conf overrides all other files. ALTER SYSTEM, pg_basebackup and backup tools write to it.
clear_overrides() {
    local file=$DATA/postgresql.auto.conf restore text
    local ours='(primary_conninfo|primary_slot_name|synchronous_standby_names|restore_command|recovery_target[a-z_]*)'
    [[ -e $file ]] || return 0
    text=$'\n'$(<"$file")
    [[ ${text,,} =~ $'\n'[[:blank:]]*${ours}[[:blank:]=] ]] || return 0
    if restore=$(grep -i '^\s*restore_command' "$file"); then
        write "$ETC/conf.d/restore-command.conf" "$restore"
        say "moves restore_command to $ETC/conf.d/restore-command.conf"
    fi
    write "$file" "$(sed -E "s/^\s*${ours}[[:blank:]=]/# &/I" "$file")"
    say "has commented out the replication settings and recovery targets in $file"
}
