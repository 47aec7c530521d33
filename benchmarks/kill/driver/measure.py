"""One system's idle traffic and kills.

This is what the benchmark measures without `--compare`. The systems are Headcount's agent (plain, encrypted, and
without fast crash detection), memberlist, and kinship's Python package. Each gets 50 kills:

    pip install -r benchmarks/kill/requirements.txt
    cargo build --release
    benchmarks/kill/run    # 40 minutes; --systems selects rows
"""

import asyncio
import math
import os
import sys
from dataclasses import dataclass
from pathlib import Path
from random import Random
from statistics import median

from .cluster import Cluster
from .systems import System

# The news of the start has stopped spreading by then.
WARM_UP_S = 20
# The same for one replacement. The range spreads kills over the protocol period.
SETTLE_S = (3, 4)


@dataclass(frozen=True)
class Result:
    system: str
    median_s: float
    p99_s: float
    false_failures: int
    idle_bytes_per_s: float
    load: float
    kills_s: list[float]


def bytes_sent() -> int:
    """With IP headers, handshakes and acknowledgements. Only the members use this network namespace."""
    return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[8])


async def measure(name: str, system: System, members: int, kills: int, idle_s: int) -> Result:
    random = Random(1)
    cluster = Cluster(system, random)
    try:
        print(f"{name}: {members} members start, and idle for {WARM_UP_S + idle_s} s", file=sys.stderr)
        for _ in range(members):
            await cluster.add()
        await cluster.agree()
        await asyncio.sleep(WARM_UP_S)
        before = bytes_sent()
        await asyncio.sleep(idle_s)
        idle_bytes = (bytes_sent() - before) / idle_s / members
        times = []
        for number in range(1, kills + 1):
            await asyncio.sleep(random.uniform(*SETTLE_S))
            times.append(await cluster.kill_one())
            print(f"{name}: kill {number} of {kills} known to all after {times[-1]:.3f} s", file=sys.stderr)
            await cluster.add()
            await cluster.agree()
        p99 = sorted(times)[math.ceil(0.99 * kills) - 1]
        return Result(name, median(times), p99, len(cluster.falsely_failed), idle_bytes, os.getloadavg()[1], times)
    finally:
        await cluster.end()
