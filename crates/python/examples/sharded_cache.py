"""A cache that all its processes share. Run it in several terminals, and type `KEY VALUE` or `KEY` in any.

python sharded_cache.py [SEED]

Each value is on two members, and is copied again when members come or go. So it outlives the death of one.
"""

import contextlib
import json
import sys
import threading

import headcount

COPIES = 2


class Cache:
    def __init__(self, node: headcount.blocking.Node) -> None:
        self.node = node
        self.values: dict[str, str] = {}
        node.serve("get", lambda call: self.values.get(call.body.decode()))
        node.serve("set", lambda call: self.values.update([json.loads(call.body)]))
        node.serve("add", lambda call: self.values.setdefault(*json.loads(call.body)))

    def get(self, key: str) -> str | None:
        for member in self.node.ring().replicas(key, COPIES):
            with contextlib.suppress(headcount.CallError):
                if value := self.node.call(member, "get", key, repeatable=True):
                    return value.decode()
        return None

    def write(self, service: str, key: str, value: str) -> list[str]:
        holders: list[str] = []
        for member in self.node.ring().replicas(key, COPIES):
            with contextlib.suppress(headcount.CallError):
                self.node.call(member, service, json.dumps([key, value]))
                holders.append(member.name)
        return holders

    def rebalance(self) -> None:
        with contextlib.suppress(headcount.NotRunningError):
            for members in self.node.watch():
                for key, value in self.values.copy().items():
                    holders = self.write("add", key, value)
                    if holders and self.node.name not in holders:
                        del self.values[key]
                print(f"{len(members.serving())} serving, {len(self.values)} keys here")


def main(seed: str = "127.0.0.1:7946") -> None:
    with headcount.blocking.Node(cluster="cache", seeds=[seed], serving="starting") as node:
        cache = Cache(node)
        node.set_serving("serving")
        threading.Thread(target=cache.rebalance).start()
        for line in sys.stdin:
            key, _, value = line.strip().partition(" ")
            print(f"{key} is on {cache.write('set', key, value)}" if value else f"{key} = {cache.get(key)}")


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
