"""Compares the systems on start-up, idle cost, three planned changes, three kinds of failure, stalls, and a return."""

import asyncio
import os
import sys
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from statistics import mean, median

from .cluster import STALL_S, Cluster, Stuck
from .measure import SETTLE_S, bytes_sent
from .start import AFTER_START_S, measure_start
from .systems import System

# What `--rows` selects. The start is always measured, so "start" selects nothing else.
CHANGES = ("tag", "leave", "join")
STEPS = ("start", "idle", *CHANGES, "kill", "host", "stall", "outage", "return")

# The field of `Samples`, its title, and its decimal places.
ROWS = (
    ("start_s", "start: after last release, s", 2),
    ("start_cpu_s", "start: CPU time of all, s", 2),
    ("idle_cpu_percent", "idle CPU, % of a core", 3),
    ("idle_pss_mib", "idle memory (PSS), MiB", 2),
    ("idle_bytes_per_s", "idle traffic, bytes/s", 0),
    ("tags_s", "a tag changes, s", 3),
    ("leaves_s", "a member leaves, s", 3),
    ("joins_s", "a member joins, s", 3),
    ("kills_s", "a process is killed, s", 3),
    ("dead_hosts_s", "a host dies, s", 1),
    ("outages_s", "a third of the hosts die, s", 1),
    ("returns_s", "return from a partition, s", 1),
    ("load", "load average while idle", 1),
)


@dataclass(frozen=True)
class Plan:
    """What each round does."""

    steps: list[str]
    members: int
    kills: int
    stalls: int
    warm_up_s: int
    idle_s: int
    starts_per_s: int


@dataclass
class Samples:
    """The measurements of one system, in all rounds. Times end when the last member has told its program."""

    system: str
    start_s: list[float] = field(default_factory=list)
    start_cpu_s: list[float] = field(default_factory=list)
    idle_cpu_percent: list[float] = field(default_factory=list)
    idle_pss_mib: list[float] = field(default_factory=list)
    idle_bytes_per_s: list[float] = field(default_factory=list)
    tags_s: list[float] = field(default_factory=list)
    leaves_s: list[float] = field(default_factory=list)
    joins_s: list[float] = field(default_factory=list)
    kills_s: list[float] = field(default_factory=list)
    dead_hosts_s: list[float] = field(default_factory=list)
    outages_s: list[float] = field(default_factory=list)
    returns_s: list[float] = field(default_factory=list)
    stalls: int = 0
    failed_stalls: int = 0
    false_failures: int = 0
    completed_rounds: int = 0
    load: list[float] = field(default_factory=list)


def pss_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/smaps_rollup").read_text().split("\nPss:")[1].split()[0]) / 1024


async def measure_idle(cluster: Cluster, seconds: int, samples: Samples) -> None:
    pids = [member.process.pid for member in cluster.live.values()]
    cpu_before, bytes_before = cluster.cpu_seconds(), bytes_sent()
    await asyncio.sleep(seconds)
    samples.idle_cpu_percent.append((cluster.cpu_seconds() - cpu_before) / seconds / len(pids) * 100)
    samples.idle_bytes_per_s.append((bytes_sent() - bytes_before) / seconds / len(pids))
    samples.idle_pss_mib.append(mean(map(pss_mib, pids)))


async def run_round(system: System, plan: Plan, samples: Samples) -> None:
    """Measures the selected rows on a new cluster."""
    random = Random(len(samples.start_s))
    cluster, steps, members = Cluster(system, random), plan.steps, plan.members

    def record(row: list[float], what: str, seconds: float) -> None:
        row.append(seconds)
        print(f"{samples.system}: all know of {what} after {seconds:.3f} s", file=sys.stderr)

    is_settled = True

    async def settle() -> None:
        """Precedes each change, so that a round does not wait after its last one."""
        nonlocal is_settled
        if not is_settled:
            while len(cluster.live) < members:
                await cluster.add()
            await cluster.agree()
            await asyncio.sleep(random.uniform(*SETTLE_S))
        is_settled = False

    try:
        start_s, start_cpu_s = await measure_start(cluster, members, plan.starts_per_s)
        record(samples.start_s, "each other", start_s)
        samples.start_cpu_s.append(start_cpu_s)
        print(f"{samples.system}: {members} members idle", file=sys.stderr)
        await asyncio.sleep(plan.warm_up_s - AFTER_START_S)
        if "idle" in steps:
            await measure_idle(cluster, plan.idle_s, samples)
        samples.load.append(os.getloadavg()[0])
        for _ in range(plan.kills):
            if "tag" in steps:
                await settle()
                record(samples.tags_s, "a tag change", await cluster.change_tag())
            # Always both, so that the cluster keeps its size.
            if "leave" in steps or "join" in steps:
                await settle()
                record(samples.leaves_s, "a leave", await cluster.leave_one())
                await cluster.agree()
                await asyncio.sleep(random.uniform(*SETTLE_S))
                record(samples.joins_s, "a join", await cluster.join_one())
            if "kill" in steps:
                await settle()
                record(samples.kills_s, "a killed process", await cluster.kill_one())
            if "host" in steps:
                await settle()
                record(samples.dead_hosts_s, "a dead host", await cluster.power_off(1))
        if "stall" in steps:
            await settle()
            failed = await cluster.stall(plan.stalls)
            samples.stalls += plan.stalls
            samples.failed_stalls += failed
            print(f"{samples.system}: {failed} of {plan.stalls} stalls end in a failure", file=sys.stderr)
        if "outage" in steps:
            await settle()
            record(samples.outages_s, "a third of the hosts", await cluster.power_off(members // 3))
        elif "return" in steps:
            await settle()
        samples.completed_rounds += 1
        if "return" in steps:
            try:
                record(samples.returns_s, "a return", await cluster.partition_repeatedly(3))
            except Stuck as stuck:
                # Some libraries leave it to their programs to join again.
                print(f"{samples.system}: {stuck}", file=sys.stderr)
    finally:
        samples.false_failures += len(cluster.falsely_failed)
        await cluster.end()


def table(results: list[Samples]) -> str:
    """A column for each system. A dash stands for a row that a system has not completed."""

    def cell(values: list[float], places: int) -> str:
        return f"{median(values):.{places}f} ({max(values):.{places}f})" if values else "-"

    rows = [["median (worst)", *(each.system for each in results)]]
    for name, title, places in ROWS:
        if any(getattr(each, name) for each in results):
            rows.append([title, *(cell(getattr(each, name), places) for each in results)])
    if any(each.stalls for each in results):
        stalls = (f"{each.failed_stalls} of {each.stalls}" if each.stalls else "-" for each in results)
        rows.append([f"failed in a stall of {STALL_S} s", *stalls])
    rows.append(["false failures", *(str(each.false_failures) if each.start_s else "-" for each in results)])
    rows.append(["completed rounds", *(str(each.completed_rounds) for each in results)])
    return "\n".join(f"{title:30}" + "".join(f"{text:>20}" for text in cells) for title, *cells in rows)
