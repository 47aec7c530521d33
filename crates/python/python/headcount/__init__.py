"""Which of my processes are alive? Cluster membership, shared keys and leaders, without a server.

    async with headcount.Node(cluster="demo", seeds=["127.0.0.1:7946"]) as node:
        async for members in node.watch():
            print(members.serving())

Begin with `Node`, or `headcount.blocking.Node` without asyncio. All times are seconds. Logs go to the logger
"headcount". Import `headcount.fastapi`, `headcount.testing` and `headcount.heartbeat` where you need them.
"""

from . import _native, blocking, events, store
from ._base import new_ticket
from ._jobs import Job, Jobs
from ._members import Member, Members, Serving, Status
from ._node import Node, Seat
from ._ownership import Assignment, AssignmentChange, Ownership
from ._records import Call, Health, Leader, Problem, Quorum, Reliability
from ._ring import Move, Ring
from ._wait import Stream
from .errors import (
    BindError,
    CallError,
    ConfigError,
    DeliveryError,
    ForkedError,
    HeadcountError,
    LimitError,
    NoAnswerError,
    NoOwnerError,
    NotDeliveredError,
    NotRunningError,
    NotSynchronizedError,
    OverloadedError,
    SeatLostError,
    ServiceError,
    StaleFenceError,
    UnknownMemberError,
    UnknownServiceError,
)

__version__ = _native.VERSION

__all__ = [
    "Assignment",
    "AssignmentChange",
    "BindError",
    "Call",
    "CallError",
    "ConfigError",
    "DeliveryError",
    "ForkedError",
    "HeadcountError",
    "Health",
    "Job",
    "Jobs",
    "Leader",
    "LimitError",
    "Member",
    "Members",
    "Move",
    "NoAnswerError",
    "NoOwnerError",
    "Node",
    "NotDeliveredError",
    "NotRunningError",
    "NotSynchronizedError",
    "OverloadedError",
    "Ownership",
    "Problem",
    "Quorum",
    "Reliability",
    "Ring",
    "Seat",
    "SeatLostError",
    "ServiceError",
    "Serving",
    "StaleFenceError",
    "Status",
    "Stream",
    "UnknownMemberError",
    "UnknownServiceError",
    "blocking",
    "events",
    "new_ticket",
    "store",
]
