"""Which members hold a key, with the same answer at every node."""

from functools import cached_property

from . import _native
from ._arguments import to_bytes
from ._members import Member, member_of
from .errors import ConfigError, NoOwnerError


class Assignment:
    """An immutable mapping of keys to members, from `Node.assignment`.

    It uses only gossiped state, so all nodes with equal member tables agree on it, even if a link is broken. An owner
    that this node cannot reach stays the owner, and has `is_unreachable` set. Rust nodes compute the same assignment.
    """

    def __init__(self, native: _native.Assignment) -> None:
        self._native = native
        self._found: dict[str, Member] = {}

    @cached_property
    def members(self) -> tuple[Member, ...]:
        """The members that hold keys."""
        return tuple(map(member_of, self._native.rows()))

    @cached_property
    def id(self) -> int:
        """A hash of the members' names and zones. Assignments with equal ids give every key the same replicas."""
        return self._native.id()

    def owner(self, key: str | bytes) -> Member:
        """Return the member that owns a key. Raises `NoOwnerError` if the assignment is empty."""
        for owner in self.replicas(key, 1):
            return owner
        raise NoOwnerError("no selected member is serving, or this node is still joining; try again later")

    def replicas(self, key: str | bytes, count: int) -> list[Member]:
        """Return up to `count` members for a key: the owner first, and in as many different zones as possible.

        If a replica's `is_serving` is false, prefer the next. Uneven zones give uneven loads: a member that is alone
        in one of two zones holds a copy of every key.
        """
        return [self._member(name) for name in self._native.replicas(to_bytes(key), _checked(count))]

    def __len__(self) -> int:
        return len(self._native)

    def __repr__(self) -> str:
        return f"<Assignment to {self._names()}>"

    def _member(self, name: str) -> Member:
        if name not in self._found and (row := self._native.row(name)):
            self._found[name] = member_of(row)
        return self._found[name]

    def _names(self) -> list[str]:
        return [member.name for member in self.members]


class AssignmentChange:
    """An item of `Node.watch_assignment`.

    Attributes:
        old: The `new` of the previous item. It is empty in the first item.
        new: The present assignment.
    """

    def __init__(self, native: _native.Change) -> None:
        old, new = native.assignments()
        self.old = Assignment(old)
        self.new = Assignment(new)
        self._native = native

    def new_replicas(self, key: str | bytes, count: int) -> list[Member]:
        """Return the replicas of a key that need a copy: those that may not have been replicas since `old`."""
        return [self.new._member(name) for name in self._native.new_replicas(to_bytes(key), _checked(count))]

    def __repr__(self) -> str:
        return f"<AssignmentChange from {self.old._names()} to {self.new._names()}>"


class Ownership:
    """The keys that a node owned at one moment. An item of `Node.watch_ownership`."""

    def __init__(self, native: _native.Ownership) -> None:
        self._native = native

    @property
    def doubt(self) -> str | None:
        """The node's `doubt`. A node in doubt owns no key, unless it goes on alone."""
        return self._native.doubt()

    def owns(self, key: str | bytes, /) -> bool:
        """Return whether the node owns a key."""
        return self._native.owns(to_bytes(key))

    def __repr__(self) -> str:
        return f"<Ownership with doubt={self.doubt!r}>"


def _checked(count: int) -> int:
    if count < 0:
        raise ConfigError(f"count: {count} is negative; use the number of copies of a key")
    return count
