# The configuration, messages and queries.
#
# $STATE is a folder beside the data, so that no copy or rewind touches it. Its files outlast a crash:
#   lead        the state of `headcount lead`
#   system      the group's system identifier
#   creating    this host has created the database, and has not led yet
#   in-sync     the data is a primary's, or has caught up with one at least once
#   promoting   a promotion has begun
#   rewinding   pg_rewind has begun to change the data
#   recovering  the data needs WAL of this timeline to become consistent
#   copying     the folders that an unfinished copy writes to
#   wal-folder  the target of pg_wal, if that is a link
#
# $NOTES.* are answers of the running server, which spare a later hook its query.

CONFIG=${HEADCOUNT_POSTGRES_CONFIG:-/etc/headcount/postgres.conf}

say() { echo "$*" >&2; }
fail() { say "$@"; exit 1; }
# For faults that need the operator. systemd does not restart after this status.
refuse() { say "error: $*"; exit 78; }

read_config() {
    [[ -r $CONFIG ]] || refuse "cannot read $CONFIG: run 'headcount-postgres join' as root first"
    HOSTS='' PASSWORD='' NETWORK=samenet SYNC=1 MAX_LAG=16777216 LEASE=5s GROUP=db CLUSTER='' ON_PRIMARY=''
    INITDB=--locale=C.UTF-8 TLS='sslmode=require channel_binding=require' NAME=$HOSTNAME
    # shellcheck source=/dev/null
    . "$CONFIG"
    read -ra MEMBERS <<<"$HOSTS"
    [[ $HOSTS != *[^a-zA-Z0-9._\ -]* ]] || refuse "$CONFIG: HOSTS must be host names with spaces between them"
    [[ " $HOSTS " == *" $NAME "* ]] || refuse "$CONFIG: add this host, $NAME, to HOSTS"
    [[ $PASSWORD ]] || refuse "$CONFIG: set a PASSWORD"
    [[ $LEASE =~ ^[1-9][0-9]*s$ ]] || refuse "$CONFIG: LEASE must be whole seconds, such as 5s"
    [[ $MAX_LAG =~ ^[0-9]+$ ]] || refuse "$CONFIG: MAX_LAG must be a number of bytes"
    [[ $SYNC == [0-9] && $SYNC -lt ${#MEMBERS[@]} ]] || refuse "$CONFIG: SYNC must be below the number of HOSTS"
}

# Hooks inherit what `run` has found. That is quick, and an edited file cannot change the rules of a running leader.
load_config() {
    if [[ ! ${HEADCOUNT_POSTGRES_LOADED-} ]]; then
        read_config
        find_cluster
        export HEADCOUNT_POSTGRES_LOADED=1 HOSTS NAME SYNC LEASE GROUP TLS ON_PRIMARY CLUSTER DATA LOG PGPORT PGHOST
    fi
    read -ra MEMBERS <<<"$HOSTS"
    BIN=/usr/lib/postgresql/${CLUSTER%/*}/bin ETC=/etc/postgresql/$CLUSTER STATE=$DATA.headcount
    DEFAULTS=$ETC/conf.d/00-headcount.conf ROLE=$ETC/conf.d/zz-headcount.conf
    NOTES=/run/postgresql/${CLUSTER/\//-}.headcount
    export LC_ALL=C PGOPTIONS='-c statement_timeout=0 -c search_path=pg_catalog -c client_min_messages=error'
    umask 077
    cd /
}

find_cluster() {
    local found version name
    found=$(pg_lsclusters --no-header | awk -v wanted="$CLUSTER" 'wanted == "" || wanted == $1 "/" $2')
    [[ $found && $found != *$'\n'* ]] || refuse "$CONFIG: set CLUSTER to one that pg_lsclusters lists, such as 15/main"
    read -r version name PGPORT _ _ DATA LOG <<<"$found"
    ((${version%.*} >= 15)) || refuse "PostgreSQL $version is too old: upgrade to 15 or later"
    CLUSTER=$version/$name DATA=$(realpath -m "$DATA")
    PGHOST=$(pg_conftool --short "$version" "$name" show unix_socket_directories) || PGHOST=/var/run/postgresql
    PGHOST=${PGHOST%%,*}
}

PSQL=(--no-psqlrc --no-password --quiet --no-align --tuples-only --field-separator=' ' --set=ON_ERROR_STOP=1)

# Each argument is a transaction at this host's server.
sql() { "$BIN/psql" "${PSQL[@]}" --dbname=postgres "${@/#/--command=}"; }

# sql_within SECONDS STATEMENT
sql_within() { timeout --foreground "$1" "$BIN/psql" "${PSQL[@]}" --dbname=postgres --command="$2"; }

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
