"""What the acknowledged writes of a trial show."""

from collections import defaultdict
from dataclasses import dataclass
from itertools import pairwise

# A shorter pause of one and the same primary is taken for the scheduler's.
LEAST_OUTAGE_S = 0.25

# A host and its timeline.
Primary = tuple[str, str]


@dataclass(frozen=True, slots=True)
class Write:
    row: int
    primary: Primary
    sent: float
    acknowledged: float


@dataclass(frozen=True)
class Figures:
    outage_s: float
    rows_lost: int
    two_primaries_s: float
    rejoin_s: float
    rows: int
    faults: int
    load: float


def outage_s(writes: list[Write]) -> float:
    """The time in which no host acknowledged a row. Writes are in the order of their acknowledgements.

    >>> a, b = ("db1", "1"), ("db2", "2")
    >>> outage_s([Write(0, a, 0, 0), Write(1, a, 0, 0.125), Write(2, b, 0, 0.25), Write(3, b, 0, 2.25)])
    2.125
    """
    total, seen = 0.0, set()
    for before, write in pairwise(writes):
        seen.add(before.primary)
        gap = write.acknowledged - before.acknowledged
        if gap > LEAST_OUTAGE_S or write.primary not in seen:
            total += gap
    return total


def two_primaries_s(writes: list[Write]) -> float:
    """How long primaries acknowledged rows that were sent after their successor's first acknowledgement.

    An acknowledgement that is only late does not count:

    >>> a, b = ("db1", "1"), ("db2", "2")
    >>> late = [Write(0, a, 0, 1), Write(1, b, 2, 3), Write(2, a, 1, 4)]
    >>> two_primaries_s(late), two_primaries_s([*late, Write(3, a, 4, 4.5)])
    (0, 0.5)
    """
    began: dict[Primary, float] = {}
    for write in writes:
        began.setdefault(write.primary, write.acknowledged)
    replaced = {primary: began[successor] for primary, successor in pairwise(began)}
    stale = defaultdict(list)
    for write in writes:
        if write.sent > replaced.get(write.primary, float("inf")):
            stale[write.primary].append(write)
    return sum(each[-1].acknowledged - each[0].sent for each in stale.values())
