"""The part of a node that never waits, and so is the same for asyncio and for threads."""

import os
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Literal

from . import _native, _process
from ._arguments import Data, to_bytes, to_list, to_name, to_names
from ._members import LazyMembers, Member, Members, Serving, check_tags, member_of, to_selection
from ._ownership import Assignment, AssignmentChange, Ownership
from ._records import Health, Leader, Problem, Quorum, Reliability
from ._ring import Ring
from ._wait import Stream
from .errors import CallError, ConfigError, HeadcountError, NotRunningError
from .events import Event, _event_of

_VOTER_FILE = "arbiter.redb"

# `close` waits this long for a start that is under way, and checks at this interval.
_START_TIMEOUT_S = 30.0
_START_CHECK_INTERVAL_S = 0.005

_scope: ContextVar[_native.Scope | None] = ContextVar("headcount call scope", default=None)
"""Set while a handler runs, so that its calls use the capacity that is reserved for nested calls."""


def new_ticket(*, cluster: str, seeds: Iterable[str] = ()) -> str:
    """Make the join token of a new cluster: its name, its seeds (`host[:port]`) and a fresh key. Keep it secret."""
    return _native.new_ticket(cluster, to_list("seeds", seeds))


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
        gossip: Literal["changes", "tables"] = "changes",
        fanout: int | None = None,
        detection_time: float | None = None,
        missing_ttl: float | None = None,
        voters: Iterable[str] = (),
        arbiter: str | os.PathLike[str] | None = None,
        expected_size: int | None = None,
        bootstrap_expect: int = 0,
        state_file: str | os.PathLike[str] | None = None,
        save_maps: bool = True,
        event_buffer: int = 1024,
        store_bytes: int | None = None,
    ) -> None:
        """Describe a node. Nothing runs until it is started, so this is safe at import time and before a fork.

        Args:
            ticket: The join token with the cluster's name, seeds and key, from `python -m headcount ticket`.
            cluster: The cluster's name, if there is no ticket.
            name: Unique in the cluster. Default: the host's name and the process id.
            seeds: Members to join through, as `host[:port]`, besides those of the ticket. They are tried forever.
                A list, or one string with commas. For several hosts, use one DNS name that lists all instances, also
                those that are not ready, with `bootstrap_expect=1`.
            bind: The `ip:port` for UDP and TCP, or `ip:first-last` for any free port of a range. Default: the port of
                a seed on this host if it is free, else any. The default is on loopback without a key, or if all
                seeds are.
            advertise: The `host`, `host:port` or `:port` at which others reach this node, if it is behind NAT. On a
                host with several networks, a subnet such as `10.2.0.0/24`, or `interface:eth1`.
            tags: What all members see of this one, at most 256 bytes.
            zone: Its failure zone.
            serving: Whether the application takes work from the start.
            key_file: Keys that replace those of the ticket. The file is read again when it changes.
            plain: Talk to other hosts without encryption.
            tcp_only: Use no UDP. The same on all members.
            will: Fast crash detection, which reports a killed process within milliseconds and keeps about six idle
                TCP connections open. Switch it off if a proxy carries all traffic between the members.
            gossip: What this node sends to its peers: changed records, or its whole member table in every period.
                Members with different modes form one cluster.
            fanout: The number of random peers in each gossip round: 1 to 64, default 3.
            detection_time: Seconds of silence after which a member fails: 0.8 to 150, default 5. The same on all.
            missing_ttl: Seconds for which a failed member lowers the cluster's health. Default: a day. Use about 60
                on all nodes if crashed workers are replaced under new names.
            voters: The members whose majority counts for `quorum` and `lead`. The same on all. A list, or one
                string with commas.
            arbiter: A persistent directory for the Raft log. With it, a node named in `voters` helps to elect leaders.
            expected_size: The number of members whose majority counts for `quorum`, in place of voters.
            bootstrap_expect: In a new cluster, the node is ready only when it sees this many members. A restart
                skips the wait if `state_file` lists a peer that had not left, but waits again after a graceful
                stop of all members. With 1, a node whose seeds all lead to itself starts a cluster.
            state_file: Remembers peers across restarts. Under another `name`, the node makes a first start. Worker
                processes cannot share the file.
            save_maps: Keep the shared maps, unencrypted, in a file beside `state_file`, so that they survive a stop of
                all members.
            event_buffer: The number of events that a reader may lag behind before it gets a `Gap`.
            store_bytes: The room for each member's keys: up to 16 MiB, default 1 MiB. The same on all.
        """
        # The native side reads the arguments by their names.
        self._options: dict[str, object] = {key: value for key, value in locals().items() if key != "self"}
        self._options.update(seeds=to_list("seeds", seeds), voters=to_list("voters", voters), tags=dict(tags or {}))
        self._arbiter = arbiter
        self._launch: Callable[[dict[str, object]], _native.Source[_native.Node]] = _native.start
        self._start_lock = threading.Lock()
        self._starter: int | None = None
        self._closes: list[float | None] = []
        self._started: _native.Node | None = None
        self._writes_delivered = False
        self._members: LazyMembers | None = None
        self._ring: tuple[LazyMembers, dict[str, str], Ring] | None = None
        self._assignment: tuple[Members, dict[str, str], Assignment] | None = None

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
    def is_ready_with_data(self) -> bool:
        """Whether the node `is_ready`, and has the keys and shared maps of its peers.

        A node that expects peers but knows no live one does not wait for their data. Once this has been true, it
        equals `is_ready`.
        """
        return self._started is not None and self._started.is_ready_with_data()

    @property
    def doubt(self) -> str | None:
        """Why `members` may not show the cluster, or None.

        "excluded": the node is evicted, has lost its name, waits to rejoin, or does not run. "joining": it has not
        joined yet. "alone": it expects peers, but hears none. Later releases may add reasons. The event
        "doubt_changed" follows each change.
        """
        return "excluded" if self._started is None else self._started.doubt()

    @property
    def writes_delivered(self) -> bool:
        """Whether `close` has left gracefully, and the peers have the last keys, messages and map writes."""
        return self._writes_delivered

    @property
    def members(self) -> Members:
        """A snapshot of the members. Taking it, looking up a member and `len` are cheap at any cluster size."""
        return self._convert(self._node.members())

    @property
    def own(self) -> Member | None:
        """This node as a member, with its latest changes. None while another process has its name."""
        row = self._node.own()
        return member_of(row) if row else None

    def ring(self, /, **tags: str) -> Ring:
        """Return the present `Ring` of the serving members with these tags. Cheap while members and tags stay."""
        members, known = self._convert(self._node.members()), self._ring
        if known is None or known[0] is not members or known[1] != tags:
            ring = known[2]._follow(known[0], members) if known and known[1] == tags else Ring(members, **tags)
            known = self._ring = members, tags, ring
        return known[2]

    def assignment(self, /, **tags: str) -> Assignment:
        """Return the present `Assignment` of keys to the serving members with these tags.

        It is empty while the node is joining. It is cheap while the members and the tags stay the same.
        """
        check_tags(tags)
        members, known = self.members, self._assignment
        # A join can begin and end without a change of the members.
        if known is None or known[0] is not members or known[1] != tags or not known[2] or self.doubt == "joining":
            known = self._assignment = members, tags, Assignment(self._node.assignment(tags))
        return known[2]

    def owns(self, key: str | bytes, /, **tags: str) -> bool:
        """Return whether this node owns a key in the `assignment`, and has no `doubt`. Call it for each request."""
        check_tags(tags)
        return self._started is not None and self._started.owns(to_bytes(key), tags)

    def watch_assignment(self, /, **tags: str) -> Stream[AssignmentChange]:
        """Follow the `assignment`, to hand keys over. A slow reader gets several changes as one."""
        check_tags(tags)
        return Stream(self._node.watch_assignment(tags), AssignmentChange)

    def watch_ownership(
        self, /, *, tags: Mapping[str, str] | None = None, go_on_alone_after: float | None = None, **more_tags: str
    ) -> Stream[Ownership]:
        """Follow the keys that this node `owns`, to start and stop the work for each key.

        Select the members that do the work, as in `watch_ownership(role="worker")` or with `tags={"role": "worker"}`.
        `tags={}` selects all members, so an agent that joins gets keys too. No selection raises `ConfigError`.

        The stream yields the present `Ownership`, and a new one whenever the `assignment` or the `doubt` changes. A
        slow reader skips items, but no loss: if a key may have had another owner since the last item, the next item
        does not own it, and the present ownership follows. When the node stops, a last item owns no key.

        With `go_on_alone_after`, a serving node with these tags takes every key once the stream has seen it "alone"
        for that many seconds. A network partition then gives a key two owners. Nothing changes outside the stream:
        the doubt stays "alone", and `owns` stays false.
        """
        selection = to_selection(tags, more_tags)
        return Stream(self._node.watch_ownership(selection, go_on_alone_after), Ownership)

    def call_each(
        self, members: Iterable[Member | str], service: str, body: Data = b"", *, timeout: float = 5.0
    ) -> Stream[tuple[str, bytes | CallError]]:
        """Call a service of several members like `call_all`, but yield each name and result as the result arrives.

        The calls start at once. If you stop reading, the remaining calls go on until they are answered or `timeout`
        passes. Reading raises `NotRunningError` if the node stops first.
        """
        results = self._node.call_each(set(to_names(members)), service, to_bytes(body), timeout, _scope.get())
        return Stream(results, lambda result: result)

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
        """Return the leader of a group, as far as this node knows from gossip."""
        row = self._node.leader(group)
        return Leader(*row) if row else None

    def ask_to_resign(self, group: str) -> Leader | None:
        """Ask the leader of a group to give up the leadership. Returns who was asked."""
        row = self._node.ask_to_resign(group)
        return Leader(*row) if row else None

    def __repr__(self) -> str:
        return f"<Node {self.name} of {self.cluster} at {self.address}>" if self.is_running else "<Node, not running>"

    @property
    def _node(self) -> _native.Node:
        if self._started is None:
            raise NotRunningError("this node has not been started; enter it as a context manager, or call start()")
        return self._started

    def _convert(self, snapshot: _native.Members) -> LazyMembers:
        known = self._members
        if known is None or not known._snapshot.is_same(snapshot):
            known = self._members = LazyMembers(snapshot, known)
        return known

    def _call(self, member: Member | str, service: str, body: Data, repeatable: bool) -> _native.Source[bytes]:
        return self._node.call(to_name(member), service, to_bytes(body), repeatable, _scope.get())

    def _call_all(
        self, members: Iterable[Member | str], service: str, body: Data, timeout: float
    ) -> _native.Source[list[tuple[str, bytes | CallError]]]:
        return self._node.call_all(set(to_names(members)), service, to_bytes(body), timeout, _scope.get())

    def _requests(self, service: str, handler: object) -> "Stream[_native._Request]":
        if not callable(handler):
            raise ConfigError(f"handler: {handler!r} is not callable; pass a function that takes a Call")
        return Stream(self._node.serve(service), lambda request: request)

    @contextmanager
    def _starting(self, serving: Serving | str | None) -> Generator[_native.Source[_native.Node], None, None]:
        if self.is_running or not self._start_lock.acquire(blocking=False):
            raise HeadcountError("this node has been started; close it first, or make another one")
        try:
            self._closes, self._starter = [], threading.get_ident()
            self._writes_delivered = False
            _process.start_threads()
            options = self._options | ({} if serving is None else {"serving": serving})
            if options["name"] is None:
                options["name"] = _process.new_name()
            file = None if self._arbiter is None else os.path.abspath(os.path.join(self._arbiter, _VOTER_FILE))
            yield self._launch(options)
            _process.running[self._node] = file
            for leave_within in self._closes:
                self._node.stop(leave_within)
        finally:
            self._starter = None
            self._start_lock.release()

    def _pauses_until_started(self, leave_within: float | None) -> Iterator[float]:
        """Make a start that is under way stop its node, and yield pauses until that start has ended."""
        deadline = time.monotonic() + _START_TIMEOUT_S
        if self._start_lock.locked():
            self._closes.append(leave_within)
        while self._start_lock.locked() and time.monotonic() < deadline:
            yield _START_CHECK_INTERVAL_S

    @contextmanager
    def _stopping(self, leave_within: float | None) -> Generator[_native.Source[bool], None, None]:
        node = self._node
        yield node.stop(leave_within)
        # Not after a cancellation, so that the process waits for the graceful leave when it exits.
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


def leave_time(leave: bool, timeout: float | None) -> float | None:
    """Return the seconds for a graceful leave, or None to stop without one."""
    if not leave:
        return None
    return _process.LEAVE_TIMEOUT_S if timeout is None else timeout


@contextmanager
def handling(service: str, scope: _native.Scope, reply: _native.Reply) -> Generator[None, None, None]:
    """Run a handler in the scope of its call. If it fails, tell the caller and the log."""
    outer = _scope.set(scope)
    try:
        yield
    except BaseException as error:
        reply.fail(repr(error))
        if not isinstance(error, Exception):
            raise
        with _process.logging_safely():
            _process.logger.exception("the handler of the service %s failed", service)
    finally:
        _scope.reset(outer)
