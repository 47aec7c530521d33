"""The node for asyncio."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping
from contextlib import asynccontextmanager, closing
from functools import cached_property
from typing import Self, TypeAlias

from . import _native, _process
from ._arguments import Data, to_bytes, to_list, to_name
from ._base import BaseNode, BaseSeat, handling, leave_time
from ._jobs import Jobs, Work, check_work, to_keys
from ._members import Member, Members, Serving, to_selection
from ._process import LEAVE_TIMEOUT_S
from ._records import Call
from ._wait import Stream, result
from .errors import CallError, NotRunningError, SeatLostError
from .store import SharedMap, Store

Handler: TypeAlias = Callable[[Call], Awaitable[Data | None] | Data | None]


class Seat(BaseSeat):
    """The leadership of a `group`, from `Node.lead`."""


class Node(BaseNode):
    """Makes this process a member of a cluster, for asyncio. Other programs use `headcount.blocking.Node`.

        async with headcount.Node(cluster="demo", seeds=["127.0.0.1:7946"]) as node:
            async for members in node.watch():
                print(members.serving())

    The protocol runs on a thread of its own, without the GIL. Any event loop and any thread may use a node. Every
    coroutine can be cancelled, so `asyncio.timeout` limits it.

    An unhandled SIGTERM looks like a crash to the other members. In a service, let it cancel the main task:
    `asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)`.
    """

    @property
    def store(self) -> Store:
        """Keys, shared maps and messages."""
        return Store(self._node.store())

    async def start(self, *, serving: Serving | str | None = None) -> Self:
        """Bind the port and start the protocol. Joining goes on in the background; `ready` waits for it.

        `serving` replaces the constructor's. A closed node can be started again, and so can a parent's after a fork.
        If the start is cancelled, the node leaves the cluster in the background.

        Raises:
            ConfigError: An argument of the constructor is invalid.
            BindError: The address is taken, or is not this host's.
        """
        with self._starting(serving) as started:
            self._started = await result(started)
        return self

    async def close(self, *, leave: bool = True, timeout: float = LEAVE_TIMEOUT_S) -> None:
        """Leave gracefully within `timeout` seconds, and stop. Without `leave`, the other members see a crash.

        Only a transfer to a peer that answers uses a long `timeout`. Silent peers get 3 s, or one detection time more
        for a message. Running handlers may finish, but after a quarter of the time their writes to maps raise
        `NotRunningError`. Pass less where a supervisor kills sooner: Docker does after 10 s. `writes_delivered` has
        the result.

        It goes on if it is cancelled. It also stops a node that is still starting, and does nothing to a stopped one.
        """
        leave_within = leave_time(leave, timeout)
        for pause in self._pauses_until_started(leave_within):
            await asyncio.sleep(pause)
        if self._started in _process.running:
            with self._stopping(leave_within) as stopped:
                self._writes_delivered = await result(stopped)

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def ready(self) -> None:
        """Wait until this node is part of its cluster. Meanwhile `problems` says why it is not."""
        await result(self._node.ready())

    async def ready_with_data(self) -> None:
        """Wait until `is_ready_with_data`. A service then sets its state to "serving"."""
        await result(self._node.ready_with_data())

    async def catching_up(self) -> str | None:
        """Say what this node still waits for since its start, or return None if a deploy may stop the next member.

        It covers the shared maps, the quorum and the Raft log. A node without peers is caught up, so first call
        `wait_for`. A call takes at most three seconds.
        """
        return await result(self._node.catching_up())

    async def wait_for(self, count: int) -> Members:
        """Wait until at least `count` members are live, this one included."""
        return self._convert(await result(self._node.wait_for(count)))

    async def set_tags(self, tags: Mapping[str, str]) -> None:
        """Replace this member's tags. Raises `ConfigError` beyond 256 bytes."""
        await result(self._node.set_tags(dict(tags)))

    async def change_tags(self, /, **changes: str | None) -> None:
        """Set some tags, remove those with None, and keep the others."""
        await result(self._node.change_tags(changes))

    async def set_serving(self, serving: Serving | str) -> None:
        """Say whether the application takes work. The node stays a member either way."""
        await result(self._node.set_serving(serving))

    async def set_seeds(self, seeds: Iterable[str]) -> None:
        """Replace the seeds. Those of the ticket remain."""
        await result(self._node.set_seeds(to_list("seeds", seeds)))

    async def forget(self, member: Member | str) -> None:
        """Stop counting a failed member as missing, in the whole cluster.

        It returns once another host and the state file have the change, or logs a warning after 3 s.

        Raises:
            ConfigError: The member is live.
            UnknownMemberError: This node knows no member of this name.
        """
        await result(self._node.forget(to_name(member)))

    async def evict(self, member: Member | str, *, duration: float = 3600.0, reason: str = "") -> None:
        """Remove a member from the cluster, even a live one, and ban its name for `duration` seconds.

        It waits as `forget` does. Raises `LimitError` if 64 names are banned already.
        """
        await result(self._node.evict(to_name(member), duration, reason))

    async def call(self, member: Member | str, service: str, body: Data = b"", *, repeatable: bool = False) -> bytes:
        """Call a service of a member with up to 4 MiB, and return its answer, or raise a `CallError`.

        A `repeatable` call is sent again if a reused connection fails, so the service may get it twice.
        Beyond the node's limits a call waits for capacity, and raises `OverloadedError` if it gets none in time.
        """
        return await result(self._call(member, service, body, repeatable))

    async def call_all(
        self, members: Iterable[Member | str], service: str, body: Data = b"", *, timeout: float = 5.0
    ) -> dict[str, bytes | CallError]:
        """Call a service of several members at once, such as `node.members.serving(role="cache")`.

        Returns each member's answer or `CallError` by name, as soon as all have answered. A member that has not
        answered after `timeout` seconds gets a `NoAnswerError`. Each member gets the call at most once.
        """
        return dict(await result(self._call_all(members, service, body, timeout)))

    def serve(self, service: str, handler: Handler) -> None:
        """Answer the calls of a service in the running event loop, until the node stops or the name is served anew.

        The handler is a coroutine function or a quick plain one. Each call runs in a task, which is cancelled when
        its answer cannot be sent any more: after ten protocol periods, but at least 5 s; 10 s by default. An exception
        reaches the caller as `ServiceError`.
        """
        loop = asyncio.get_running_loop()
        calls = self._requests(service, handler)
        # The task lives while it waits, since the loop holds its bell.
        task = loop.create_task(_serve(service, handler, calls), name=f"headcount service {service}")
        task.add_done_callback(lambda _: calls.close())

    @asynccontextmanager
    async def run_jobs(
        self,
        keys: Iterable[str] | SharedMap,
        work: Work,
        *,
        tags: Mapping[str, str] | None = None,
        require_quorum: bool = False,
        go_on_alone_after: float | None = None,
        grace: float = 3.0,
    ) -> AsyncGenerator[Jobs, None]:
        """Run a task for each of the keys that this node owns, while the block runs.

            async with node.run_jobs(["mail", "reports"], work, tags={"role": "worker"}):
                await shutdown.wait()

        A job that raises or returns is logged, and starts again after a pause that doubles from 0.1 to 30 seconds. A
        job that is done for good awaits `Job.stopping`. When a key moves in a join, a drain or a leave, its job gets
        `Job.stopping`, and is cancelled after `grace`, or after 3 seconds if that is sooner. The key's next owner waits
        until the task has ended, or for a second more, and has its writes to shared maps. This is not a lock: in a
        doubt or after a partition, a job is cancelled at once, and may take further steps before that arrives.

        Leaving the block in any way signals `Job.stopping`, and cancels the jobs that still run after `grace`. A
        cancellation during the grace ends the grace. The block's exit, and a key's next job on this node, wait until a
        cancelled task has ended. If it still runs after `grace`, but at least a second, a warning is logged. Python
        3.11 can lose a cancellation, so there the task is then cancelled again, even in a `finally`.

        Args:
            keys: The keys of all jobs, the same on every node. Or a shared map, which gives one job for each entry,
                once the store has its peers' data. A new `Job.value` stops the job with `grace`, and starts it again.
            work: A coroutine function that takes a `Job`.
            tags: The keys are spread over the serving members with these tags. Required. `{}` selects all
                members, so an agent that joins gets jobs too, and nobody runs them.
            require_quorum: Run no job without a `quorum`. This overrides `go_on_alone_after`.
            go_on_alone_after: Seconds after which a node that is "alone" runs every job. See `watch_ownership`.
            grace: Seconds that the jobs get to return after the block.

        Raises:
            ConfigError: An argument is invalid.
            NotRunningError: The node does not run. If it stops during the block, the jobs and the block are cancelled.
        """
        check_work(work)
        tags = to_selection(tags, {})
        source = keys._native if isinstance(keys, SharedMap) else to_keys(keys)
        runner, starts = self._node.run_jobs(source, tags, require_quorum, go_on_alone_after, grace)
        jobs = Jobs(runner, starts, work, grace)
        jobs._follows_map = isinstance(keys, SharedMap)
        self._jobs.add(jobs)
        try:
            async with jobs._until_ended() as scope:
                yield jobs
            if scope.expired() or (runner.has_ended() and not jobs._is_stopped_early):
                cause = "their tasks were cancelled" if self.is_running else "the node has stopped"
                raise NotRunningError(f"the jobs have ended, because {cause}; leave the block of run_jobs first")
        finally:
            try:
                await jobs._stop(grace)
            finally:
                self._jobs.discard(jobs)

    @cached_property
    def _jobs(self) -> set[Jobs]:
        """The jobs of the open `run_jobs` blocks."""
        return set()

    async def _stop_jobs(self) -> None:
        """End all jobs, each with its grace. A drain would give them at most 3 seconds."""
        # After a fork, the set may have the parent's jobs, which raise.
        await asyncio.gather(*[jobs._stop_early() for jobs in list(self._jobs)], return_exceptions=True)

    @asynccontextmanager
    async def lead(self, group: str, *, lease: float = 3.0, fitness: int = 0) -> AsyncGenerator[Seat, None]:
        """Wait until this node leads a group, and give up the leadership after the block. Needs `voters=`.

            async with node.lead("billing") as seat:
                while True:
                    await charge_unpaid_invoices(fencing_token=seat.token())
                    await asyncio.sleep(60)

        Leadership does not mean "once": when the block ends, the next candidate runs its own block. Record finished
        work outside the process, and skip it.

        Args:
            group: At most one block runs for each group in the cluster.
            lease: Seconds for which a dead leader keeps the leadership, 0.2 to 600.
            fitness: The priority. The candidate with the highest asks first when the group has no leader.

        Raises:
            SeatLostError: The block was cancelled, because the leadership was lost or the node was asked to resign.
            NotRunningError: The node left or stopped while it waited.
        """
        seat = await result(self._node.campaign(group, lease, fitness))
        try:
            async with _until(seat.ended()) as reasons:
                yield Seat(group, seat)
            if reasons:
                raise SeatLostError(f"this node does not lead {group} any more: {reasons[0]}; lead() competes again")
        finally:
            await result(seat.resign())


@asynccontextmanager
async def _until(end: _native.Source[object]) -> AsyncGenerator[list[object], None]:
    """Cancel the block when `end` has an item. The list has that item afterwards, if the block was cut short."""
    scope = asyncio.timeout(None)
    reasons: list[object] = []

    async def watch() -> object:
        reason = await result(end)
        scope.reschedule(0)
        return reason

    watcher = asyncio.create_task(watch())
    try:
        with closing(end):
            async with scope:
                yield reasons
    except TimeoutError:
        if not scope.expired():
            raise
        reasons.append(watcher.result())
    finally:
        watcher.cancel()


async def _serve(service: str, handler: Handler, calls: "Stream[_native._Request]") -> None:
    async def answer(call: Call, scope: _native.Scope, reply: _native.Reply) -> None:
        with handling(service, scope, reply):
            body = handler(call)
            if not isinstance(body, Awaitable):
                reply.send(b"" if body is None else to_bytes(body))
                return
            async with _until(reply.closed()):
                body = await body
                reply.send(b"" if body is None else to_bytes(body))

    async with asyncio.TaskGroup() as tasks:
        async for body, caller, scope, reply in calls:
            tasks.create_task(answer(Call(body, caller), scope, reply))
