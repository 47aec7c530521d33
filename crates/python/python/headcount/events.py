"""What `Node.events` yields.

    async for event in node.events():
        match event:
            case events.Snapshot(members):  # the first event, and each Gap
                ...
            case events.Failed(member) | events.Left(member) | events.Restarted(member):  # its process has ended
                ...
            case events.Event(kind="doubt_changed"):  # a doubt has begun or ended
                print(node.doubt)
            case events.Event(kind="cut_off"):
                print(event, event.details["lost"])

Rarer kinds have no class of their own. They have the names and fields that the agent's HTTP interface gives them.
"""

from typing import Any

from . import _native
from ._members import LazyMembers, Member, Members, member_of


class Event:
    """Something that happened to the cluster or to this node. `str(event)` says it in words.

    Attributes:
        kind: Its stable name, such as "failed" or "quorum_changed".
    """

    def __init__(self, kind: str, text: str, document: str) -> None:
        self.kind = kind
        self._text = text
        self._document = document

    @property
    def details(self) -> dict[str, Any]:
        """The further fields of this kind."""
        import json  # Few programs need it.

        return {name: value for name, value in json.loads(self._document).items() if name not in ("event", "member")}

    def __str__(self) -> str:
        return self._text

    def __repr__(self) -> str:
        return f"<{type(self).__name__}: {self._text}>"


class Snapshot(Event):
    """The present `members`. Every stream begins with them; the next events may already be part of them."""

    __match_args__ = ("members",)

    def __init__(self, kind: str, text: str, document: str, members: Members) -> None:
        super().__init__(kind, text, document)
        self.members = members


class Gap(Snapshot):
    """The reader was too slow and missed events. Continue from these `members`."""

    @property
    def missed(self) -> int:
        """The number of events missed."""
        return int(self.details["missed"])


class MemberEvent(Event):
    """An event about one `member`, which is shown as it was at that moment."""

    __match_args__ = ("member",)

    def __init__(self, kind: str, text: str, document: str, member: Member) -> None:
        super().__init__(kind, text, document)
        self.member = member


class Joined(MemberEvent):
    """A new member joined."""


class Updated(MemberEvent):
    """A member changed its address, tags, zone or serving state, or this node's own status changed."""


class Suspected(MemberEvent):
    """A member may be dead. It can still refute that."""


class Refuted(MemberEvent):
    """A suspected member is alive."""


class Failed(MemberEvent):
    """A member was declared dead."""


class Recovered(MemberEvent):
    """A failed member is back, as the same process."""


class Restarted(MemberEvent):
    """A new process has replaced the member of its name."""


class Left(MemberEvent):
    """A member left gracefully, or was evicted."""


_CLASSES = {cls.__name__.lower(): cls for cls in MemberEvent.__subclasses__()}


def _event_of(row: "_native._EventRow") -> Event:
    kind, text, member, members, document = row
    if member:
        return _CLASSES.get(kind, MemberEvent)(kind, text, document, member_of(member))
    if members is not None:
        return (Gap if kind == "gap" else Snapshot)(kind, text, document, LazyMembers(members))
    return Event(kind, text, document)
