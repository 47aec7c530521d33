"""Keys, shared maps and messages, which `Node.store` gives access to.

Reads and writes never wait for the network: every node has a copy in memory, and gossip spreads the changes. Values
are bytes; a `str` is written as UTF-8. A write that exceeds a limit raises `LimitError`.

A node starts with an empty copy, so call `complete` before you rely on the absence of a key. Only `setdefault` on a
blocking node waits by itself.
"""

from collections.abc import ItemsView, Iterator, Mapping, MutableMapping, ValuesView
from typing import Any, Generic, NamedTuple, TypeVar

from . import _native
from ._arguments import Data, to_bytes, to_name
from ._members import Member
from ._wait import Stream, result, result_blocking
from .errors import NotSynchronizedError


class Entry(NamedTuple):
    """A `member` has this `value` for a `key`."""

    member: str
    key: str
    value: bytes


class Deleted(NamedTuple):
    """A `member` deleted a `key`, or the key expired."""

    member: str
    key: str


class Reset(NamedTuple):
    """Forget all keys of this `member`: it is gone or restarted, or the reader was slow. Its present keys follow."""

    member: str


class Message(NamedTuple):
    """A `member` published this `content`."""

    member: str
    content: bytes


class Missed(NamedTuple):
    """The reader missed this many `messages` of a `member`, of any topic."""

    member: str
    messages: int


class SharedMap(MutableMapping[str, bytes]):
    """A dict that any member writes. The later of two writes to a key wins, and entries outlive their writer.

    As in a dict, `pop` and `del` remove only a key that this node has. `delete` also removes one that is on its way.
    """

    def __init__(self, native: _native.SharedMap) -> None:
        self._native = native

    def watch(self) -> Stream[tuple[str, bytes | None]]:
        """Follow keys and values, the present ones first. The value of a deleted key is None."""
        return Stream(self._native.watch(), lambda change: change)

    def copy(self) -> dict[str, bytes]:
        """Return the entries of this moment."""
        return self.prefix("")

    def prefix(self, prefix: str) -> dict[str, bytes]:
        """Return the entries whose keys begin with `prefix`, in the order of their keys."""
        return self._native.prefix(prefix)

    def items(self) -> ItemsView[str, bytes]:
        """Return the items of a copy, which other members cannot change during a loop."""
        return self.copy().items()

    def values(self) -> ValuesView[bytes]:
        """Return the values of a copy."""
        return self.copy().values()

    def delete(self, key: str) -> None:
        """Delete a key on all members, even if its value has not arrived here yet."""
        self._native.put(key, None)

    def setdefault(self, key: str, default: Any = None) -> Any:
        """Return the value of a key, after setting it to `default` if this node has none.

        Raises `NotSynchronizedError` if the key may only seem absent, because the entries of the peers have not
        arrived. A blocking node first waits up to ten seconds for them. With asyncio, await `Store.complete` first.
        While the node has a doubt, `default` loses to any write that the node has missed, except another such default.
        That holds only in a map without a lifetime.
        """
        if key not in self:
            self._wait_for_peers()
        if (value := self._native.get(key)) is not None:
            return value
        if not self._native.is_synchronized():
            raise NotSynchronizedError(
                f"this node does not have the cluster's data, so it cannot tell whether {key!r} exists; "
                "wait for store.complete() first, or forget() the peers that will not return; see node.problems"
            )
        value = self._native.create(key, to_bytes(default))
        return default if value is None else value

    def _wait_for_peers(self) -> None:
        """An event loop must not be blocked."""

    def __getitem__(self, key: str) -> bytes:
        if (value := self._native.get(key)) is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: str, value: Data) -> None:
        self._native.put(key, to_bytes(value))

    def __delitem__(self, key: str) -> None:
        if key not in self:
            raise KeyError(key)
        self._native.put(key, None)

    def __iter__(self) -> Iterator[str]:
        return iter(self._native.keys())

    def __len__(self) -> int:
        return len(self._native)

    def __repr__(self) -> str:
        return f"<SharedMap {self.copy()}>"


class AsyncSharedMap(SharedMap):
    """The `SharedMap` of a `headcount.Node`."""

    async def delivered(self, *, timeout: float = 5.0) -> None:
        """Wait until this node's earlier writes to shared maps can survive its crash.

        That is when another host has them or, on the only host of a cluster, when they are saved beside `state_file`.
        A node that saves its maps also waits for its own file, unless saving fails.
        Raises `DeliveryError` after the timeout, or at once if the node has neither.
        """
        await result(self._native.delivered(timeout))


class BlockingSharedMap(SharedMap):
    """The `SharedMap` of a `headcount.blocking.Node`."""

    def delivered(self, *, timeout: float = 5.0) -> None:
        """Wait until this node's earlier writes to shared maps can survive its crash, as in `AsyncSharedMap`."""
        result_blocking(self._native.delivered(timeout), None)

    def _wait_for_peers(self) -> None:
        if not self._native.is_synchronized():
            result_blocking(self._native.first_sync(), None)


_Map = TypeVar("_Map", bound=SharedMap)


class _BaseStore(Generic[_Map]):
    _map_type: type[_Map]

    def __init__(self, native: _native.Store) -> None:
        self._native = native

    def set(self, key: str, value: Data, *, ttl: float | None = None) -> int:
        """Set a key of this member, for `ttl` seconds or while it runs. Returns a revision for `spread`."""
        return self._native.write([(key, to_bytes(value))], ttl)

    def delete(self, key: str) -> int:
        """Delete a key of this member, if it has it. Returns a revision for `spread`."""
        return self.write({key: None})

    def write(self, changes: Mapping[str, Data | None], *, ttl: float | None = None) -> int:
        """Set several keys, and delete those with None. No member ever holds a part of the changes."""
        return self._native.write([(key, None if it is None else to_bytes(it)) for key, it in changes.items()], ttl)

    def get(self, member: Member | str, key: str) -> bytes | None:
        """Return the value of a live member's key."""
        return self._native.get(to_name(member), key)

    def prefix(self, prefix: str = "") -> list[Entry]:
        """Return the keys of all live members that begin with `prefix`."""
        return [Entry(*entry) for entry in self._native.prefix(prefix)]

    def watch(self, prefix: str = "") -> Stream[Entry | Deleted | Reset]:
        """Follow the keys that begin with `prefix`, the present ones first. A slow reader skips overwritten values."""
        return Stream(self._native.watch(prefix), _change_of)

    def map(self, name: str, *, lifetime: float | None = None) -> _Map:
        """Return a shared map. Entries expire `lifetime` seconds after their write; all members must use the same."""
        return self._map_type(self._native.map(name, lifetime))

    def publish(self, topic: str, content: Data) -> None:
        """Send a message to all subscribers of a topic. A member can publish 64 messages in five seconds."""
        self._native.publish(topic, to_bytes(content))

    def subscribe(self, topic: str) -> Stream[Message | Missed]:
        """Read a topic from now on: each member's messages once, in order.

        What this node's first catch-up with a running cluster brings is `Missed`, so no message from before its start
        arrives. A slow or cut-off reader gets `Missed` too.
        """
        return Stream(self._native.subscribe(topic), _message_of)


class Store(_BaseStore[AsyncSharedMap]):
    """The keys of all members. Each member writes its own, and all read them."""

    _map_type = AsyncSharedMap

    async def complete(self) -> None:
        """Wait until this node has its peers' keys and shared maps. In a new cluster that takes up to ten seconds.

        A restarted node that hears none of its peers waits until one answers or you forget them, so use a timeout.
        """
        await result(self._native.complete())

    async def spread(self, revision: int, *, timeout: float = 5.0) -> list[str]:
        """Wait until all live members hold a write. Returns the names of those that did not confirm it in time."""
        return await result(self._native.spread(revision, timeout))


class BlockingStore(_BaseStore[BlockingSharedMap]):
    """The `Store` of a `headcount.blocking.Node`."""

    _map_type = BlockingSharedMap

    def complete(self, *, timeout: float | None = None) -> None:
        """Wait until this node has its peers' keys and shared maps. In a new cluster that takes up to ten seconds.

        A restarted node that hears none of its peers waits until one answers or you forget them, so use a timeout.
        """
        result_blocking(self._native.complete(), timeout)

    def spread(self, revision: int, *, timeout: float = 5.0) -> list[str]:
        """Wait until all live members hold a write. Returns the names of those that did not confirm it in time."""
        return result_blocking(self._native.spread(revision, timeout))


def _change_of(row: tuple[str, str | None, bytes | None]) -> Entry | Deleted | Reset:
    member, key, value = row
    if key is None:
        return Reset(member)
    return Deleted(member, key) if value is None else Entry(member, key, value)


def _message_of(row: tuple[str, bytes | None, int]) -> Message | Missed:
    member, content, missed = row
    return Missed(member, missed) if content is None else Message(member, content)
