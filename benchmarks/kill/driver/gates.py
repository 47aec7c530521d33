"""Lets launched processes start at a fixed rate, however busy the members keep the machine."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

OPENER = ThreadPoolExecutor(max_workers=1)


def reserve_priority() -> None:
    """Lowers the priority of this thread and of all members below that of the thread that opens the gates.

    Raising the priority of that thread instead would need root.
    """
    OPENER.submit(lambda: None).result()
    os.nice(15)


def behind_gate(command: list[str], gate: int) -> list[str]:
    """Makes the command wait in a shell until the pipe `gate` has a line."""
    return ["sh", "-c", f'read -r _ </dev/fd/{gate}; exec "$@"', "sh", *command]


def open_gates(pipes: list[int], per_s: int) -> float:
    """Opens `per_s` gates a second, or all at once if that is 0. Blocks, and returns the time of the last opening."""

    def open_all() -> float:
        began_at = time.monotonic()
        for number, pipe in enumerate(pipes):
            if per_s:
                time.sleep(max(0, began_at + number / per_s - time.monotonic()))
            os.write(pipe, b"\n")
        return time.monotonic()

    return OPENER.submit(open_all).result()
