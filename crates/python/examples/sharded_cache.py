"""A sharded cache that survives the loss of a zone. Run it in several terminals, with at least two different zones.

python sharded_cache.py ZONE [SEED]

Type `KEY VALUE` to write, `KEY` to read, or an empty line to count the keys of all members. Each value is kept in two
zones, and is copied again when members come or go. The latest write wins, by the writers' clocks. While keys are being
copied, a read can miss a value or return an older one. A copy that fails is not repeated: a real cache also needs the
periodic repair that crates/node/src/ownership/mod.rs describes.

On several hosts, set HEADCOUNT_TICKET to a ticket whose seed is one DNS name that lists all instances, also those that
are not ready. An instance that finds only itself there starts a cluster, and takes every key.
"""

import contextlib
import json
import logging
import os
import signal
import sys
import threading
import time

import headcount

COPIES = 2
DRAIN_TIMEOUT_S = 10
TAGS = {"role": "cache"}  # Agents and other services are members too, but must get no keys.


class Cache:
    def __init__(self, node: headcount.blocking.Node) -> None:
        self.node = node
        self.values: dict[str, tuple[float, str]] = {}  # Each with the time of its write.
        self.lock = threading.Lock()
        node.serve("get", lambda call: self.values.get(call.body.decode(), (0, ""))[1])
        node.serve("set", lambda call: self.keep_latest(*json.loads(call.body)))
        node.serve("count", lambda call: str(len(self.values)))

    def keep_latest(self, key: str, written: float, value: str) -> None:
        with self.lock:
            self.values[key] = max(self.values.get(key, (0, "")), (written, value))

    def ask(self, members: list[headcount.Member], service: str, body: str = "") -> dict[str, str]:
        """Return the answers of the members that give one in time."""
        results = self.node.call_all(members, service, body, timeout=2)
        return {name: result.decode() for name, result in results.items() if isinstance(result, bytes)}

    def get(self, key: str) -> str | None:
        for replica in self.node.assignment(**TAGS).replicas(key, COPIES):
            with contextlib.suppress(headcount.CallError, TimeoutError):
                if value := self.node.call(replica, "get", key, repeatable=True, timeout=2):
                    return value.decode()
        return None

    def set(self, key: str, value: str) -> list[str]:
        replicas = self.node.assignment(**TAGS).replicas(key, COPIES)
        return list(self.ask(replicas, "set", json.dumps([key, time.time(), value])))

    def counts(self) -> dict[str, str]:
        return self.ask(self.node.members.serving(**TAGS), "count")

    def hand_over(self, change: headcount.AssignmentChange) -> None:
        for key, (written, value) in self.values.copy().items():
            replicas, entry = change.new.replicas(key, COPIES), json.dumps([key, written, value])
            if any(replica.name == self.node.name for replica in replicas):
                self.ask(change.new_replicas(key, COPIES), "set", entry)
            elif replicas and len(self.ask(replicas, "set", entry)) == len(replicas):
                del self.values[key]

    def follow_assignment(self) -> None:
        while True:
            try:
                for change in self.node.watch_assignment(**TAGS):
                    self.hand_over(change)
                    print(f"{len(change.new)} serving, {len(self.values)} keys here")
                return
            except headcount.NotRunningError:
                return
            except Exception:
                # A new stream starts from an empty assignment, so every key is copied again.
                logging.exception("the hand-over failed, and starts again")
                time.sleep(1)

    def drain(self) -> None:
        """Leave the assignment, and wait until `follow_assignment` has handed the keys to the remaining members."""
        self.node.set_serving("draining")
        deadline = time.monotonic() + DRAIN_TIMEOUT_S
        while self.values and self.node.assignment(**TAGS) and time.monotonic() < deadline:
            time.sleep(0.05)


def answer_commands(cache: Cache) -> None:
    for line in sys.stdin:
        match line.split(maxsplit=1):
            case [key, value]:
                print(f"{key} is on {cache.set(key, value.strip())}")
            case [key]:
                print(f"{key} = {cache.get(key)}")
            case _:
                print(f"keys per member: {cache.counts()}")


def main(zone: str, seed: str = "127.0.0.1:7946") -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stop as on Ctrl-C, or a deploy looks like a crash.
    ticket = os.environ.get("HEADCOUNT_TICKET") or None
    with headcount.blocking.Node(
        ticket=ticket,
        cluster=None if ticket else "cache",
        seeds=[] if ticket else [seed],
        bootstrap_expect=1,
        zone=zone,
        tags=TAGS,
        serving="starting",  # Peers send keys as soon as this node serves, so the handlers must exist first.
    ) as node:
        cache = Cache(node)
        node.ready()  # Until then, no key has a replica.
        node.set_serving("serving")
        threading.Thread(target=cache.follow_assignment).start()
        try:
            answer_commands(cache)
        finally:
            cache.drain()


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    with contextlib.suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
