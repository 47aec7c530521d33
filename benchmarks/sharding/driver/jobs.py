"""200 members with jobs start together, idle, and take in one more."""

import time
from contextlib import ExitStack
from pathlib import Path

from .processes import Process, Setting, address, cpu_s, figure, print_head, print_row, until

MEMBERS = 200
# As in the program.
JOBS = 2_000
# Fast crash detection and the last gossip follow a start.
SETTLE_S = 20
IDLE_S = 20
# The cost of a join is that of this time, less that of idle members.
JOIN_S = 5


def connections() -> int:
    """All that this network has opened. Each question about keys has one of its own."""
    names, values = (line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line[:4] == "Tcp:")
    return int(values[names.index("ActiveOpens")])


class Cluster:
    def __init__(self, stack: ExitStack, program: Path, secrets: str) -> None:
        self.stack, self.program, self.secrets, self.seed = stack, program, secrets, address()
        self.workers: list[Process] = []

    def add(self, count: int) -> float:
        """Returns the seconds until all members list each other, and all jobs run."""
        began, first = time.monotonic(), len(self.workers)
        for number in range(first, first + count):
            own = address() if number else self.seed
            self.workers.append(Process(self.stack, self.program, f"w{number}", own, self.seed, self.secrets))
        for worker in self.workers[first:]:
            worker.read()
        until("all jobs run", self.runs_all, interval_s=0.25)
        return time.monotonic() - began

    def runs_all(self) -> bool:
        owners, jobs = zip(*(worker.ask("") for worker in self.workers), strict=True)
        return set(owners) == {len(self.workers)} and sum(jobs) == JOBS

    def start(self) -> str:
        before = connections()
        seconds = self.add(MEMBERS)
        return (
            f"{figure(seconds)} s; {figure(cpu_s(self.workers))} s of CPU; {figure(connections() - before)} connections"
        )

    def join(self, idle_share: float) -> str:
        before, before_s, began = connections(), cpu_s(self.workers), time.monotonic()
        time.sleep(max(0.0, JOIN_S - self.add(1)))
        join_cpu_s = cpu_s(self.workers) - before_s - idle_share * (time.monotonic() - began)
        return f"{figure(join_cpu_s)} s of CPU; {figure(connections() - before)} connections"


def measure(setting: Setting, previous_worker: Path) -> None:
    print_head("release", "encrypted", "all start together", "one more joins", "an idle member, % of a core")
    programs = {"previous": previous_worker, "this": setting.programs / "worker"}
    for is_encrypted in (False, True):
        with ExitStack() as stack:
            clusters, starts = [], []
            for program in programs.values():
                clusters.append(Cluster(stack, program, setting.secrets(is_encrypted)))
                starts.append(clusters[-1].start())
                time.sleep(SETTLE_S)
            # Both clusters idle at the same time, because the machine's speed varies.
            befores_s = [cpu_s(cluster.workers) for cluster in clusters]
            time.sleep(IDLE_S)
            shares = [(cpu_s(it.workers) - before) / IDLE_S for it, before in zip(clusters, befores_s, strict=True)]
            for release, cluster, start, share in zip(programs, clusters, starts, shares, strict=True):
                idle = figure(share / MEMBERS * 100)
                print_row(release, "yes" if is_encrypted else "no", start, cluster.join(share), idle)
