# Reports what would make a failover fail, wait or lose commits. `headcount doctor` shows these warnings.
# This file shares variables with others. A test checks them together.
# shellcheck shell=bash disable=SC2034,SC2153

# A replay that is further behind than this is reported.
REPLAY_LAG_SECONDS=5

# A replica is reported if it has not confirmed WAL that the primary wrote this long ago.
CONFIRM_SECONDS=5

SURVEY_INTERVAL_SECONDS=10

# Each line is a problem, a semicolon and the remedy.
warn() {
    local line
    while read -r line; do
        [[ ! $line ]] || say "headcount-warning: $line"
    done <<<"$1"
}

# Sets AUDIT to a column that has the server's problems, with tabs between them. A problem that begins with `!` keeps a
# replica from leaving its primary.
find_audit() {
    local names="${FULL_REPLAY[*]%=*}" has_role=false
    [[ ! -e $ROLE ]] || has_role=true
    find_quorum
    AUDIT="(with entries as (
            select *, lower(name) as key, format('%s:%s', sourcefile, sourceline) as place,
                seqno = max(seqno) over (partition by lower(name)) as is_last,
                max(seqno) filter (where sourcefile like '%/${ROLE##*/}') over () as our_last
            from pg_show_all_file_settings())
        select string_agg(problem, E'\t') from (
            select format('a failover can lose commits, because %s is %L%s; remove that setting, and reload', key,
                current_setting(key),
                (select ' at ' || sourcefile || ':' || sourceline from pg_settings where name = key))
            from (values ('synchronous_standby_names', array['$QUORUM']), ('fsync', array['on']),
                         ('synchronous_commit', array['on', 'remote_apply'])) safe (key, allowed)
            where $SYNC > 0 and $has_role and current_setting(key) <> all (allowed)
            union all
            select 'a former primary cannot be rewound while full_page_writes is off on the new one; turn it on'
            where current_setting('full_page_writes') = 'off'
            union all
            select case when error = 'setting could not be applied'
                then format('the server would not start again, because %s at %s is invalid; correct it', key, place)
                else format('!the server cannot reload its settings (%s at %s); correct that line', error, place) end
            from entries where error is not null and sourcefile is not null
                and not exists (select from pg_settings where lower(name) = key and context = 'postmaster')
            union all
            select '!the server does not read $ROLE; restore include_dir in postgresql.conf'
            from entries having $has_role and max(our_last) is null and count(error) = 0
            union all
            select case when key = 'primary_conninfo' then '!' else '' end ||
                format('%s at %s overrides the value that a failover sets; move it above include_dir', key, place)
            from entries where seqno > our_last and sourcefile not like '%/postgresql.auto.conf'
                and key in ('primary_conninfo', 'primary_slot_name', 'restore_command')
            union all
            select format('%s at %s is not supported, because a replica must replay all WAL at once; remove it', key,
                place)
            from entries where is_last and key = any ('{${names// /,}}') and setting !~ '^(0 *[a-z]*|latest|)$'
        ) problems (problem))"
}

# report_problems PROBLEMS REPLAYED: fails on a replica that could not give its final position.
report_problems() {
    local problems=$1 blocks=''
    [[ ! $REFUSAL ]] || warn "the server refuses the health check ($REFUSAL), so its settings are not checked and a \
failover may fail; let the user postgres log in to the database postgres"
    if [[ ! -w ${ROLE%/*} || $(stat --file-system --format=%a/%b "${ROLE%/*}") == 0/[1-9]* ]]; then
        problems+=$'\t'"!a failover cannot write $ROLE; make its folder writable, and free disk space"
    fi
    problems=$'\n'${problems//$'\t'/$'\n'}
    [[ $problems != *$'\n!'* ]] || blocks=1
    warn "${problems//$'\n!'/$'\n'}"
    [[ $MODE == primary || ! $2 ]] || report_replay_lag "$2"
    report_survey "$MODE"
    [[ $MODE == primary || ! $blocks ]] || fail "this replica could not stop replicating, so it cannot lead"
}

# Sets LAGGARDS to a column that names the other hosts that have not confirmed the primary's last sampled offset. The
# state in pg_stat_replication is not enough: it stays `streaming` for a minute after the network has failed.
find_laggards() {
    local offset=0
    read -r _ offset _ 2>/dev/null <"$NOTES.confirmed" || true
    LAGGARDS="(select coalesce(string_agg(host, ','), '-') from unnest(string_to_array('$HOSTS', ' ')) host
        where host <> '$NAME' and not exists (select from pg_stat_replication where state = 'streaming'
            and lower(application_name) = lower(host::name) and flush_lsn - '0/0' >= ${offset:-0}))"
}

# report_laggards HOSTS: takes a sample on the primary when one is due, and reports the result of the last comparison.
report_laggards() {
    local server='' since=0 hosts=- names confirming
    read -r server _ since hosts 2>/dev/null <"$NOTES.confirmed" || true
    if [[ $server != "$POSTMASTER" ]]; then
        # The replicas of a new primary need a moment to connect.
        hosts=-
        echo "$POSTMASTER $OFFSET $EPOCHSECONDS $hosts" >"$NOTES.confirmed" || true
    elif ((EPOCHSECONDS < since || EPOCHSECONDS > since + CONFIRM_SECONDS)); then
        hosts=$1
        echo "$POSTMASTER $OFFSET $EPOCHSECONDS $hosts" >"$NOTES.confirmed" || true
    fi
    [[ $hosts != - ]] || return 0
    IFS=, read -ra names <<<"$hosts"
    confirming=$((${#MEMBERS[@]} - 1 - ${#names[@]}))
    hosts="replication to ${hosts//,/, } has stopped or is more than $CONFIRM_SECONDS s behind"
    ((confirming >= SYNC)) || hosts="commits wait, because SYNC is $SYNC and $hosts"
    warn "$hosts; check the server and its log there, and the network to port $PGPORT of $NAME"
}

# Remembers an offset that the server has received but not replayed, and since when.
report_replay_lag() {
    local server='' since=0 offset=0 lag=$REPLAY_LAG_SECONDS
    read -r server since offset 2>/dev/null <"$NOTES.replay" || true
    if [[ $server != "$POSTMASTER" ]] || (($1 >= offset)); then
        echo "$POSTMASTER $EPOCHSECONDS $OFFSET" >"$NOTES.replay" || true
    elif ((EPOCHSECONDS - since > lag)) && [[ $MODE == streaming ]]; then
        # The text changes only when the lag doubles.
        while ((EPOCHSECONDS - since > 2 * lag)); do lag=$((2 * lag)); done
        warn "the replay is more than $lag s behind the received WAL, and a failover may have to wait for it; look \
for long queries, a paused replay or a slow disk on this replica"
    fi
}

# report_survey MODE: reports the last survey, and starts one if that is due. It connects to other hosts, so no hook
# waits for it.
report_survey() {
    local at=0
    [[ ! -e $SURVEY ]] || warn "$(<"$SURVEY")"
    read -r at 2>/dev/null <"$NOTES.surveyed" || true
    ((EPOCHSECONDS < at || EPOCHSECONDS >= at + SURVEY_INTERVAL_SECONDS)) || return 0
    echo "$EPOCHSECONDS" >"$NOTES.surveyed" || return 0
    timeout 60 "$SELF" survey "$1" &>/dev/null &
}
