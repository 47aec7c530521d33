"""Compares the Python package with kinship. Takes the folder with the wheels of both libraries.

Each node is a process on loopback, with encryption and default settings (`Config.lan` for kinship).
Run the benchmark on an idle machine.

- A round trip is a `call(repeatable=True)` in Headcount, and a `send` in each direction in kinship.
- Both libraries gossip only the latest tags, so many changes cause only a few events at a peer.
- Headcount's wheel includes the key-value store and leader election.
"""

import asyncio
import base64
import os
import subprocess
import sys
import time
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import mean, median

import headcount

from member import LOAD_SECONDS

PORT = 21900
MEMBERS = 30
KILLS = 10
IDLE_SECONDS = 30
SETTLE_SECONDS = 5
SECRETS = {"headcount": headcount.new_ticket(cluster="bench"), "kinship": base64.b64encode(os.urandom(32)).decode()}


class Member:
    """A process of member.py, and what it has reported."""

    def __init__(self, name, process):
        self.name, self.process = name, process
        self.latest, self.failed, self.updates = {}, {}, 0
        self.reading = asyncio.create_task(self.read())

    async def read(self):
        async for line in self.process.stdout:
            event, subject, at = line.decode().split()
            self.latest[event] = subject
            self.updates += event == "updated"
            if event == "failed":
                self.failed[subject] = float(at)

    async def rate(self, command):
        self.process.stdin.write(f"{command}\n".encode())
        await until(lambda: "done" in self.latest)
        return float(self.latest.pop("done"))

    def processor_ms(self):
        threads = Path(f"/proc/{self.process.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e6

    def memory_mib(self, kind):
        return int(Path(f"/proc/{self.process.pid}/smaps_rollup").read_text().split(f"\n{kind}:")[1].split()[0]) / 1024


async def until(condition):
    async with asyncio.timeout(180):
        while not condition():
            await asyncio.sleep(0.1)


@asynccontextmanager
async def cluster(library):
    """Yield a list of members, and a function that fills it up to a size."""
    members, numbers = [], iter(range(100))

    async def fill(size):
        while len(members) < size:
            number = next(numbers)
            arguments = library, f"n{number}", f"127.0.0.1:{PORT + number}", f"127.0.0.1:{PORT}", SECRETS[library]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
            process = await asyncio.create_subprocess_exec(
                sys.executable, Path(__file__).with_name("member.py"), *arguments, **pipes
            )
            members.append(Member(f"n{number}", process))
            await until(lambda: members[-1].latest)
        await until(lambda: all(member.latest["live"] == str(size) for member in members))
        await asyncio.sleep(SETTLE_SECONDS)

    try:
        yield members, fill
    finally:
        for member in members:
            member.process.kill()
            await member.process.wait()


async def kill_one(members):
    victim, killed = members.pop(1), time.monotonic()
    victim.process.kill()
    await until(lambda: all(victim.name in member.failed for member in members))
    return max(member.failed[victim.name] for member in members) - killed


def import_ms(library):
    code = f"import asyncio, time; began = time.perf_counter(); import {library}; print(time.perf_counter() - began)"
    return 1000 * median(float(subprocess.check_output([sys.executable, "-c", code])) for _ in range(21))


async def measure(library, wheels):
    rows = {}
    async with cluster(library) as (members, fill):
        await fill(MEMBERS)
        before = mean(member.processor_ms() for member in members)
        await asyncio.sleep(IDLE_SECONDS)
        used = mean(member.processor_ms() for member in members) - before
        rss, pss = (median(member.memory_mib(kind) for member in members) for kind in ("Rss", "Pss"))
        times = []
        for _ in range(KILLS):
            await fill(MEMBERS)
            times.append(await kill_one(members))
    rows[f"`kill -9` of 1 among {MEMBERS} known to all, median / worst of {KILLS}"] = (
        f"{median(times):.3f} / {max(times):.3f} s"
    )
    rows["processor time of an idle process among them"] = f"{used / IDLE_SECONDS:.2f} ms/s"
    rows["its memory with the interpreter, RSS / PSS"] = f"{rss:.1f} / {pss:.1f} MiB"
    async with cluster(library) as (members, fill):
        await fill(2)
        rows["round trips of 100 bytes a second, one at a time"] = f"{await members[1].rate('calls'):,.0f}"
        rows["changes of a tag a second"] = f"{await members[1].rate('tags'):,.0f}"
        rows["events a second that a peer gets of them"] = f"{members[0].updates / LOAD_SECONDS:,.0f}"
    rows["import, after asyncio"] = f"{import_ms(library):.1f} ms"
    rows["wheel"] = f"{next(wheels.glob(f'{library}-*.whl')).stat().st_size / 2**20:.1f} MiB"
    return rows


if __name__ == "__main__":
    ours, theirs = (asyncio.run(measure(library, Path(sys.argv[1]))) for library in SECRETS)
    print("| | Headcount | kinship |\n|---|---|---|")
    for row in ours:
        print(f"| {row} | {ours[row]} | {theirs[row]} |")
