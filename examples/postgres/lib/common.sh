# Messages, queries and state files.
#
# $STATE is a folder beside the data, so that no copy or rewind touches it. Its files outlast a crash:
#   lead        the state of `headcount lead`
#   system      the group's system identifier
#   creating    this host has created the database, and has not led yet
#   in-sync     the data is a primary's, or has caught up with one at least once
#   standby     the server is a standby, and only a granted promotion may end that; its last known timeline
#   by-hand     the server has become a primary without a lease; its last timeline before that
#   promoting   a promotion has begun
#   rewinding   pg_rewind has begun to change the data
#   recovering  the data needs WAL of this timeline to become consistent
#   copying     the folders that an unfinished copy writes to
#   wal-folder  the target of pg_wal, if that is a link
#
# $NOTES.* are answers of the running server, which spare a later hook its query.

say() { echo "$*" >&2; }
fail() { say "$@"; exit 1; }
# For faults that need the operator. systemd does not restart after this status.
refuse() { say "error: $*"; exit 78; }

PSQL=(--no-psqlrc --no-password --quiet --no-align --tuples-only --field-separator=' ' --set=ON_ERROR_STOP=1)

# Each argument is a transaction at this host's server.
sql() { "$BIN/psql" "${PSQL[@]}" --dbname=postgres "${@/#/--command=}"; }

# ask SECONDS STATEMENT..: sets ANSWER to the last row. 0 seconds mean no limit. Returns 1 if the server runs but gives
# no session: it has not opened yet, or it refuses the login for the reason in REFUSAL. Other faults end the hook.
ask() {
    local status=0 limit=() statements=("${@:2}")
    REFUSAL=''
    if is_stopped || [[ $STATUS == stopping* ]]; then fail "the server does not accept connections"; fi
    is_ready || return 1
    [[ $1 == 0 ]] || limit=(timeout --foreground "$1")
    ANSWER=$("${limit[@]}" "$BIN/psql" "${PSQL[@]}" --dbname=postgres "${statements[@]/#/--command=}" 2>&1) || status=$?
    if ((status == 0)); then
        ANSWER=${ANSWER##*$'\n'}
        return 0
    fi
    if ((status != 2)) || ! "$BIN/pg_isready" -q; then fail "the server does not answer${ANSWER:+: $ANSWER}"; fi
    REFUSAL=$(reason_in "$ANSWER")
    return 1
}

# Prints the server's own words from a connection error of psql.
reason_in() {
    local line=${1%%$'\n'*}
    line=${line##*failed: }
    echo "${line#FATAL:  }"
}

# Sets SOURCE to the connection string for this host.
connect_to() {
    SOURCE="host=$1 port=$PGPORT user=headcount dbname=postgres passfile=$ETC/headcount.pgpass $TLS connect_timeout=5"
    SOURCE+=" keepalives_idle=10 keepalives_interval=5 keepalives_count=3"
}

# Each argument is a transaction at SOURCE. Clients that wait for a replica may hold all ordinary connections, so this
# uses a replication connection if one is free.
remote_sql() {
    local status=0 command=("$BIN/psql" "${PSQL[@]}" "${@/#/--command=}")
    PGOPTIONS+=' -c idle_session_timeout=30s' "${command[@]}" --dbname="$SOURCE replication=database" || status=$?
    ((status == 2)) || return $status
    "${command[@]}" --dbname="$SOURCE"
}

# write FILE LINE..: replaces a file atomically and durably.
write() {
    # Debian's psql reads the settings as any user.
    if [[ $1 == "$ETC"/conf.d/*-headcount.conf ]]; then umask 022; fi
    printf '%s\n' "${@:2}" >"$1.new"
    umask 077
    sync "$1.new"
    mv "$1.new" "$1"
    sync "${1%/*}"
}

# within MILLISECONDS COMMAND..: repeats a command until it succeeds or the time is over.
within() {
    local end_us=$((${EPOCHREALTIME/./} + $1 * 1000))
    until "${@:2}"; do
        ((${EPOCHREALTIME/./} < end_us)) || return 1
        sleep 0.02
    done
}

# Runs ON_PRIMARY without waiting for it. Its output goes to the system log.
announce() {
    [[ $ON_PRIMARY ]] || return 0
    { timeout 30 sh -c "$ON_PRIMARY \"\$@\"" sh "$1" "$PGPORT" 2>&1 | logger -t headcount-postgres; } &>/dev/null &
}

is_empty() { [[ ! -e $1 || ! $(ls -A "$1") ]]; }

require_renamable() {
    if [[ ! -w ${1%/*}/ ]] || mountpoint -q "$1"; then
        refuse "cannot rename $1: it must be no mount point, and the user postgres must own the folder above it"
    fi
}
