"""Which members hold a key, with the same answer at every node."""

from . import _native
from ._arguments import to_bytes
from ._members import Member, member_of
from .errors import ConfigError, NoOwnerError


class Assignment:
    """An immutable mapping of keys to members, from `Node.assignment`.

    It uses only gossiped state, so all nodes with equal member tables agree on it, even if a link is broken. An owner
    that this node cannot reach stays the owner, and has `is_unreachable` set. Rust nodes compute the same assignment.

    Attributes:
        members: The members that hold keys.
        id: A hash of their names and zones. Assignments with equal ids give every key the same replicas.
    """

    def __init__(self, native: _native.Assignment) -> None:
        self.members = tuple(map(member_of, native.rows()))
        self.id = native.id()
        self._by_name = {member.name: member for member in self.members}
        self._native = native

    def owner(self, key: str | bytes) -> Member:
        """Return the member that owns a key. Raises `NoOwnerError` if the assignment is empty."""
        for owner in self.replicas(key, 1):
            return owner
        raise NoOwnerError("no selected member is serving; try again when one is")

    def replicas(self, key: str | bytes, count: int) -> list[Member]:
        """Return up to `count` members for a key: the owner first, and in as many different zones as possible."""
        return [self._by_name[name] for name in self._native.replicas(to_bytes(key), _checked(count))]

    def __len__(self) -> int:
        return len(self.members)

    def __repr__(self) -> str:
        return f"<Assignment to {list(self._by_name)}>"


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
        return [self.new._by_name[name] for name in self._native.new_replicas(to_bytes(key), _checked(count))]

    def __repr__(self) -> str:
        return f"<AssignmentChange from {list(self.old._by_name)} to {list(self.new._by_name)}>"


def _checked(count: int) -> int:
    if count < 0:
        raise ConfigError(f"count: {count} is negative; use the number of copies of a key")
    return count
