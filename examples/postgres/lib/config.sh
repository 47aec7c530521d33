# Reads postgres.conf, and finds the server that it names.
# Other files use variables of this one. A test checks them together.
# shellcheck shell=bash disable=SC2034

CONFIG=${HEADCOUNT_POSTGRES_CONFIG:-/etc/headcount/postgres.conf}

# Sets the settings, and CONFIG_WARNINGS to a line for each likely mistake that does not prevent a start.
read_config() {
    local _text _known='' _name
    [[ -r $CONFIG ]] || refuse "cannot read $CONFIG: run 'headcount-postgres join' as root first"
    HOSTS='' PASSWORD='' NETWORK=samenet SYNC=1 MAX_LAG=16777216 LEASE=5s GROUP=db CLUSTER='' ON_PRIMARY=''
    INITDB=--locale=C.UTF-8 TLS='sslmode=require channel_binding=require' NAME=$HOSTNAME CONFIG_WARNINGS=''
    # Editors on Windows add a byte order mark and carriage returns.
    _text=$(LC_ALL=C sed '1s/^\xEF\xBB\xBF//; s/\r$//' "$CONFIG")
    _known=$(compgen -v)
    if [[ $_text == "$(<"$CONFIG")" ]]; then source_config "$CONFIG"; else source_config <(echo "$_text"); fi
    # The file may set variables for its own use, and for the environment.
    for _name in $(compgen -v | grep -vxF -e "$_known" -e "$(compgen -e)" -e PIPESTATUS); do
        [[ $_name == BASH_* || $_text =~ \$\{?$_name([^a-zA-Z0-9_]|$) ]] ||
            CONFIG_WARNINGS+="$(place_of "$_name"): $_name is not a setting and has no effect; check its spelling"$'\n'
    done
    check_config
}

# The file is shell code. A line that fails ends this process, and the error names the line.
source_config() {
    local _error
    # The traps may run after the end of this function.
    _file=$1 _line=1
    _hint="write NAME=value without spaces around the = sign, and put a value with spaces or symbols in single quotes"
    if ! _error=$(LC_ALL=C bash -n 2>&1 <<<"$_text"); then
        [[ $_error =~ line\ ([0-9]+) ]] && _line=${BASH_REMATCH[1]}
        refuse "$CONFIG, line $_line: $_hint"
    fi
    trap 'refuse "$CONFIG, line $_line: $_hint"' EXIT
    # Neither an argument nor the option that traces the file may change what $1 or $- stands for in it.
    set -T --
    # The other trap counts as line 1.
    trap '[[ ${BASH_SOURCE[0]} != "$_file" ]] || { set +T; ((LINENO == 1)) || _line=$LINENO; }' DEBUG
    # shellcheck source=/dev/null
    . "$_file"
    trap - DEBUG EXIT
    set +T
    unset _file _line _hint
}

# Prints the file and the last line that sets this variable.
place_of() {
    local line
    line=$(grep -nE "^([^#]*[^a-zA-Z0-9_#])?$1\+?=" <<<"$_text" | tail -n 1) || true
    echo "$CONFIG${line:+, line ${line%%:*}}"
}

check_config() {
    local host named
    [[ $HOSTS != *[^a-zA-Z0-9._\ -]* ]] || refuse "$(place_of HOSTS): HOSTS must be host names with spaces between them"
    read -ra named <<<"$HOSTS"
    MEMBERS=()
    for host in "${named[@]}"; do
        if [[ " ${MEMBERS[*]} " == *" $host "* ]]; then
            CONFIG_WARNINGS+="$(place_of HOSTS): HOSTS names $host twice; name each host once"$'\n'
        else
            MEMBERS+=("$host")
        fi
    done
    HOSTS=${MEMBERS[*]}
    [[ " $HOSTS " == *" $NAME "* ]] || refuse "$(place_of HOSTS): add this host, $NAME, to HOSTS"
    [[ $PASSWORD ]] || refuse "$(place_of PASSWORD): set a PASSWORD"
    if [[ $PASSWORD == *$$* && $PASSWORD != *'$$'* && $_text =~ PASSWORD=[^$'\n']*'$$' ]]; then
        refuse "$(place_of PASSWORD): put PASSWORD in single quotes, because the shell replaces \$\$ by a process id"
    fi
    [[ $LEASE =~ ^[1-9][0-9]*s$ ]] || refuse "$(place_of LEASE): LEASE must be whole seconds, such as 5s"
    [[ $MAX_LAG =~ ^[0-9]+$ ]] || refuse "$(place_of MAX_LAG): MAX_LAG must be a number of bytes"
    [[ $SYNC == [0-9] && $SYNC -lt ${#MEMBERS[@]} ]] ||
        refuse "$(place_of SYNC): SYNC must be below the number of HOSTS"
}

# Hooks inherit what `run` has found. That is quick, and an edited file cannot change the rules of a running leader.
load_config() {
    if [[ ! ${HEADCOUNT_POSTGRES_LOADED-} ]]; then
        read_config
        find_cluster
        export HEADCOUNT_POSTGRES_LOADED=1 HOSTS NAME SYNC LEASE GROUP TLS ON_PRIMARY CLUSTER DATA LOG PGPORT PGHOST
        export CONFIG_WARNINGS
    fi
    read -ra MEMBERS <<<"$HOSTS"
    BIN=/usr/lib/postgresql/${CLUSTER%/*}/bin ETC=/etc/postgresql/$CLUSTER STATE=$DATA.headcount
    DEFAULTS=$ETC/conf.d/00-headcount.conf ROLE=$ETC/conf.d/zz-headcount.conf
    NOTES=/run/postgresql/${CLUSTER/\//-}.headcount
    # Unlike the notes, this outlasts a restart of the server.
    SURVEY=$NOTES-survey
    # The defaults of the server, the database and the role are made for applications.
    PGOPTIONS='-c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0 -c search_path=pg_catalog'
    PGOPTIONS+=' -c default_transaction_isolation=read\ committed -c default_transaction_read_only=off'
    PGOPTIONS+=' -c standard_conforming_strings=on -c client_min_messages=error -c jit=off'
    ((${CLUSTER%/*} < 17)) || PGOPTIONS+=' -c transaction_timeout=0'
    export LC_ALL=C PGOPTIONS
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
