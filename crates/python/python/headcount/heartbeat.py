"""Which of my devices, workers or sessions are alive, and how reliable are they? This needs no cluster.

monitor, history = HeartbeatMonitor(interval=1), History()
monitor.record("sensor-17")  # for each heartbeat, however it arrives
for event in monitor.poll_events():  # now and then
    history.record(*event)
"""

import threading
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Literal, NamedTuple

from . import _native
from ._members import Status
from ._records import Reliability

__all__ = ["HeartbeatEvent", "HeartbeatMonitor", "History"]


class HeartbeatEvent(NamedTuple):
    """What happened to a sender.

    Attributes:
        name: The sender.
        kind: "joined", "suspected", "refuted", "failed" or "recovered", as for members.
        at: When, by the monitor's clock.
    """

    name: str
    kind: str
    at: float


class HeartbeatMonitor(Mapping[str, Status]):
    """Maps each sender to its present status: alive, suspect or failed. Any thread may use it."""

    def __init__(
        self,
        *,
        interval: float,
        policy: Literal["fixed", "phi", "two_window"] = "fixed",
        suspect: float | None = None,
        fail: float | None = None,
        capacity: int = 1_000_000,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create a monitor without senders.

        Args:
            interval: Seconds between the heartbeats of a sender. "phi" and "two_window" learn each sender's own.
            policy: What the thresholds measure. "fixed": seconds of silence, by default 3 and 5 intervals.
                "phi": phi accrual after a pause of 2 intervals, by default 3 and 12. "two_window": seconds
                after the expected heartbeat, by default 2 and 4 intervals.
            suspect: The threshold at which a sender is suspect.
            fail: The threshold at which it has failed.
            capacity: The most senders.
            clock: Seconds that never go back.
        """
        self._native = _native.Monitor(policy, interval, (suspect, fail), capacity)
        self._clock = clock
        self._lock = threading.Lock()

    def record(self, name: str) -> None:
        """Record a heartbeat. Raises `LimitError` for a new sender beyond the capacity."""
        with self._lock:
            self._native.record(name, self._clock())

    def remove(self, name: str) -> None:
        """Forget a sender, if it is known. Failed senders stay until they are removed."""
        with self._lock:
            self._native.remove(name)

    def suspicion(self, name: str) -> float:
        """Return a sender's phi, or with other policies the share of the threshold `suspect` that is used up."""
        with self._lock:
            if (level := self._native.suspicion(name, self._clock())) is None:
                raise KeyError(name)
        return level

    def poll_events(self) -> list[HeartbeatEvent]:
        """Return the changes since the last poll. A silence that began and ended between two polls is not reported."""
        with self._lock:
            return [HeartbeatEvent(*event) for event in self._native.poll_events(self._clock())]

    def __getitem__(self, name: str) -> Status:
        with self._lock:
            if (status := self._native.status(name, self._clock())) is None:
                raise KeyError(name)
        return Status(status)

    def __iter__(self) -> Iterator[str]:
        with self._lock:
            return iter(sorted(self._native.names()))

    def __len__(self) -> int:
        with self._lock:
            return len(self._native)


class History:
    """Turns events into failure counts, availability, MTBF and MTTR. Any thread may use it."""

    def __init__(self, *, capacity: int = 16_384, clock: Callable[[], float] = time.monotonic) -> None:
        """Keep up to `capacity` names. Those that left make room; without any, further names are ignored."""
        self._native = _native.History(capacity)
        self._clock = clock
        self._lock = threading.Lock()

    def record(self, name: str, kind: str, at: float | None = None) -> None:
        """Record a kind of `HeartbeatEvent`, or "left" for a planned stop. `at` is the clock's time by default."""
        with self._lock:
            self._native.record(name, kind, self._clock() if at is None else at)

    def report(self) -> dict[str, Reliability]:
        """Return the reliability of each name, the worst first."""
        with self._lock:
            return {name: Reliability(*row) for name, row in self._native.report(self._clock())}
