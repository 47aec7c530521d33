"""One job at a time. Run this with the names a, b and c. Kill the one that works, and another takes over.

python one_job.py NAME DIRECTORY [SEED]

Leadership does not mean "once": each new leader starts the job again, so a real job must skip the work that is done.
"""

import asyncio
import contextlib
import signal
import sys
from pathlib import Path

import headcount


async def main(name: str, directory: str, seed: str = "127.0.0.1:7946") -> None:
    if task := asyncio.current_task():
        # Without this, SIGTERM looks like a crash, and the next leader must wait for the lease to end.
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    async with headcount.Node(
        cluster="jobs", name=name, seeds=[seed], voters=["a", "b", "c"], arbiter=Path(directory, name)
    ) as node:
        print(f"{name} waits for its turn")
        while True:
            try:
                async with node.lead("billing") as seat:
                    while True:
                        # A database would refuse a smaller token than it has seen.
                        print(f"{name} bills with token {seat.token()}")
                        await asyncio.sleep(1)
            except headcount.SeatLostError as lost:
                print(lost)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    with contextlib.suppress(KeyboardInterrupt, asyncio.CancelledError):
        asyncio.run(main(*sys.argv[1:]))
