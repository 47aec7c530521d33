"""Measures the CPU time of an operation."""

import json
import resource
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from .servers import TIMEOUT_S, Server

# An operation is repeated for this time, but runs at least once.
REPEAT_S = 0.5

# The operation, the interface and the size.
Cell = tuple[str, str, int]


@dataclass
class Results:
    """CPU seconds per operation."""

    headcount: dict[Cell, float] = field(default_factory=dict)
    etcd: dict[Cell, float] = field(default_factory=dict)

    def add_library(self, interface: str, size: int, command: list[str]) -> None:
        """Runs a program that prints a JSON object with the CPU seconds of each operation."""
        output = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_S).stdout
        for operation, seconds in json.loads(output).items():
            self.headcount[operation, interface, size] = seconds


def children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def cpu_s(server: Server, operation: Callable[[], object]) -> float:
    """The mean CPU time of the server, and of the commands that the operation runs."""
    before, count, end = server.cpu_s() + children_cpu_s(), 0, time.monotonic() + REPEAT_S
    while count == 0 or time.monotonic() < end:
        operation()
        count += 1
    return (server.cpu_s() + children_cpu_s() - before) / count


def command_cpu_s(server: Server, command: list[str]) -> float:
    return cpu_s(server, lambda: subprocess.run(command, stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT_S))
