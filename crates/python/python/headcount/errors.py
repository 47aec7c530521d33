"""The exceptions of this package. Each message names the cause and the next step."""

from . import _native


class HeadcountError(Exception):
    """The base of all exceptions of this package."""


class ConfigError(HeadcountError, ValueError):
    """An argument is invalid. Nothing has changed. The message quotes no encryption key and no ticket."""

    def __init__(self, *args: object) -> None:
        super().__init__(*(_native.redact(it) if isinstance(it, str) else it for it in args))


class BindError(HeadcountError, OSError):
    """The node cannot listen on its address."""


class LimitError(HeadcountError, ValueError):
    """A key, a value or their number is out of bounds. Nothing has changed."""


class NotRunningError(HeadcountError, RuntimeError):
    """The node has not been started, or has stopped."""


class ForkedError(NotRunningError):
    """The node runs in the process from which this one was forked."""


class NotSynchronizedError(HeadcountError):
    """The node does not have the data of its cluster yet, so an absent key may exist. Nothing has changed."""


class DeliveryError(HeadcountError):
    """Writes to shared maps are made and still spread, but a crash of this node may lose them."""


class CallError(HeadcountError):
    """A call to a member has no answer.

    Attributes:
        may_have_run: False if the handler has not run and will not, so that the call is safe to send again.
    """

    may_have_run: bool = True


class UnknownMemberError(CallError, LookupError):
    """This node knows no member of this name."""

    may_have_run = False


class UnknownServiceError(CallError, LookupError):
    """The member has no service of this name."""

    may_have_run = False


class ServiceError(CallError):
    """The handler of the service failed."""


class NoAnswerError(CallError, ConnectionError):
    """The member is silent or closed the connection. The call may have had an effect."""


class NotDeliveredError(NoAnswerError):
    """The call was too large, no connection opened, or the member refused it. The handler did not run."""

    may_have_run = False


class OverloadedError(NoAnswerError):
    """This node or the member had no capacity for the call within its time limit. The handler did not run."""

    may_have_run = False


class SeatLostError(HeadcountError):
    """This node must stop what only the leader may do."""


class NoOwnerError(HeadcountError, LookupError):
    """The ring or the assignment has no members."""


class StaleFenceError(HeadcountError):
    """The sender of a write believes in another owner of its key."""
