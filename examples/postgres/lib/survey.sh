# Keeps a host ready for a failover: it can log in to each other host, and a replica retains the WAL that the other
# replicas need.
# shellcheck shell=bash

# survey MODE: leaves its warnings in $SURVEY.
survey() {
    local host answer followed='' problems=''
    if [[ $1 == streaming ]] && is_attached; then followed=$UPSTREAM; fi
    for host in "${MEMBERS[@]}"; do
        [[ $host != "$NAME" ]] || continue
        connect_to "$host"
        if answer=$(remote_sql "select coalesce(json_object_agg(slot_name, restart_lsn), '{}')
                                from pg_replication_slots" 2>&1); then
            if [[ $host == "$followed" ]] && ! answer=$(sql "$(keep_slots "$host" "${answer##*$'\n'}")" 2>&1); then
                problems+="this replica cannot keep WAL for the others ($(reason_in "$answer")); see $LOG"$'\n'
            fi
            # pg_hba.conf has separate rules for physical replication.
            if answer=$("$BIN/psql" "${PSQL[@]}" --dbname="$SOURCE replication=true" -c IDENTIFY_SYSTEM 2>&1); then
                continue
            fi
        fi
        if "$BIN/pg_isready" -q -h "$host" -U headcount -d postgres; then
            problems+="$host refuses the role headcount ($(reason_in "$answer")), so this host cannot follow it"
            problems+="; check pg_hba.conf and PASSWORD on $host"$'\n'
        fi
    done
    echo "$problems" >"$SURVEY"
}

# keep_slots PRIMARY [POSITIONS]: prints a statement that gives this replica a slot for each other replica, so that it
# can serve them after a promotion. POSITIONS are those of the primary's slots, as JSON. A host without a position
# needs a copy in any case.
keep_slots() {
    local host wanted='' positions=null stale=false
    for host in "${MEMBERS[@]}"; do
        [[ $host == "$NAME" || $host == "$1" ]] || wanted+=${wanted:+,}$(slot_of "$host")
    done
    [[ ! ${2-} ]] || positions="'$2'"
    # A former primary's own failover slot would keep the server from synchronizing the new primary's.
    ((${CLUSTER%/*} < 17)) || stale="failover and not synced and positions -> slot_name::text is not null"
    # The xmin of a former primary's slot would keep the new primary from removing dead rows.
    echo "do \$\$ declare wanted name[] = '{$wanted}'; positions json = $positions; begin
        if not pg_is_in_recovery() then return; end if;
        perform pg_drop_replication_slot(slot_name) from pg_replication_slots where not active and ($stale
            or starts_with(slot_name, 'headcount_')
                and (slot_name <> all (wanted) or restart_lsn is null or wal_status = 'lost' or xmin is not null
                     or catalog_xmin is not null));
        perform pg_create_physical_replication_slot(slot, true) from unnest(wanted) slot
            where slot not in (select slot_name from pg_replication_slots);
        perform pg_replication_slot_advance(slot_name, target)
            from pg_replication_slots, least((positions ->> slot_name::text)::pg_lsn, pg_last_wal_replay_lsn()) target
            where positions is not null and slot_name = any (wanted) and not active and target > restart_lsn;
    end \$\$"
}
