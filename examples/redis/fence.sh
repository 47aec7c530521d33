#!/bin/sh
# --fence: kills the Redis that listens at this host's address. It must run as root, or as the user of Redis.
#
# It also kills a Redis that is saving before its exit, because Redis serves clients again if that save fails.
host=${REDIS_HOST:-127.0.0.1}
port=${REDIS_PORT:-6379}
case $host in
    *:*) address="[$host]" ;;
    *) address=$host ;;
esac
# The fence has a tenth of the lease, and each run of ss reads the open files of all processes.
processes=$(
    ss -Hltnp "sport = :$port and ( src $address or src 0.0.0.0 or src [::] )" |
        grep -o 'pid=[0-9]*' | cut -d= -f2 | sort -u
)
if [ -n "$processes" ]; then
    echo "$processes" | xargs kill -KILL
    exit
fi
case $(timeout 0.5 redis-cli -h "$host" -p "$port" ping 2>&1) in
    # It has ended, and starts as a replica.
    *"Connection refused"*) ;;
    *)
        echo "no process is visible at $host:$port; run this on the host of Redis, as root, with ss installed" >&2
        exit 1
        ;;
esac
