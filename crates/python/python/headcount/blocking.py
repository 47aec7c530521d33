"""The node for programs without asyncio: Flask, Django, Celery, scripts."""

import inspect
import select
import threading
import time
from collections.abc import Callable, Generator, Iterable, Mapping
from contextlib import contextmanager, suppress
from typing import Self

from . import _native, _process
from ._arguments import Data, to_bytes, to_list, to_name
from ._base import BaseNode, BaseSeat, handling, leave_time
from ._members import Member, Members, Serving
from ._process import LEAVE_TIMEOUT_S
from ._records import Call
from ._wait import result_blocking, take_blocking
from .errors import CallError, ConfigError, ForkedError, HeadcountError
from .store import BlockingStore

__all__ = ["Node", "Seat"]


class Seat(BaseSeat):
    """The leadership of a `group`, from `Node.lead`."""

    def __init__(self, group: str, native: _native.Seat) -> None:
        super().__init__(group, native)
        self._ended = native.ended()

    def must_stop(self, timeout: float | None = 0) -> bool:
        """Return whether the leadership is lost or must be given up. Waits up to `timeout` seconds for that."""
        try:
            with suppress(EOFError):
                take_blocking(self._ended, timeout)
        except TimeoutError:
            return False
        return True


class Node(BaseNode):
    """Makes this process a member of a cluster.

        with headcount.blocking.Node(cluster="demo", seeds=["127.0.0.1:7946"]) as node:
            for members in node.watch():
                print(members.serving())

    Any thread may use a node. Waiting releases the GIL, Ctrl-C interrupts it, and a `timeout` in seconds ends it with
    `TimeoutError`. A node that is never closed leaves gracefully when the interpreter exits.

    An unhandled SIGTERM looks like a crash to the other members. Unless your server handles that signal, call
    `signal.signal(signal.SIGTERM, lambda *_: sys.exit())`.
    """

    @property
    def store(self) -> BlockingStore:
        """Keys, shared maps and messages."""
        return BlockingStore(self._node.store())

    def start(self, *, serving: Serving | str | None = None) -> Self:
        """Bind the port and start the protocol. Joining goes on in the background; `ready` waits for it.

        `serving` replaces the constructor's. A closed node can be started again, and so can a parent's after a fork.

        Raises:
            ConfigError: An argument of the constructor is invalid.
            BindError: The address is taken, or is not this host's.
        """
        if not hasattr(select, "poll"):
            raise HeadcountError("eventlet is not supported, since it removes select.poll; use gevent or threads")
        with self._starting(serving) as started:
            self._started = result_blocking(started)
        return self

    def close(self, *, leave: bool = True, timeout: float = LEAVE_TIMEOUT_S) -> None:
        """Leave gracefully within `timeout` seconds, and stop. Without `leave`, the other members see a crash.

        It uses the time as `headcount.Node.close` does. It also stops a node that is still starting, and does nothing
        to a stopped one.
        """
        leave_within = leave_time(leave, timeout)
        for pause in self._pauses_until_started(leave_within):
            if self._starter == threading.get_ident():
                return  # A signal handler has interrupted `start`, which cannot go on before this returns.
            time.sleep(pause)
        if self._started in _process.running:
            with self._stopping(leave_within) as stopped:
                self._writes_delivered = result_blocking(stopped)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *exception: object) -> None:
        self.close()

    def ready(self, *, timeout: float | None = None) -> None:
        """Wait until this node is part of its cluster. Meanwhile `problems` says why it is not."""
        result_blocking(self._node.ready(), timeout)

    def ready_with_data(self, *, timeout: float | None = None) -> None:
        """Wait until `is_ready_with_data`. A service then sets its state to "serving"."""
        result_blocking(self._node.ready_with_data(), timeout)

    def catching_up(self) -> str | None:
        """Say what this node still waits for since its start, or return None if a deploy may stop the next member.

        It covers the shared maps, the quorum and the Raft log. A node without peers is caught up, so first call
        `wait_for`. A call takes at most three seconds.
        """
        return result_blocking(self._node.catching_up(), None)

    def wait_for(self, count: int, *, timeout: float | None = None) -> Members:
        """Wait until at least `count` members are live, this one included."""
        return self._convert(result_blocking(self._node.wait_for(count), timeout))

    def set_tags(self, tags: Mapping[str, str]) -> None:
        """Replace this member's tags. Raises `ConfigError` beyond 256 bytes."""
        result_blocking(self._node.set_tags(dict(tags)))

    def change_tags(self, /, **changes: str | None) -> None:
        """Set some tags, remove those with None, and keep the others."""
        result_blocking(self._node.change_tags(changes))

    def set_serving(self, serving: Serving | str) -> None:
        """Say whether the application takes work. The node stays a member either way."""
        result_blocking(self._node.set_serving(serving))

    def set_seeds(self, seeds: Iterable[str]) -> None:
        """Replace the seeds. Those of the ticket remain."""
        result_blocking(self._node.set_seeds(to_list("seeds", seeds)))

    def forget(self, member: Member | str) -> None:
        """Stop counting a failed member as missing, in the whole cluster.

        It returns once another host and the state file have the change, or logs a warning after 3 s.

        Raises:
            ConfigError: The member is live.
            UnknownMemberError: This node knows no member of this name.
        """
        result_blocking(self._node.forget(to_name(member)))

    def evict(self, member: Member | str, *, duration: float = 3600.0, reason: str = "") -> None:
        """Remove a member from the cluster, even a live one, and ban its name for `duration` seconds.

        It waits as `forget` does. Raises `LimitError` if 64 names are banned already.
        """
        result_blocking(self._node.evict(to_name(member), duration, reason))

    def call(
        self,
        member: Member | str,
        service: str,
        body: Data = b"",
        *,
        repeatable: bool = False,
        timeout: float | None = None,
    ) -> bytes:
        """Call a service of a member with up to 4 MiB, and return its answer, or raise a `CallError`.

        A `repeatable` call is sent again if a reused connection fails, so the service may get it twice.
        Beyond the node's limits a call waits for capacity, and raises `OverloadedError` if it gets none in time.
        """
        return result_blocking(self._call(member, service, body, repeatable), timeout)

    def call_all(
        self, members: Iterable[Member | str], service: str, body: Data = b"", *, timeout: float = 5.0
    ) -> dict[str, bytes | CallError]:
        """Call a service of several members at once, such as `node.members.serving(role="cache")`.

        Returns each member's answer or `CallError` by name, as soon as all have answered. A member that has not
        answered after `timeout` seconds gets a `NoAnswerError`. Each member gets the call at most once.
        """
        return dict(result_blocking(self._call_all(members, service, body, timeout)))

    def serve(self, service: str, handler: Callable[[Call], Data | None], *, threads: int = 4) -> None:
        """Answer the calls of a service on daemon threads, until the node stops or the name is served anew.

        The answer must come within ten protocol periods, but has at least 5 s; 10 s by default. An exception reaches
        the caller as `ServiceError`.
        A handler keeps its thread while it waits for a call, so it should call a different service than its own.
        """
        if threads < 1:
            raise ConfigError(f"threads: {threads} cannot answer; use at least 1")
        if inspect.iscoroutinefunction(handler):
            raise ConfigError("handler: threads cannot run a coroutine function; use a plain one, or headcount.Node")
        calls = self._requests(service, handler)

        def answer() -> None:
            for request, caller, scope, reply in calls:
                with handling(service, scope, reply):
                    body = handler(Call(request, caller))
                    reply.send(b"" if body is None else to_bytes(body))

        for _ in range(threads):
            threading.Thread(target=answer, name=f"headcount service {service}", daemon=True).start()

    @contextmanager
    def lead(
        self, group: str, *, lease: float = 3.0, fitness: int = 0, timeout: float | None = None
    ) -> Generator[Seat, None, None]:
        """Wait until this node leads a group, and give up the leadership after the block. Needs `voters=`.

        Nothing can interrupt a thread, so the block must ask whether it still leads:

            with node.lead("billing") as seat:
                while not seat.must_stop(timeout=1):
                    charge_unpaid_invoices(fencing_token=seat.token())

        Leadership does not mean "once": when the block ends, the next candidate runs its own block. Record finished
        work outside the process, and skip it.

        Args:
            group: Each group has at most one leader in the cluster.
            lease: Seconds for which a dead leader keeps the leadership, 0.2 to 600.
            fitness: The priority. The candidate with the highest asks first when the group has no leader.
            timeout: Seconds to wait for the leadership.
        """
        seat = result_blocking(self._node.campaign(group, lease, fitness), timeout)
        try:
            yield Seat(group, seat)
        finally:
            with suppress(ForkedError):
                result_blocking(seat.resign())
