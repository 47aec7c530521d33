"""Runs an asyncio task for each job that the native runner starts, and cancels the task when the runner drops the job.

The runner decides when jobs start, restart and end. But a cancelled task may run on, so the waiting for it is here.
"""

import asyncio
import inspect
import sys
import types
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator, Iterable
from contextlib import asynccontextmanager, suppress
from typing import Any, TypeAlias
from weakref import WeakValueDictionary

from . import _native, _process
from ._wait import Stream, result
from .errors import ConfigError, ForkedError

# A cancelled task gets at least this long to end before it is reported.
_CANCEL_TIME_MIN_S = 1.0

# Before 3.12, `asyncio.wait_for` swallows a cancellation that arrives together with its result.
_MAY_LOSE_CANCELLATION = sys.version_info < (3, 12)

# A task that the runner has cancelled this often is taken to lose every cancellation.
_LOST_CANCELLATIONS = 3


class Job:
    """One run of the work for a key, from `Node.run_jobs`.

    Attributes:
        key: The key that this job works on.
    """

    def __init__(self, native: _native.Job) -> None:
        self.key = native.key()
        self._native = native
        # `Task.cancelling` also counts those of a `TaskGroup` in the job.
        self._cancellations = 0

    @property
    def value(self) -> bytes:
        """The value of the key's entry when this job started, if the keys are a shared map. Otherwise empty."""
        return self._native.value()

    @property
    def is_stopping(self) -> bool:
        """Whether the job should finish its work and return. Also true once the job is cancelled or has ended."""
        return self._native.is_stopping()

    async def stopping(self) -> None:
        """Wait until `is_stopping` is true. In a doubt or after a partition, a job is cancelled without this notice."""
        await result(self._native.stopping())

    def __repr__(self) -> str:
        return f"<Job {self.key!r}>"


Work: TypeAlias = Callable[[Job], Awaitable[object]]


class Jobs:
    """The jobs of a node, from `Node.run_jobs`."""

    def __init__(self, native: _native.Jobs, starts: _native.Source[_native.Job], work: Work, grace: float = 0) -> None:
        self._native = native
        self._work = work
        self._grace = grace
        self._tasks: set[asyncio.Task[None]] = set()
        self._running: set[str] = set()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._may_start = True
        self._follows_map = False
        self._is_stopped_early = False
        self._block: asyncio.Timeout | None = None
        self._spawn(self._dispatch(starts), "headcount jobs").add_done_callback(self._dispatch_ended)

    def set_keys(self, keys: Iterable[str]) -> None:
        """Replace the keys on this node. A job goes on undisturbed if its key stays.

        Raises:
            ConfigError: The jobs follow a shared map.
        """
        if self._follows_map:
            raise ConfigError("keys: these jobs follow a shared map; write to the map instead")
        self._native.set_keys(to_keys(keys))

    @property
    def takes_requests(self) -> bool:
        """The test for a load balancer: the node is serving, has its cluster's data, and knows an owner for each key.

        With `require_quorum`, a voter must also vote. Whatever starts hosts in order, restarts them or lists seeds must
        use `Node.is_ready_with_data`, or it waits for ever.
        """
        return self._native.takes_requests()

    def running(self) -> list[str]:
        """Return the keys whose jobs run on this node now, sorted.

        A job that waits for its restart is not listed. A cancelled job is listed until its task has ended.
        """
        return sorted(self._running)

    def __repr__(self) -> str:
        return f"<Jobs, {len(self._running)} running>"

    async def _dispatch(self, starts: _native.Source[_native.Job]) -> None:
        async for job in Stream(starts, Job):
            task = self._spawn(self._run(job), f"headcount job {job.key}")
            self._spawn(_cancel_when_dropped(job, task, self._grace), f"headcount watcher of job {job.key}")

    def _dispatch_ended(self, _: object) -> None:
        """The runner has ended, or the application has cancelled the task that starts the jobs."""
        self._end_now()
        if self._block and not self._is_stopped_early:
            self._block.reschedule(0)

    @asynccontextmanager
    async def _until_ended(self) -> AsyncGenerator[asyncio.Timeout, None]:
        """Cancel the block when the jobs end. The scope has expired afterwards, if the block was cut short."""
        scope = asyncio.timeout(None)
        try:
            async with scope:
                self._block = scope
                yield scope
        except TimeoutError:
            if not scope.expired():
                raise
        finally:
            self._block = None

    async def _run(self, job: Job) -> None:
        failure = None
        try:
            # The key's previous task holds the lock until it has handled its cancellation.
            async with self._locks.setdefault(job.key, asyncio.Lock()):
                if job.is_stopping or not self._may_start:
                    return
                self._running.add(job.key)
                try:
                    work = self._work(job)
                    await (_with_firm_cancellation(job, work) if _MAY_LOSE_CANCELLATION else work)
                finally:
                    self._running.remove(job.key)
        except BaseException as error:
            failure = type(error).__name__
            if not isinstance(error, Exception):
                raise
            with _process.logging_safely():
                _process.logger.exception("the job %s failed", job.key)
        finally:
            job._native.report(failure)

    def _spawn(self, coroutine: Coroutine[object, None, None], name: str) -> asyncio.Task[None]:
        task = asyncio.create_task(coroutine, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.remove)
        return task

    async def _stop(self, grace: float) -> None:
        """Stop the runner, and wait for all tasks. A cancellation ends the grace, and is raised after that wait."""
        # The runner may already have handed over jobs whose tasks have not begun.
        self._may_start = False
        try:
            self._native.stop(grace)
        except ForkedError:
            return  # The jobs are the parent's.

        cancellation = None
        while self._tasks:
            try:
                await asyncio.wait(self._tasks)
            except asyncio.CancelledError as error:
                cancellation = error
                self._end_now()
        if cancellation:
            raise cancellation

    async def _stop_early(self) -> None:
        """Give the jobs their grace and end them, while the block runs on. Any event loop may call this."""
        self._is_stopped_early, self._may_start = True, False
        self._native.stop(self._grace)
        await result(self._native.stopped())

    def _end_now(self) -> None:
        with suppress(ForkedError):
            self._native.stop(0)


async def _cancel_when_dropped(job: Job, task: asyncio.Task[None], grace: float) -> None:
    # The drop also ends `job.stopping()`, but wakes this first. So a job that waits there gets the cancellation.
    await result(job._native.dropped())
    job._cancellations += 1
    task.cancel()
    patience = max(grace, _CANCEL_TIME_MIN_S)
    while not task.done() and not (await asyncio.wait([task], timeout=patience))[0]:
        action = "it is cancelled again" if _MAY_LOSE_CANCELLATION else "it must not ignore CancelledError"
        with _process.logging_safely():
            _process.logger.warning("the job %s still runs %g s after its cancellation; %s", job.key, patience, action)
        if _MAY_LOSE_CANCELLATION:
            job._cancellations += 1
            task.cancel()


@types.coroutine
def _with_firm_cancellation(job: Job, work: Awaitable[object]) -> Generator[Any, Any, None]:
    """Await `work`. If it keeps losing cancellations, raise one as soon as it waits again.

    `Task.cancel` takes effect only after the tasks that are ready. So it never reaches a loop whose `wait_for` always
    has its result by then.
    """
    steps = work.__await__()
    with suppress(StopIteration):
        awaited = steps.send(None)
        while True:
            try:
                value = yield awaited
            except BaseException as error:
                awaited = steps.throw(error)
                if isinstance(error, asyncio.CancelledError) and job._cancellations >= _LOST_CANCELLATIONS:
                    awaited = steps.throw(asyncio.CancelledError())
            else:
                awaited = steps.send(value)


def to_keys(keys: Iterable[str]) -> list[str]:
    if isinstance(keys, str | bytes | bytearray | memoryview) or not isinstance(keys, Iterable):
        raise ConfigError(f"keys: use a list of strings, even for a single key, not {keys!r}")
    items = list(keys)
    for item in items:
        if not isinstance(item, str):
            raise ConfigError(f"keys: {item!r} is not a string; convert each key to str")
    return items


def check_work(work: object) -> None:
    """A plain function is not called to see what it returns, since it may block the event loop for good."""
    if not (callable(work) and any(map(inspect.iscoroutinefunction, [work, type(work).__call__]))):
        raise ConfigError(
            f"work: {work!r} is not a coroutine function; pass an `async def` that takes a Job, "
            "and bind further arguments with functools.partial"
        )
