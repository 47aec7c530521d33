"""Clusters in memory, to test what your program does when members fail.

    async def test_failover():
        async with Cluster(3) as cluster:
            cluster.kill("n2")
            await cluster.until(lambda: len(cluster["n0"].ring()) == 2)

The nodes and the clock are real, and the network is not: no port is opened. The detection time is one second unless
you set it.
"""

import asyncio
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Generic, Self, TypeVar

from . import _native, _process, blocking
from ._arguments import to_names
from ._node import Node
from ._wait import result_blocking
from .errors import UnknownMemberError

__all__ = ["BlockingCluster", "Cluster"]

_N = TypeVar("_N", Node, blocking.Node)

_CHECK_INTERVAL_S = 0.01


def _is_about_to_join(node: Node | blocking.Node) -> bool:
    return node.doubt == "joining" and all(problem.kind != "too_few_members" for problem in node.problems())


class _BaseCluster(Generic[_N]):
    _node_class: type[_N]

    def __init__(self, size: int = 0, **options: Any) -> None:
        """Entering starts `size` nodes, "n0" and so on, and waits for `agreement`. All nodes get these options."""
        _process.start_threads()
        self._native = _native.Cluster()
        self._size = size
        self._options: dict[str, Any] = {"cluster": "testing", "detection_time": 1.0} | options
        self._nodes: dict[str, _N] = {}

    def add(self, name: str, **options: Any) -> _N:
        """Start a node with further options of `headcount.Node`. The name of a stopped node is a restart."""
        node = self._node_class(name=name, **self._options | options)
        node._launch = self._native.start
        with node._starting(None) as started:
            node._started = result_blocking(started)
        self._nodes[name] = node
        return node

    def kill(self, name: str) -> None:
        """Stop a node without a graceful leave, as if its process had died."""
        with self[name]._stopping(None) as stopped:
            result_blocking(stopped)

    def cut(self, one: Iterable[str], other: Iterable[str] | None = None) -> None:
        """Cut the network between two groups of names. The second is all the others by default."""
        inside = [self[name].name for name in to_names(one)]
        outside = self._nodes.keys() - inside if other is None else to_names(other)
        result_blocking(self._native.cut(inside, [self[name].name for name in outside]))

    def heal(self) -> None:
        """End all cuts."""
        result_blocking(self._native.heal())

    def __getitem__(self, name: str) -> _N:
        """Return the latest node of this name."""
        if name not in self._nodes:
            raise UnknownMemberError(f"no node is called {name!r}; use one of {list(self._nodes)}")
        return self._nodes[name]

    def __iter__(self) -> Iterator[_N]:
        """Iterate over the running nodes."""
        return iter([node for node in self._nodes.values() if node.is_running])

    def _kill_all(self) -> None:
        for node in self:
            self.kill(node.name)

    @contextmanager
    def _populating(self) -> Generator[None, None, None]:
        try:
            for number in range(self._size):
                self.add(f"n{number}")
            yield
        except BaseException:
            self._kill_all()
            raise

    def _agrees(self) -> bool:
        expected = {node.own for node in self}
        # Gossip may bring all members before a join ends, and a joining node assigns no key. A lone node may have no
        # seed left.
        have_joined = len(expected) == 1 or not any(map(_is_about_to_join, self))
        return have_joined and all(set(node.members.live()) == expected for node in self)

    def _pauses(self, condition: Callable[[], object], timeout: float) -> Iterator[float]:
        deadline = time.monotonic() + timeout
        while not condition():
            if time.monotonic() > deadline:
                views = "".join(f"\n\n{node.name} sees:\n{node.members}" for node in self)
                raise TimeoutError(f"the condition is still false after {timeout} s{views}")
            yield _CHECK_INTERVAL_S


class Cluster(_BaseCluster[Node]):
    """A cluster of `headcount.Node`s, for `async with`."""

    _node_class = Node

    async def until(self, condition: Callable[[], object], *, timeout: float = 60.0) -> None:
        """Wait until a condition is true. The `TimeoutError` shows what each node sees."""
        for pause in self._pauses(condition, timeout):
            await asyncio.sleep(pause)

    async def agreement(self, *, timeout: float = 60.0) -> None:
        """Wait until each running node sees the running nodes as they see themselves, and no other live member."""
        await self.until(self._agrees, timeout=timeout)

    async def __aenter__(self) -> Self:
        with self._populating():
            await self.agreement()
        return self

    async def __aexit__(self, *exception: object) -> None:
        self._kill_all()


class BlockingCluster(_BaseCluster[blocking.Node]):
    """A cluster of `headcount.blocking.Node`s, for `with`."""

    _node_class = blocking.Node

    def until(self, condition: Callable[[], object], *, timeout: float = 60.0) -> None:
        """Wait until a condition is true. The `TimeoutError` shows what each node sees."""
        for pause in self._pauses(condition, timeout):
            time.sleep(pause)

    def agreement(self, *, timeout: float = 60.0) -> None:
        """Wait until each running node sees the running nodes as they see themselves, and no other live member."""
        self.until(self._agrees, timeout=timeout)

    def __enter__(self) -> Self:
        with self._populating():
            self.agreement()
        return self

    def __exit__(self, *exception: object) -> None:
        self._kill_all()
