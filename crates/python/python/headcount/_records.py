"""The small values that a node returns."""

from typing import NamedTuple


class Health(NamedTuple):
    """The health of the cluster, as this node sees it.

    Attributes:
        level: "HEALTHY", "DEGRADED", "CRITICAL" or "FAILED". A missing member does not lower it while a successor
            has its address, zone and tag keys.
        present: The number of live members.
        suspect: How many of them are suspect.
        missing: The number of failed members that have neither returned nor been forgotten.
        cause: "members_failed", "cut_off" or "isolated" while members are missing.
    """

    level: str
    present: int
    suspect: int
    missing: int
    cause: str | None


class Quorum(NamedTuple):
    """Whether this node was on the majority side of any partition when it was asked. True in an `if` if so.

    Attributes:
        is_majority: Never true without `voters=` or `expected_size=`.
        basis: "voters", "expected_size" or "learned".
        heard: The number of voters heard within the detection time.
        of: The number of voters.
        silent: The names of the others.
    """

    is_majority: bool
    basis: str
    heard: int
    of: int
    silent: list[str]

    def __bool__(self) -> bool:
        return self.is_majority


class Problem(NamedTuple):
    """Something that is wrong at this node or in its cluster.

    Attributes:
        kind: Its stable name, such as "seed_refused".
        about: The member or seed; None for this node.
        text: What is wrong, and what to do.
    """

    kind: str
    about: str | None
    text: str

    def __str__(self) -> str:
        return self.text


class Reliability(NamedTuple):
    """How reliable a member or a sender was while it was observed. A figure without samples is None.

    Attributes:
        failures: Their number. A planned stop is none.
        availability: The share of the time in which it was up.
        mtbf: Mean seconds between failures.
        mttr: Mean seconds to recovery.
        mtbf_interval: The 95 % confidence interval of `mtbf`, if failures are independent.
    """

    failures: int
    availability: float | None
    mtbf: float | None
    mttr: float | None
    mtbf_interval: tuple[float | None, float | None]


class Leader(NamedTuple):
    """The `member` that leads a `group`. Each new leader has a larger `token`."""

    group: str
    member: str
    token: int


class Call(NamedTuple):
    """What the handler of a service gets: the `body`, and the name that the `caller` gives, if any."""

    body: bytes
    caller: str | None
