"""The part of a node that never waits, and so is the same for asyncio and for threads."""

import os
import threading
from collections.abc import Callable, Generator, Iterable, Mapping
from contextlib import contextmanager

from . import _native, _process
from ._arguments import to_list
from ._members import Member, Members, Serving, member_of, members_of
from ._records import Health, Leader, Problem, Quorum, Reliability
from ._ring import Ring
from ._wait import Stream
from .errors import HeadcountError, NotRunningError
from .events import Event, _event_of


def new_ticket(*, cluster: str, seeds: Iterable[str] = ()) -> str:
    """Make the ticket of a new cluster: its name, its seeds (`host:port`) and a fresh key. Keep it secret."""
    return _native.new_ticket(cluster, to_list(seeds))


class BaseNode:
    def __init__(
        self,
        *,
        ticket: str | None = None,
        cluster: str | None = None,
        name: str | None = None,
        seeds: Iterable[str] = (),
        bind: str | None = None,
        advertise: str | None = None,
        tags: Mapping[str, str] | None = None,
        zone: str = "",
        serving: Serving | str = Serving.SERVING,
        key_file: str | os.PathLike[str] | None = None,
        plain: bool = False,
        tcp_only: bool = False,
        will: bool = True,
        detection_time: float | None = None,
        missing_ttl: float | None = None,
        voters: Iterable[str] = (),
        arbiter: str | os.PathLike[str] | None = None,
        expected_size: int | None = None,
        bootstrap_expect: int = 0,
        state_file: str | os.PathLike[str] | None = None,
        event_buffer: int = 1024,
        store_bytes: int | None = None,
    ) -> None:
        """Describe a node. Nothing runs until it is started, so this is safe at import time and before a fork.

        Args:
            ticket: The cluster's name, seeds and key, from `python -m headcount ticket`.
            cluster: The cluster's name, if there is no ticket.
            name: Unique in the cluster. Default: the host's name and the process id.
            seeds: Members to join through, as `host:port`, besides those of the ticket. They are tried forever.
            bind: The `ip:port` for UDP and TCP. Default: the port of a seed on this host if it is free, else any.
                The default is on loopback without a key, or if all seeds are.
            advertise: The `host` or `host:port` at which others reach this node, if it is behind NAT.
            tags: What all members see of this one, at most 256 bytes.
            zone: Its failure zone.
            serving: Whether the application takes work from the start.
            key_file: Keys that replace those of the ticket. The file is read again when it changes.
            plain: Talk to other hosts without encryption.
            tcp_only: Use no UDP. The same on all members.
            will: Keep about six silent connections, by whose end all know of a killed process within milliseconds.
                Switch it off if a proxy carries all traffic between the members.
            detection_time: Seconds of silence after which a member fails: 1 to 60, default 5. The same on all.
            missing_ttl: Seconds for which a failed member lowers the cluster's health. Default: a day.
            voters: The members whose majority counts for `quorum` and `lead`. The same on all.
            arbiter: A directory that stays. With it, a node that is named in `voters` grants seats.
            expected_size: The number of members whose majority counts for `quorum`, in place of voters.
            bootstrap_expect: The node is ready only when it sees this many members.
            state_file: Remembers peers across restarts. It needs a fixed `name`.
            event_buffer: The number of events that a reader may lag behind before it gets a `Gap`.
            store_bytes: The room for each member's keys: up to 16 MiB, default 1 MiB. The same on all.
        """
        # The native side reads the arguments by their names.
        self._options: dict[str, object] = {key: value for key, value in locals().items() if key != "self"}
        self._options.update(seeds=to_list(seeds), voters=to_list(voters), tags=dict(tags or {}))
        self._directory = None if arbiter is None else os.path.realpath(arbiter)
        self._launch: Callable[[dict[str, object]], _native.Source[_native.Node]] = _native.start
        self._start_lock = threading.Lock()
        self._started: _native.Node | None = None
        self._members: tuple[_native.Members, Members] | None = None
        self._ring: tuple[Members, dict[str, str], Ring] | None = None

    @property
    def name(self) -> str:
        """This member's name."""
        return self._node.name()

    @property
    def cluster(self) -> str:
        """The cluster's name."""
        return self._node.cluster()

    @property
    def address(self) -> str:
        """The `ip:port` at which others reach this node. It can be their seed."""
        return self._node.address()

    @property
    def is_running(self) -> bool:
        """Whether this process has started the node, and it has not stopped."""
        return self._started is not None and self._started.is_running()

    @property
    def is_ready(self) -> bool:
        """Whether the node runs and is part of its cluster. A node without seeds is ready at once."""
        return self._started is not None and self._started.is_ready()

    @property
    def members(self) -> Members:
        """A snapshot of the members. It follows a change within milliseconds, and is cheap while nothing changes."""
        return self._convert(self._node.members())

    @property
    def own(self) -> Member | None:
        """This node as a member, with its latest changes. None while another process has its name."""
        row = self._node.own()
        return member_of(row) if row else None

    def ring(self, /, **tags: str) -> Ring:
        """Return the present `Ring` of the serving members with these tags. Cheap while members and tags stay."""
        members, known = self.members, self._ring
        if known is None or known[0] is not members or known[1] != tags:
            known = self._ring = members, tags, Ring(members, **tags)
        return known[2]

    def watch(self) -> Stream[Members]:
        """Follow the members: now, and after each change. A slow reader gets only the latest."""
        return Stream(self._node.watch(), self._convert)

    def events(self) -> Stream[Event]:
        """Follow every change, after a `Snapshot`. A slow reader gets a `Gap`. See `headcount.events`."""
        return Stream(self._node.events(), _event_of)

    def health(self) -> Health:
        """Return the health of the cluster."""
        return Health(*self._node.health())

    def problems(self) -> list[Problem]:
        """Return what is wrong at this node or in its cluster, and what to do. Empty if all is well."""
        return [Problem(*problem) for problem in self._node.problems()]

    def reliability(self) -> dict[str, Reliability]:
        """Return the reliability of each other member since this node started, the worst first."""
        return {name: Reliability(*row) for name, row in self._node.reliability()}

    def quorum(self) -> Quorum:
        """Return whether this node is on the majority side. Ask before each step: `if node.quorum(): ...`."""
        return Quorum(*self._node.quorum())

    def leader(self, group: str) -> Leader | None:
        """Return the leader of a group, as far as gossip has told this node."""
        row = self._node.leader(group)
        return Leader(*row) if row else None

    def ask_to_resign(self, group: str) -> Leader | None:
        """Ask the leader of a group to give its seat back. Returns who was asked."""
        row = self._node.ask_to_resign(group)
        return Leader(*row) if row else None

    def __repr__(self) -> str:
        return f"<Node {self.name} of {self.cluster} at {self.address}>" if self.is_running else "<Node, not running>"

    @property
    def _node(self) -> _native.Node:
        if self._started is None:
            raise NotRunningError("this node has not been started; enter it as a context manager, or call start()")
        return self._started

    def _convert(self, snapshot: _native.Members) -> Members:
        known = self._members
        if known is None or not known[0].is_same(snapshot):
            known = self._members = snapshot, members_of(snapshot)
        return known[1]

    @contextmanager
    def _starting(self, serving: Serving | str | None) -> Generator[_native.Source[_native.Node], None, None]:
        if self.is_running or not self._start_lock.acquire(blocking=False):
            raise HeadcountError("this node has been started; close it first, or make another one")
        try:
            _process.start_threads()
            options = self._options | ({} if serving is None else {"serving": serving})
            if options["name"] is None:
                options["name"] = _process.new_name()
            yield self._launch(options)
            _process.running[self._node] = self._directory
        finally:
            self._start_lock.release()

    @contextmanager
    def _stopping(self, leave_within: float | None) -> Generator[_native.Source[object], None, None]:
        node = self._node
        yield node.stop(leave_within)
        # Not after a cancellation, so that the process waits for the goodbye when it exits.
        _process.running.pop(node, None)


class BaseSeat:
    def __init__(self, group: str, native: _native.Seat) -> None:
        self.group = group
        self._native = native

    def token(self) -> int:
        """Return the fencing token, which is larger for each new leader. Call this before each use of a resource.

        Raises:
            SeatLostError: Another member may lead.
        """
        return self._native.token()

    def __repr__(self) -> str:
        return f"<Seat of {self.group}>"


@contextmanager
def reporting_failure(service: str, reply: _native.Reply) -> Generator[None, None, None]:
    """Tell the caller of a service and the log if its handler fails."""
    try:
        yield
    except BaseException as error:
        reply.fail(repr(error))
        if not isinstance(error, Exception):
            raise
        _process.logger.exception("the handler of the service %s failed", service)
