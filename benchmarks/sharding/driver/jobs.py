"""200 members with jobs start together, idle, and take in one more."""

import time
from contextlib import ExitStack
from itertools import product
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


def measure_release(program: Path, secrets: str) -> list[str]:
    with ExitStack() as stack:
        seed = address()
        workers: list[Process] = []

        def add(count: int) -> float:
            """Returns the seconds until all members list each other, and all jobs run."""
            began, first = time.monotonic(), len(workers)
            for number in range(first, first + count):
                workers.append(Process(stack, program, f"w{number}", address() if number else seed, seed, secrets))
            for worker in workers[first:]:
                worker.read()
            until("all jobs run", all_run, interval_s=0.25)
            return time.monotonic() - began

        def all_run() -> bool:
            owners, jobs, _ = zip(*(worker.ask("") for worker in workers), strict=True)
            return set(owners) == {len(workers)} and sum(jobs) == JOBS

        def connections() -> float:
            return sum(worker.ask("")[2] for worker in workers)

        start_s = add(MEMBERS)
        start = f"{figure(start_s)} s; {figure(cpu_s(workers))} s of CPU; {figure(connections())} connections"
        time.sleep(SETTLE_S)
        before_s = cpu_s(workers)
        time.sleep(IDLE_S)
        idle_share = (cpu_s(workers) - before_s) / IDLE_S

        connections_before, before_s, began = connections(), cpu_s(workers), time.monotonic()
        time.sleep(max(0.0, JOIN_S - add(1)))
        join_cpu_s = cpu_s(workers) - before_s - idle_share * (time.monotonic() - began)
        join = f"{figure(join_cpu_s)} s of CPU; {figure(connections() - connections_before)} connections"
        return [start, join, figure(idle_share / MEMBERS * 100)]


def measure(setting: Setting, previous_worker: Path) -> None:
    print_head("release", "encrypted", "all start together", "one more joins", "an idle member, % of a core")
    releases = (("this", setting.programs / "worker"), ("previous", previous_worker))
    for is_encrypted, (release, program) in product((False, True), releases):
        print_row(release, "yes" if is_encrypted else "no", *measure_release(program, setting.secrets(is_encrypted)))
