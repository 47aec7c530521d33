"""Real processes on loopback, and what each has told its program."""

import asyncio
import itertools
import time
from collections.abc import Callable
from contextlib import suppress
from random import Random

from .systems import System

FIRST_PORT = 24000
PATIENCE_S = 120


class Stuck(Exception):
    """The measurement cannot go on."""


class Member:
    def __init__(self, name: str, port: int, process: asyncio.subprocess.Process) -> None:
        self.name, self.port, self.process = name, port, process
        self.sees: set[str] = set()
        self.told_at: dict[str, float] = {}


class Cluster:
    def __init__(self, system: System, random: Random) -> None:
        self.system, self.random = system, random
        self.live: dict[str, Member] = {}
        self.listeners: list[asyncio.Task[None]] = []
        self.numbers = itertools.count()
        self.falsely_failed: set[str] = set()

    async def add(self) -> None:
        """Starts a member with a new name and port, so that nothing answers for a victim."""
        number = next(self.numbers)
        name, port = f"n{number}", FIRST_PORT + number
        seed = next((member.port for member in self.live.values()), port)
        command = self.system.command(name, port, f"127.0.0.1:{seed}")
        process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        member = self.live[name] = Member(name, port, process)
        self.listeners.append(asyncio.create_task(self.listen(member)))
        await self.until(f"{name} to start", lambda: bool(member.sees))

    async def listen(self, member: Member) -> None:
        assert member.process.stdout
        async for name, is_up in self.system.news(member.name, member.process.stdout):
            if is_up:
                member.sees.add(name)
                continue
            member.sees.discard(name)
            if name in self.live:
                self.falsely_failed.add(name)
            else:
                member.told_at.setdefault(name, time.monotonic())

    async def agree(self) -> None:
        await self.until("all to see all", lambda: all(each.sees == self.live.keys() for each in self.live.values()))

    async def kill_one(self) -> float:
        """Returns the seconds until the last survivor has told."""
        victim = self.live.pop(self.random.choice(list(self.live)))
        survivors, killed_at = self.live.values(), time.monotonic()
        victim.process.kill()
        await self.until(f"all to miss {victim.name}", lambda: all(victim.name in each.told_at for each in survivors))
        return max(each.told_at[victim.name] for each in survivors) - killed_at

    async def until(self, what: str, is_true: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while not is_true():
            for member in self.live.values():
                if member.process.returncode is not None:
                    raise Stuck(f"{member.name} ended by itself with code {member.process.returncode}")
            if time.monotonic() > deadline:
                raise Stuck(f"waited {PATIENCE_S} s for {what}")
            await asyncio.sleep(0.05)

    async def end(self) -> None:
        for listener in self.listeners:
            listener.cancel()
        for member in self.live.values():
            with suppress(ProcessLookupError):
                member.process.kill()
        for member in self.live.values():
            await member.process.wait()
