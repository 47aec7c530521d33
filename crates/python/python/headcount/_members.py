"""Members, and snapshots of them."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, NoReturn

from . import _native
from .errors import ConfigError


class Status(StrEnum):
    """Whether a member's process runs. A `CLOSED` one has ended for a reason that is forgotten."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    FAILED = "failed"
    CLOSED = "closed"
    LEFT = "left"
    EVICTED = "evicted"


class Serving(StrEnum):
    """Whether a member's application takes work. Each member says so itself."""

    STARTING = "starting"
    SERVING = "serving"
    DRAINING = "draining"
    NOT_SERVING = "not_serving"


class _Tags(dict[str, str]):
    """A read-only dict. Unlike a `MappingProxyType`, it works with json, pickle and `dataclasses.asdict`."""

    __slots__ = ()

    def _refuse(self: object, *args: object, **kwargs: object) -> NoReturn:
        raise TypeError("tags are read-only; a node changes its own with change_tags()")

    __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _refuse

    def __reduce__(self) -> tuple[Any, ...]:
        return _Tags, (dict(self),)


@dataclass(frozen=True, slots=True, repr=False)
class Member:
    """A member as this node saw it at one moment. Members are equal if all their fields are.

    Attributes:
        name: Unique in the cluster.
        address: Where it gossips, as `ip:port`.
        status: Whether its process runs.
        serving: Whether its application takes work.
        tags: What it says about itself.
        zone: Its failure zone, or "".
        generation: Grows when it restarts, or returns after it was declared failed.
        is_recovering: It is back after a failure, and is not serving yet. It does own keys.
        is_unreachable: It is live, but this node cannot reach it.
        is_proven_dead: It has failed, and fast crash detection has proven that its process has ended.
    """

    name: str
    address: str
    status: Status = Status.ALIVE
    serving: Serving = Serving.SERVING
    tags: Mapping[str, str] = field(default_factory=_Tags, hash=False)
    zone: str = ""
    generation: int = 0
    is_recovering: bool = False
    is_unreachable: bool = False
    is_proven_dead: bool = False

    @property
    def host(self) -> str:
        """The address without its port, as a URL has it."""
        return self.address.rpartition(":")[0]

    @property
    def is_live(self) -> bool:
        """Whether it is alive or suspect."""
        return self.status in (Status.ALIVE, Status.SUSPECT)

    @property
    def is_serving(self) -> bool:
        """Whether this node may send it work: it is live, serving, reachable and not recovering."""
        return self.is_live and self.serving == Serving.SERVING and not (self.is_recovering or self.is_unreachable)

    def __str__(self) -> str:
        return f"{self.name} {self.address} {self.status}"

    def __repr__(self) -> str:
        serving = f" {self.serving}" if self.is_live else ""
        tags = f" {self.tags}" if self.tags else ""
        return f"<Member {self}{serving}{tags}>"


class Members(Collection[Member]):
    """An immutable snapshot of the members, sorted by name. `members["api-1"]` finds one.

    It includes this node, and for some minutes the members that failed or left. The filters take tags:
    `members.serving(role="api")`.
    """

    __slots__ = ("_by_name", "_own")

    def __init__(self, members: Iterable[Member], own: str | None = None) -> None:
        self._by_name = {member.name: member for member in members}
        self._own = own

    def live(self, /, **tags: str) -> list[Member]:
        """Return the members that are alive or suspect."""
        check_tags(tags)
        return [member for member in self if member.is_live and tags.items() <= member.tags.items()]

    def serving(self, /, **tags: str) -> list[Member]:
        """Return the members to which this node may send work, itself included."""
        return [member for member in self.live(**tags) if member.is_serving]

    def others(self, /, **tags: str) -> list[Member]:
        """Return the live members without this node."""
        return [member for member in self.live(**tags) if member.name != self._own]

    def get(self, name: str) -> Member | None:
        """Return the member of this name, in any status."""
        return self._by_name.get(name)

    def __getitem__(self, name: str) -> Member:
        return self._by_name[name]

    def __contains__(self, member: object) -> bool:
        return self.get(member.name) == member if isinstance(member, Member) else member in self._by_name

    def __iter__(self) -> Iterator[Member]:
        return iter(self._by_name.values())

    def __len__(self) -> int:
        return len(self._by_name)

    def __eq__(self, other: object) -> bool:
        return self._by_name == other._by_name if isinstance(other, Members) else NotImplemented

    def __repr__(self) -> str:
        return f"Members({list(self)})"

    def __str__(self) -> str:
        rows = [["NAME", "ADDRESS", "STATUS", "SERVING", "TAGS"]]
        for member in self:
            tags = " ".join(f"{key}={value}" for key, value in member.tags.items())
            cells = member.name, member.address, member.status, member.serving if member.is_live else "", tags
            rows.append([cell if cell.isprintable() else repr(cell) for cell in cells])
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)


def check_tags(tags: Mapping[str, object]) -> None:
    """Refuse a filter that could never match."""
    for key, value in tags.items():
        if not isinstance(value, str):
            raise ConfigError(f"{key}: the value of a tag is a string; write {key}={str(value)!r}")


def member_of(row: "_native._Row") -> Member:
    name, address, status, serving, tags = row[:5]
    return Member(name, address, Status(status), Serving(serving), _Tags(tags), *row[5:])


class LazyMembers(Members):
    """A node's snapshot. It converts a member when that is first read, so a lookup does not depend on their number."""

    __slots__ = ("_found", "_last_listed", "_snapshot")

    def __init__(self, native: _native.Members, earlier: "LazyMembers | None" = None) -> None:
        self._snapshot = native
        self._found: dict[str, Member] = {}
        # The snapshots of one node share this list. It holds the last one that was read as a whole, if there is one.
        self._last_listed: list[tuple[_native.Members, dict[str, Member]]] = []
        if earlier is not None:
            self._last_listed = earlier._last_listed

    def __getattr__(self, slot: str) -> object:
        """Fill a slot of `Members` when it is first read."""
        if slot == "_by_name":
            self._by_name = self._convert_all()
        elif slot == "_own":
            self._own = self._snapshot.own_name()
        return object.__getattribute__(self, slot)

    def _convert_all(self) -> dict[str, Member]:
        if self._last_listed:
            native, known = self._last_listed[0]
            changed = set(self._snapshot.changed_since(native))
            by_name = {name: self[name] if name in changed else known[name] for name in self._snapshot.names()}
        else:
            by_name = {member.name: member for member in map(member_of, self._snapshot.rows())}
        self._found = by_name
        self._last_listed[:] = [(self._snapshot, by_name)]
        return by_name

    def get(self, name: str) -> Member | None:
        if member := self._found.get(name):
            return member
        # Other objects, and strings with surrogates, cannot be names and cannot be passed to Rust.
        with suppress(TypeError, UnicodeError):
            if row := self._snapshot.row(name):
                member = self._found.setdefault(name, member_of(row))
        return member

    def __getitem__(self, name: str) -> Member:
        if member := self._found.get(name) or self.get(name):
            return member
        raise KeyError(name)

    def __contains__(self, member: object) -> bool:
        if isinstance(member, Member):
            return self.get(member.name) == member
        return isinstance(member, str) and self.get(member) is not None

    def __len__(self) -> int:
        return len(self._snapshot)

    def __reduce__(self) -> tuple[Any, ...]:
        return Members, (list(self), self._own)


def to_selection(tags: Mapping[str, str] | None, more_tags: dict[str, str]) -> dict[str, str]:
    """The tags of the members that get work. A default of all members would give work to strangers."""
    if not (isinstance(tags, Mapping) or (tags is None and more_tags)):
        raise ConfigError(
            'tags: select the members that do the work, as in tags={"role": "worker"}, or all members with tags={}'
        )
    selection = {**(tags or {}), **more_tags}
    check_tags(selection)
    return selection
