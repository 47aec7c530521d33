"""Real processes on loopback, and what each has told its program."""

import asyncio
import itertools
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random

from .gates import behind_gate
from .systems import Action, News, System

FIRST_PORT = 24000
PATIENCE_S = 180
PARTITION_S = 20
# A new process has finished its start by then.
START_S = 0.5
STALL_S = 3.5
# A verdict that a stall has caused arrives by then. The range spreads stalls over the protocol period.
AFTER_STALL_S = (2, 3)


class Stuck(Exception):
    """The measurement cannot go on."""


class Member:
    def __init__(self, name: str, port: int, process: asyncio.subprocess.Process) -> None:
        self.name, self.port, self.process = name, port, process
        self.sees: set[str] = set()
        self.told_at: dict[str, float] = {}
        # The time of the first report of each kind. A tag change resets that of "updated".
        self.reported_at: dict[News, float] = {}


class Cluster:
    def __init__(self, system: System, random: Random) -> None:
        self.system, self.random = system, random
        self.live: dict[str, Member] = {}
        self.powered_off: list[Member] = []
        self.leaving: list[Member] = []
        self.cut_off: str | None = None
        self.stalled: str | None = None
        self.has_stalled_failed = False
        self.changed_at = 0.0
        self.listeners: list[asyncio.Task[None]] = []
        self.numbers = itertools.count()
        self.falsely_failed: set[str] = set()

    async def add(self) -> None:
        member = await self.spawn()
        await self.until(f"{member.name} to start", lambda: bool(member.sees))

    def cpu_seconds(self) -> float:
        """The CPU time of all live members. /proc/PID/stat counts in steps of 10 ms, which is too coarse."""
        tasks = (Path(f"/proc/{member.process.pid}/task") for member in self.live.values())
        return sum(int(file.read_text().split()[0]) for task in tasks for file in task.glob("*/schedstat")) / 1e9

    async def spawn(self, is_alone: bool = False, gate: int | None = None) -> Member:
        """Starts a member with a new name and port, so that nothing answers for a victim."""
        number = next(self.numbers)
        name, port = f"n{number}", FIRST_PORT + number
        seed = port if is_alone else next((member.port for member in self.live.values()), port)
        command = self.system.command(name, port, f"127.0.0.1:{seed}")
        if gate is not None:
            command = behind_gate(command, gate)
        try:
            process = await asyncio.create_subprocess_exec(
                *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[] if gate is None else [gate]
            )
        except OSError as error:
            raise Stuck(f"cannot start {command[0]}: {error.strerror}") from error
        member = self.live[name] = Member(name, port, process)
        self.listeners.append(asyncio.create_task(self.listen(member)))
        return member

    async def listen(self, member: Member) -> None:
        assert member.process.stdout
        async for name, status, at in self.system.news(member.name, member.process.stdout):
            member.reported_at.setdefault((name, status), at)
            is_up = status in ("up", "updated")
            if is_up != (name in member.sees):
                self.changed_at = max(self.changed_at, at)
            if is_up:
                member.sees.add(name)
                continue
            member.sees.discard(name)
            if self.cut_off in (name, member.name):
                continue
            if name == self.stalled:
                self.has_stalled_failed = True
            elif name in self.live:
                if name not in self.falsely_failed:
                    print(f"false failure: {member.name} reports {name}, which is running", file=sys.stderr)
                self.falsely_failed.add(name)
            else:
                member.told_at.setdefault(name, at)

    async def agree(self) -> None:
        def is_agreed() -> bool:
            # The sizes come first: comparing all names would take CPU time from hundreds of members that still start.
            members, names = self.live.values(), self.live.keys()
            return all(len(each.sees) == len(names) for each in members) and all(each.sees == names for each in members)

        await self.until("all to see all", is_agreed)

    async def join_one(self) -> float:
        """Starts a member alone, then tells it to join. Returns the seconds from then until all others report it."""
        seed = self.random.choice(list(self.live.values()))
        newcomer = await self.spawn(is_alone=True)
        await self.until(f"{newcomer.name} to start", lambda: bool(newcomer.sees))
        await asyncio.sleep(START_S)
        requested_at = await self.request(newcomer, "join", f"127.0.0.1:{seed.port}")
        return await self.reported_by_others(newcomer, "up") - requested_at

    async def change_tag(self) -> float:
        """Returns the seconds until all other members have reported the change."""
        member = self.random.choice(list(self.live.values()))
        for each in self.live.values():
            each.reported_at.pop((member.name, "updated"), None)
        requested_at = await self.request(member, "tag", self.random.randbytes(4).hex())
        return await self.reported_by_others(member, "updated") - requested_at

    async def leave_one(self) -> float:
        """Returns the seconds until all remaining members have reported the leave."""
        member = self.live.pop(self.random.choice(list(self.live)))
        self.leaving.append(member)
        requested_at = await self.request(member, "leave")
        seconds = await self.known_to_all([member]) - requested_at
        with suppress(ProcessLookupError):
            member.process.kill()
        return seconds

    async def request(self, member: Member, action: Action, argument: str = "") -> float:
        """Returns the time at which the request began."""
        requested_at = time.monotonic()
        try:
            await asyncio.wait_for(self.system.request(member, action, argument), PATIENCE_S)
        except (OSError, EOFError) as error:
            raise Stuck(f"the {action} request to {member.name} failed: {error!r}") from error
        return requested_at

    async def reported_by_others(self, member: Member, status: str) -> float:
        """Returns the time at which the last of the other members has reported this status."""
        news, others = (member.name, status), [each for each in self.live.values() if each is not member]
        what = f"all to report {member.name} as {status}"
        await self.until(what, lambda: all(news in each.reported_at for each in others))
        return max(each.reported_at[news] for each in others)

    async def kill_one(self) -> float:
        """Returns the seconds until the last survivor has told."""
        victim = self.live.pop(self.random.choice(list(self.live)))
        killed_at = time.monotonic()
        victim.process.kill()
        return await self.known_to_all([victim]) - killed_at

    async def power_off(self, count: int) -> float:
        """Stops members and drops all packets to their ports. Returns the seconds until all survivors have told."""
        victims = [self.live.pop(name) for name in self.random.sample(list(self.live), count)]
        self.powered_off += victims
        stopped_at = time.monotonic()
        for victim in victims:
            victim.process.send_signal(signal.SIGSTOP)
        ports = ", ".join(str(victim.port) for victim in victims)
        chain = "add table ip dead; add chain ip dead input { type filter hook input priority 0; }"
        rule = f"add rule ip dead input meta l4proto {{ tcp, udp }} th dport {{ {ports} }} drop"
        subprocess.run(["nft", f"{chain}; {rule}"], check=True)
        return await self.known_to_all(victims) - stopped_at

    async def stall(self, times: int) -> int:
        """Stops members for a while, one after the other. Returns how many of them any member reported as failed."""
        failed, members = 0, self.random.sample(list(self.live.values()), len(self.live))
        for member in itertools.islice(itertools.cycle(members), times):
            self.stalled, self.has_stalled_failed = member.name, False
            member.process.send_signal(signal.SIGSTOP)
            await asyncio.sleep(STALL_S)
            member.process.send_signal(signal.SIGCONT)
            await asyncio.sleep(self.random.uniform(*AFTER_STALL_S))
            await self.agree()
            failed += self.has_stalled_failed
        self.stalled = None
        return failed

    async def partition_repeatedly(self, times: int) -> float:
        """Cuts one member off again and again. Returns the seconds from the last heal until all see it."""
        victim = self.live[self.random.choice(list(self.live))]
        self.cut_off = victim.name
        others = [member for member in self.live.values() if member is not victim]
        chain = "add table ip cut; add chain ip cut input { type filter hook input priority 0; }"
        # On loopback, the source of a TCP connection cannot be told, so no member can open one meanwhile.
        matches = (f"udp sport {victim.port}", f"udp dport {victim.port}", "tcp flags & (syn | ack) == syn")
        rules = "; ".join(f"add rule ip cut input {match} drop" for match in matches)
        for _ in range(times):
            subprocess.run(["nft", f"{chain}; {rules}"], check=True)
            try:
                await asyncio.sleep(PARTITION_S)
            finally:
                subprocess.run(["nft", "delete table ip cut"], check=True)
            healed_at = time.monotonic()
            await self.until(f"{victim.name} to return", lambda: all(victim.name in each.sees for each in others))
        return time.monotonic() - healed_at

    async def known_to_all(self, victims: list[Member]) -> float:
        """Returns the time at which the last survivor has told of the last victim."""
        names, survivors = {victim.name for victim in victims}, self.live.values()
        what = f"all to miss {', '.join(sorted(names))}"
        await self.until(what, lambda: all(names <= each.told_at.keys() for each in survivors))
        return max(each.told_at[name] for each in survivors for name in names)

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
        members = [*self.live.values(), *self.powered_off, *self.leaving]
        for member in members:
            with suppress(ProcessLookupError):
                member.process.kill()
        for member in members:
            await member.process.wait()
        if self.powered_off:
            subprocess.run(["nft", "delete table ip dead"], check=True)
