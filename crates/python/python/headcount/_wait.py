"""Waits for native sources, in an event loop or in a thread.

Waiting takes nothing from a source, and taking never waits. So a reader that is cancelled loses no item.
"""

import asyncio
import select
import threading
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any, Generic, Self, TypeVar
from weakref import WeakValueDictionary

from ._native import Bell, Source

T = TypeVar("T")
R = TypeVar("R")

# The kernel may give a signal to any thread, and only the main one runs its handler.
_SIGNAL_INTERVAL_S = 0.1
_POLL_MAX_S = 3600.0

# A stream that always has items lets other tasks run after this many.
_ITEMS_PER_TURN = 64


class _LoopBell:
    """One bell for all tasks of an event loop. The loop owns it, and drops it when it is closed."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.bell = Bell()
        self._loop = loop
        self._waiting: dict[int, set[asyncio.Future[None]]] = {}
        loop.add_reader(self.bell.fileno(), self._wake)

    async def rung(self, key: int) -> None:
        future = self._loop.create_future()
        waiting = self._waiting.setdefault(key, set())
        waiting.add(future)
        try:
            await future
        finally:
            waiting.remove(future)
            if not waiting:
                del self._waiting[key]

    def _wake(self) -> None:
        for key in self.bell.take():
            for future in self._waiting.get(key, ()):
                if not future.done():
                    future.set_result(None)


_bells: WeakValueDictionary[asyncio.AbstractEventLoop, _LoopBell] = WeakValueDictionary()


async def take(source: Source[T]) -> T:
    """Return the next item, or raise `EOFError`."""
    if item := source.poll(None):
        return item[0]
    loop = asyncio.get_running_loop()
    shared = _bells.get(loop) or _bells.setdefault(loop, _LoopBell(loop))
    while not (item := source.poll(shared.bell)):
        await shared.rung(source.key)
    return item[0]


def take_blocking(source: Source[T], timeout: float | None = None) -> T:
    """Return the next item, or raise `EOFError` or `TimeoutError`."""
    if item := source.poll(None):
        return item[0]
    deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
    longest = _SIGNAL_INTERVAL_S if threading.current_thread() is threading.main_thread() else _POLL_MAX_S
    bell, poller = Bell(), select.poll()
    poller.register(bell.fileno(), select.POLLIN)
    while not (item := source.poll(bell)):
        left = deadline - time.monotonic()
        if left <= 0:
            raise TimeoutError(f"still waiting after {timeout} s; node.problems() may say why")
        poller.poll(min(left, longest) * 1000)
        bell.take()
    return item[0]


async def result(future: Source[T]) -> T:
    """Wait for a native future, which is cancelled with its caller."""
    with closing(future):
        return await take(future)


def result_blocking(future: Source[T], timeout: float | None = None) -> T:
    """Wait for a native future, which a timeout or a signal cancels."""
    with closing(future):
        return take_blocking(future, timeout)


class Stream(Generic[T]):
    """Items from a node, for `async for` in a coroutine or `for` in a thread.

    A stream begins when it is created, and ends when it is closed or the node stops. Cancellation and timeouts lose
    no item. If several tasks or threads share a stream, each item goes to one of them.
    """

    def __init__(self, source: Source[R], convert: Callable[[R], T]) -> None:
        self._source: Source[Any] = source
        self._convert: Callable[[Any], T] = convert
        self._taken = 0

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        self._taken += 1
        if self._taken % _ITEMS_PER_TURN == 0:
            await asyncio.sleep(0)
        try:
            return self._convert(await take(self._source))
        except EOFError:
            raise StopAsyncIteration from None

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        try:
            return self.get()
        except EOFError:
            raise StopIteration from None

    def get(self, timeout: float | None = None) -> T:
        """Block until the next item. Raises `TimeoutError` after `timeout` seconds, and `EOFError` at the end."""
        return self._convert(take_blocking(self._source, timeout))

    def close(self) -> None:
        """End the stream, also for readers that wait in other tasks or threads."""
        self._source.close()

    async def aclose(self) -> None:
        """End the stream like `close`, for `contextlib.aclosing` and other code that expects an async generator."""
        self.close()
