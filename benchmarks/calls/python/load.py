"""The arguments and the load that both programs share. `../run` describes their interface."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

Call = Callable[[bytes], Awaitable[bytes]]

SERVER = sys.argv[1]
SECRETS = None if sys.argv[2] == "-" else Path(sys.argv[2])
IS_SERVER = len(sys.argv) == 3


async def repeat(call: Call, body: bytes, in_flight: int, seconds: float) -> list[float]:
    """Returns the time that each call took."""
    end = time.perf_counter() + seconds
    times = []

    async def caller() -> None:
        while (sent := time.perf_counter()) < end:
            if len(await call(body)) != len(body):
                sys.exit("the reply has another length")
            times.append(time.perf_counter() - sent)

    await asyncio.gather(*(caller() for _ in range(in_flight)))
    return times


async def run(call: Call) -> None:
    """Warms up, measures, and then waits for the end of standard input."""
    body, in_flight, seconds = b"x" * int(sys.argv[3]), int(sys.argv[4]), float(sys.argv[5])
    await repeat(call, body, in_flight, seconds / 2)
    print("start", flush=True)
    began = time.perf_counter()
    times = await repeat(call, body, in_flight, seconds)
    print(len(times), time.perf_counter() - began, sorted(times)[len(times) * 99 // 100], flush=True)
    await asyncio.to_thread(sys.stdin.read)


async def serve() -> None:
    """Reports that the server is ready, and waits for the end of standard input."""
    print("ready", flush=True)
    await asyncio.to_thread(sys.stdin.read)
