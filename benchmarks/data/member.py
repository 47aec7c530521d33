"""Joins a cluster, and prints the CPU seconds of each operation as JSON. Arguments: map|groups SEED"""

import json
import sys
import time
from collections.abc import Callable
from itertools import count

from headcount.blocking import Node

REPEAT_S = 0.3
VALUE = b"0123456789"


def cpu_s(operation: Callable[[], object]) -> float:
    before, runs, batch = time.process_time(), 0, 1
    while (used := time.process_time() - before) < REPEAT_S:
        for _ in range(batch):
            operation()
        runs, batch = runs + batch, batch * 2
    return used / runs


def measure_map(node: Node) -> dict[str, float]:
    entries = node.store.map("m")
    size, numbers = len(entries), count()

    def any_key() -> str:
        return f"k{next(numbers) * 7_919 % size:07}"

    return {
        "get": cpu_s(lambda: entries[any_key()]),
        "list ten": cpu_s(lambda: entries.prefix("k000500")),
        "count": cpu_s(lambda: len(entries)),
        "list all": cpu_s(entries.copy),
        "put": cpu_s(lambda: entries.update({any_key(): VALUE})),
    }


def main() -> None:
    subject, seed = sys.argv[1:]
    with Node(cluster="headcount", name="python", bind="127.0.0.1:0", seeds=[seed], plain=True) as node:
        node.store.complete(timeout=120)
        times = measure_map(node) if subject == "map" else {"find one leader": cpu_s(lambda: node.leader("g0000"))}
    print(json.dumps(times))


main()
