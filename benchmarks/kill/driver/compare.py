"""Compares the systems on start-up, idle cost, three planned changes, three kinds of failure, stalls, and a return.

docs/measurements/kill.md has the results. In each round, each system gets a new cluster. A time ends when the last
member has reported the change to its application. A round has these steps:

1. Start. One seed runs. The other processes wait until all are launched, and are then released at 100 a second. The
   time counts from the last release. The CPU time counts from the first release until 8 s after all know all.
2. Idle. After 20 s, CPU time and traffic are counted for 30 s. The figures are per member. Traffic includes IP headers,
   and TCP handshakes and acknowledgements. PSS divides the shared code among the processes.
3. A tag change, a leave and a join. Each time starts with a request to a running member: on standard input for the
   libraries, by HTTP for Headcount's agent, and by RPC for Serf. A joining member first runs alone, so the start of its
   process is not counted. For kinship and memberlist, the tag is the node's metadata. Changes are 3 to 4 s apart.
   Headcount batches frequent changes, which then take longer.
4. A killed process. One member gets `kill -9`, and a new member replaces it.
5. A dead host. One member gets SIGSTOP, and all packets to its port are dropped. A new member replaces it.
6. Stalls. One member after the other gets SIGSTOP, and SIGCONT 3.5 s later. A stall counts if any member reports the
   stopped member as failed. This shows whether a shorter timeout causes false failures: `kinship-tuned` is kinship with
   `suspicion_mult = 2` instead of 4.
7. A third of the hosts. Of 50 hosts, 16 die at once. The time ends when every survivor has reported all 16. With fewer
   than these 34 survivors, Headcount verifies more failures, which takes longer.
8. A healed partition. One survivor is cut off three times for 20 s. The time runs from the third heal until all other
   members list the survivor again, and is measured in steps of 0.05 s. During a cut, no member can open a TCP
   connection, because loopback does not show which process opens it. The benchmark never tells a member to join again,
   so this row shows what each system does by itself.

A false failure is a running member that another member reports as failed, although neither of the two is cut off. Each
such member counts once per round, and is logged. All false failures in the published table occurred in step 8.

The libraries run in the minimal programs in ../members, which print each event with its time. The two Rust programs
use a single-threaded tokio runtime. Headcount's agent is observed through its event stream, and Serf through its log,
so their times include the benchmark's delay in reading. Later versions of memberlist and Serf than those of Debian 12
were not measured.

Idle CPU time varies with the machine, so compare figures only within one run. A Headcount node has more timers than a
kinship node, and wakes more often.

For the published tables, each system had its own command (`--systems NAME`), without the row on stalls. The seven
commands started 10 s apart, and ran side by side on an otherwise idle machine. The row on stalls had its own commands
(`--stalls 4`), which ran side by side on a busy machine.
"""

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
