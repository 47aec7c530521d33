"""What the nodes of a process share: their names, the log, and the handling of fork and exit."""

import atexit
import logging
import os
import socket
import threading
import traceback
from collections.abc import Generator
from contextlib import contextmanager, suppress
from itertools import count

from . import _fork, _native
from ._wait import result_blocking, take_blocking

LEAVE_TIMEOUT_S = 33.0
_LOG_END_TIMEOUT_S = 3.0

logger = logging.getLogger("headcount")

running: dict[_native.Node, str | None] = {}
"""The nodes that have not been stopped, each with the file of its voter."""

_numbers = count(1)
_log: "tuple[_native.Source[_native._LogRecord], threading.Thread] | None" = None
_forking = threading.RLock()
_pause: _native.Pause | None = None
_bound: list[tuple[str, int]] = []


def new_name() -> str:
    """Return a name that no other node on this host has."""
    name, number = f"{socket.gethostname()}-{os.getpid()}", next(_numbers)
    return name if number == 1 else f"{name}-{number}"


def start_threads() -> None:
    """Start the threads of the protocol and of the log, unless they run."""
    global _log
    if records := _native.start_runtime(logger.isEnabledFor(logging.DEBUG)):
        thread = threading.Thread(target=_forward_log, args=(records,), name="headcount-log", daemon=True)
        thread.start()
        _log = records, thread


@contextmanager
def logging_safely() -> Generator[None, None, None]:
    """Print an exception from the application's log filters or handlers, as `logging` does for its own, and go on."""
    try:
        yield
    except Exception:
        if logging.raiseExceptions:
            with suppress(OSError, ValueError):
                traceback.print_exc()


def _forward_log(records: "_native.Source[_native._LogRecord]", timeout: float | None = None) -> None:
    with suppress(EOFError, TimeoutError):
        while True:
            level, fields, dropped = take_blocking(records, timeout)
            if dropped:
                with logging_safely():
                    logger.warning("%d log records were dropped while Python was busy", dropped)
            message = fields.pop("message", "")
            # A debug message is a fixed text, in which a short name may occur by chance.
            told = [name for name, value in fields.items() if level > logging.DEBUG and value in message]
            untold = "".join(f" {name}={fields[name]}" for name in fields if name == "node" or name not in told)
            with logging_safely():
                logger.log(level, "%s%s", message, untold, extra={"headcount": fields})


@atexit.register
def _leave_at_exit() -> None:
    for stopped in [node.stop(LEAVE_TIMEOUT_S) for node in list(running)]:
        result_blocking(stopped)
    if _log:
        result_blocking(_native.cancelled_starts())
        records, thread = _log
        _forward_log(records, timeout=0)
        records.close()
        # The interpreter aborts if it ends while a daemon thread writes to stderr.
        thread.join(_LOG_END_TIMEOUT_S)


def _before_fork() -> None:
    global _bound, _pause
    _forking.acquire()
    _bound = [node.bound() for node in list(running) if node.is_running()]
    _pause = _native.pause()


def _after_fork_in_parent() -> None:
    global _pause
    _pause = None
    _forking.release()


def _after_fork_in_child() -> None:
    global _forking, _log, _numbers, _pause
    pause, files = _pause, [file for file in running.values() if file]
    _forking, _log, _numbers, _pause = threading.RLock(), None, count(1), None
    running.clear()
    if pause:
        _fork.close_inherited(set(pause.sockets), _bound, files)


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent, after_in_child=_after_fork_in_child)
