#!/bin/sh
# --on-demote: makes Redis refuse writes, and gives two replicas up to half a second to receive the last ones.
#
# No Redis has 99 replicas, so it accepts no writes until promote.sh sets another number. It stays connected to its
# replicas meanwhile. WAIT waits for what its own connection has sent to them: the message, which follows all writes.
# A Redis that is a replica itself refuses to wait, which is no problem.
#
# The wait leaves most of the time unused, because --fence would kill a Redis that is already harmless.
wait_ms=$((${HEADCOUNT_TIME_LEFT_MS:-1500} / 3 + 1))
answer=$(redis-cli -h "${REDIS_HOST:-127.0.0.1}" -p "${REDIS_PORT:-6379}" 2>&1 <<END
config set min-replicas-to-write 99
publish headcount demoted
wait 2 $((wait_ms < 500 ? wait_ms : 500))
END
)
case $answer in
    *OK*) ;;
    # It has ended, and starts as a replica.
    *"Connection refused"*) ;;
    *) echo "$answer" >&2; exit 1 ;;
esac
