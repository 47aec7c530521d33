"""A drain and a join of the third of three members, beside a resharding of Valkey."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from statistics import median
from threading import Event
from typing import NamedTuple

from . import valkey
from .processes import Setting, cpu_s, figure, print_head, print_row, ratio, start_members, until

SIZES = (10_000, 100_000, 1_000_000)
# Confirmations and the freeing of memory may follow the last key, and Valkey reaps its children ten times a second.
AFTERMATH_S = 0.3
# The servers finish their own bookkeeping between two moves.
PAUSE_S = 0.5


class Move(NamedTuple):
    cpu_us_per_key: float
    seconds: float


class Result(NamedTuple):
    """Each list has the drain first, and then the join."""

    moves: list[Move]
    # The longest waits in seconds for keys that stay, that move, and that are new.
    waits: list[list[float]]


def time_moves(move: Callable[[bool], None], read_cpu_s: Callable[[], float], keys: float) -> list[Move]:
    moves = []
    for is_join in (False, True):
        time.sleep(PAUSE_S)
        idle_from_s = read_cpu_s()
        time.sleep(PAUSE_S)
        before_s, began = read_cpu_s(), time.monotonic()
        move(is_join)
        seconds = time.monotonic() - began
        time.sleep(AFTERMATH_S)
        idle_s = (before_s - idle_from_s) / PAUSE_S * (seconds + AFTERMATH_S)
        moves.append(Move((read_cpu_s() - before_s - idle_s) / keys * 1e6, seconds))
    return moves


def combine(rounds: tuple[Result, ...]) -> Result:
    """The median of each move, and the longest waits."""
    moves = zip(*(result.moves for result in rounds), strict=True)
    waits = zip(*(result.waits for result in rounds), strict=True)
    return Result(
        [Move(*map(median, zip(*samples, strict=True))) for samples in moves],
        [list(map(max, zip(*samples, strict=True))) for samples in waits],
    )


def measure_headcount(setting: Setting, is_encrypted: bool, size: int) -> Result:
    with ExitStack() as stack:
        *owners, client = start_members(stack, setting, is_encrypted, 3)
        time.sleep(PAUSE_S)
        moved_keys = [owner.ask(f"fill {size}")[0] for owner in owners][2]
        client.ask("choose-keys m2")

        def move(is_join: bool) -> None:
            owners[2].ask("serve" if is_join else "drain")
            until("the values have moved", lambda: has_moved(is_join))

        def has_moved(is_join: bool) -> bool:
            (values,) = owners[2].ask("len")
            return values >= moved_keys if is_join else values == 0

        moves = time_moves(move, partial(cpu_s, owners), moved_keys)
        if (values := sum(owner.ask("len")[0] for owner in owners)) != size:
            raise OSError(f"the members have {values} values instead of {size}")
        waits = []
        for is_join in (False, True):
            client.ask("probe")
            time.sleep(PAUSE_S)
            move(is_join)
            time.sleep(PAUSE_S)
            waits.append(client.ask("waits")[:3])
        return Result(moves, waits)


def measure_valkey(setting: Setting, size: int) -> Result:
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        cluster = valkey.Cluster(stack, setting, size)
        moves = time_moves(cluster.move, cluster.cpu_s, cluster.moved_keys)
        waits = []
        for is_join in (False, True):
            stop = Event()
            probes = [pool.submit(cluster.longest_wait_s, moves, stop) for moves in (False, True)]
            try:
                time.sleep(PAUSE_S)
                cluster.move(is_join)
                time.sleep(PAUSE_S)
            finally:
                stop.set()
            waits.append([probe.result() for probe in probes])
        return Result(moves, waits)


def measure(setting: Setting) -> None:
    waits = ("longest wait: stays, ms", "moves, ms", "is new, ms")
    print_head("values", "encrypted", "event", "CPU time for each moved key, µs", "ratio", "duration, ms", *waits)
    for size in SIZES:
        # Each round has new processes, because values that have moved lie closer together in memory.
        rounds = [
            (measure_valkey(setting, size), *(measure_headcount(setting, it, size) for it in (False, True)))
            for _ in range(setting.rounds)
        ]
        rival, *results = map(combine, zip(*rounds, strict=True))
        for is_encrypted, result in zip((False, True), results, strict=True):
            for index, event in enumerate(("drain", "join")):
                own, theirs = result.moves[index], rival.moves[index]
                own_ms, their_ms = ([figure(wait * 1e3) for wait in it.waits[index]] for it in (result, rival))
                print_row(
                    f"{size:,}",
                    "yes" if is_encrypted else "no",
                    event,
                    f"{figure(own.cpu_us_per_key)} / {figure(theirs.cpu_us_per_key)}",
                    ratio(own.cpu_us_per_key, theirs.cpu_us_per_key, 0.5),
                    f"{figure(own.seconds * 1e3)} / {figure(theirs.seconds * 1e3)}",
                    *(f"{ours} / {others}" for ours, others in zip(own_ms, their_ms, strict=False)),
                    own_ms[2],
                )
