#!/bin/sh
# --fence: kills the Redis that listens at this host's address. It must run as root, or as the user of Redis.
host=${REDIS_HOST:-127.0.0.1}
port=${REDIS_PORT:-6379}
listeners() { ss -Hltnp sport = ":$port" "$@"; }
processes=$(
    # A socket that listens on all addresses matches no filter for one of them.
    { listeners src "$host"; listeners | grep -E " (0\.0\.0\.0|\*|\[::\]):$port "; } |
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
