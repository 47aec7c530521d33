"""Measures the start of a whole cluster through one seed.

The figures for 400 processes in docs/measurements/kill.md are medians of three alternating rounds. They have these
causes:

- Each Headcount member gossips the joins. It opens TCP connections to join, to check the ports of its changing
  neighbors, and for fast crash detection. All members share the machine's cores, so this CPU time also decides the
  duration. The simulator (`headcount-lab scale --only join`) gives each member its own host.
- kinship's seed serves 64 connections, and closes the oldest for each further one. After three failed attempts, a
  member retries by itself at its `rejoin_interval` of 60 s. Both limits are settings. kinship's documentation asks for
  no retry by the program.
- All members share one IP address, so the benchmark raises kinship's limit per address from 16 to those 64 connections.
"""

import asyncio
import os
import time
from contextlib import ExitStack

from .cluster import START_S, Cluster
from .gates import open_gates
from .systems import Printing

# The CPU time of a start includes this time after all know all, because gossip goes on for a while.
AFTER_START_S = 8


def leave_output_unread() -> None:
    """Blocks the event loop, so that reading the members' output takes no CPU time from them."""
    time.sleep(AFTER_START_S)


async def measure_start(cluster: Cluster, members: int, per_s: int) -> tuple[float, float]:
    """Returns the seconds from the last release until all see all, and the CPU-seconds of the whole cluster.

    All processes are launched before the first is released. Otherwise the launcher would compete with the members, and
    each system would get its joins at another rate.
    """
    await cluster.add()
    with ExitStack() as cleanup:
        pipes = []
        for _ in range(members - 1):
            gate, pipe = os.pipe()
            cleanup.callback(os.close, gate)
            cleanup.callback(os.close, pipe)
            pipes.append(pipe)
            await cluster.spawn(gate=gate)
        await asyncio.sleep(START_S)
        cpu_before = cluster.cpu_seconds()
        released_at = open_gates(pipes, per_s)
        if isinstance(cluster.system, Printing) and cluster.system.prints_times:
            leave_output_unread()
        await cluster.agree()
    agreed_at = cluster.changed_at
    await asyncio.sleep(agreed_at + AFTER_START_S - time.monotonic())
    return agreed_at - released_at, cluster.cpu_seconds() - cpu_before
