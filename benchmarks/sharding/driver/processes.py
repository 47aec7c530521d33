"""Starts the programs, talks to them in lines, and reads their CPU time."""

import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import NamedTuple

HOST = "127.0.0.1"
PATIENCE_S = 120
PORTS = count(10_000)


@dataclass(frozen=True)
class Setting:
    # The folder with the programs of benchmarks/calls/rust.
    programs: Path
    # It has the keys and the certificate, and room for the servers' files.
    folder: Path
    rounds: int

    def secrets(self, is_encrypted: bool) -> str:
        return str(self.folder) if is_encrypted else "-"


class Rate(NamedTuple):
    cpu_us: float
    per_s: float


class Process:
    """`stack` ends it."""

    def __init__(self, stack: ExitStack, *command: object, log: Path | None = None) -> None:
        output = stack.enter_context(log.open("w")) if log else None
        arguments = [str(word) for word in command]
        self.process = stack.enter_context(
            subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=output or subprocess.PIPE, stderr=output)
        )
        stack.callback(self.process.kill)

    def read(self) -> list[str]:
        assert self.process.stdout
        if not (line := self.process.stdout.readline()):
            raise OSError(f"{self.process.args!r} has ended early")
        return str(line.decode()).split()

    def send(self, command: str) -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{command}\n".encode())
        self.process.stdin.flush()

    def ask(self, command: str) -> list[float]:
        self.send(command)
        return [float(word) for word in self.read()]


def address() -> str:
    return f"{HOST}:{next(PORTS)}"


def cpu_s(processes: Iterable[Process]) -> float:
    # The id of the clock that `clock_getcpuclockid` returns on Linux.
    return sum(time.clock_gettime(~each.process.pid << 3 | 2) for each in processes)


def until(what: str, condition: Callable[[], object], interval_s: float = 0.005) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"gave up waiting until {what}")
        time.sleep(interval_s)


def read_rate(client: Process, counted: list[Process]) -> Rate:
    """Follows a client that warms up, prints `start`, and then prints its requests and their seconds."""
    client.read()
    before_s = cpu_s(counted)
    requests, seconds, _ = map(float, client.read())
    return Rate((cpu_s(counted) - before_s) / requests * 1e6, requests / seconds)


def start_members(stack: ExitStack, setting: Setting, is_encrypted: bool, owners: int) -> list[Process]:
    """Starts members that take keys, and then one that takes none."""
    addresses = [address() for _ in range(owners + 1)]
    members = []
    for number, own in enumerate(addresses):
        arguments = (f"m{number}", own, addresses[0], setting.secrets(is_encrypted))
        members.append(Process(stack, setting.programs / "sharded-member", *arguments))
        members[-1].read()
    for member in members[:owners]:
        member.ask("serve")
    for member in members:
        member.ask(f"await-owners {owners}")
    return members


def figure(value: float) -> str:
    """With two significant digits."""
    return f"{float(f'{value:.2g}'):,.10g}"


def print_row(*cells: object) -> None:
    print("|", " | ".join(map(str, cells)), "|", flush=True)


def print_head(*titles: str) -> None:
    print()
    print_row(*titles)
    print("|---" * len(titles) + "|")


def ratio(own: float, theirs: float, goal: float) -> str:
    """In bold if it misses the goal."""
    return f"**{own / theirs:.2f}**" if own > theirs * goal else f"{own / theirs:.2f}"
