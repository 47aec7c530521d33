"""Which member owns a key."""

import copy
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import Generic, NamedTuple, TypeVar

from . import _native
from ._arguments import to_bytes
from ._members import LazyMembers, Member, check_tags
from .errors import NoOwnerError, StaleFenceError

K = TypeVar("K", bound=str | bytes)

# With more changed members than this, a new ring is cheaper than comparing each.
_COMPARED_MAX = 64


class Move(NamedTuple, Generic[K]):
    """A `key` had the owner `old`, and has the owner `new`. None stands for an empty ring."""

    key: K
    old: Member | None
    new: Member | None


class Ring:
    """Maps keys to the serving members that have the given tags: `Ring(node.members, role="cache")`.

    A ring is immutable. Equal members give equal owners in every process, and when one of N members comes or goes,
    one key in N moves (rendezvous hashing). While a change spreads, and in a partition, nodes disagree about owners.
    So do nodes that cannot reach a member, since they leave it out. `Node.assignment` does not depend on that.
    """

    def __init__(self, members: Iterable[Member], /, **tags: str) -> None:
        check_tags(tags)
        self._tags = tags
        self._member_at: Callable[[int], Member]
        if isinstance(members, LazyMembers):
            native = self._native = _native.Ring.of(members._snapshot, tags)
            self._len, self._member_at = native.name_count(), lambda at: members[native.name(at)]
        else:
            serving = [it for it in members if it.is_serving and tags.items() <= it.tags.items()]
            self._native = _native.Ring([member.name for member in serving])
            self._len, self._member_at = len(serving), serving.__getitem__

    @cached_property
    def members(self) -> tuple[Member, ...]:
        """The members that own keys."""
        return tuple(map(self._member_at, range(self._len)))

    def owner(self, key: str | bytes) -> Member:
        """Return the member that owns a key. Raises `NoOwnerError` if the ring is empty."""
        if owner := self._pick(key):
            return owner
        which = f" with the tags {self._tags}" if self._tags else ""
        raise NoOwnerError(f"no member{which} is serving; try again when one is")

    def replicas(self, key: str | bytes, count: int) -> list[Member]:
        """Return up to `count` members for a key: the owner first, then those that would take over, in order."""
        return [self._member_at(at) for at in self._native.pick_n(to_bytes(key), count)]

    def moved(self, keys: Iterable[K], *, since: "Ring") -> list[Move[K]]:
        """Return the keys that have another owner than in an earlier ring. A restarted owner is another one."""
        moves = (Move(key, since._pick(key), self._pick(key)) for key in keys)
        return [move for move in moves if _fence_of(move.old) != _fence_of(move.new)]

    def fence(self, key: str | bytes) -> str:
        """Return the name and generation of a key's owner. Send it with a write, for the receiver to `check`."""
        return _fence_of(self.owner(key))

    def check(self, key: str | bytes, fence: str) -> None:
        """Raise `StaleFenceError` if the key has moved since `fence`, or its owner has restarted or was declared dead.

        This is as current as this ring. Where two writers must never overlap, use the token of `Node.lead`.
        """
        if fence != (current := self.fence(key)):
            raise StaleFenceError(f"{key!r} belongs to {current}, not to {fence}; try again with a new ring")

    def __len__(self) -> int:
        return self._len

    def __repr__(self) -> str:
        return f"<Ring of {[member.name for member in self.members]}>"

    def _follow(self, old: LazyMembers, new: LazyMembers) -> "Ring":
        """Return the ring of a later snapshot. It shares the hashing if the same members own keys."""

        def owns_keys(it: Member | None) -> bool:
            return it is not None and it.is_serving and self._tags.items() <= it.tags.items()

        changed = new._snapshot.changed_since(old._snapshot)
        if len(changed) > _COMPARED_MAX or any(owns_keys(old.get(it)) != owns_keys(new.get(it)) for it in changed):
            return Ring(new, **self._tags)
        ring, native = copy.copy(self), self._native
        vars(ring).pop("members", None)
        ring._member_at = lambda at: new[native.name(at)]
        return ring

    def _pick(self, key: str | bytes) -> Member | None:
        at = self._native.pick(to_bytes(key))
        return None if at is None else self._member_at(at)


def _fence_of(member: Member | None) -> str:
    return f"{member.name}@{member.generation}" if member else ""
