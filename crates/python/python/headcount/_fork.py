"""Closes a forked child's copies of the descriptors of its parent's nodes, and no others.

Open copies would hide the parent's death from its peers, and keep its port and its voter's lock from a successor.
Unlike `shutdown`, `close` leaves the parent's connections alone.
"""

import _socket
import fcntl
import ipaddress
import os
import stat
from collections.abc import Collection, Iterable
from contextlib import suppress


def close_inherited(socket_inodes: Collection[int], bound: Collection[tuple[str, int]], files: Iterable[str]) -> None:
    """Close the nodes' sockets and the files of their voters.

    Only Linux lists `socket_inodes`. Elsewhere the sockets are recognized by the addresses to which the nodes are
    `bound`, so outgoing connections stay open.
    """
    voter_files: list[os.stat_result] = []
    for path in files:
        with suppress(OSError):
            voter_files.append(os.stat(path))
    for descriptor in _descriptors():
        # The listing includes its own descriptor, which is closed by now.
        with suppress(OSError):
            found = os.fstat(descriptor)
            if not stat.S_ISSOCK(found.st_mode):
                is_ours = any(os.path.samestat(found, it) for it in voter_files) and _is_read_write(descriptor)
            else:
                is_ours = found.st_ino in socket_inodes if socket_inodes else _is_bound_to(descriptor, bound)
            if is_ours:
                os.close(descriptor)


def _descriptors() -> list[int]:
    for directory in "/proc/self/fd", "/dev/fd":
        with suppress(OSError):
            return [int(name) for name in os.listdir(directory)]
    return []


def _is_read_write(descriptor: int) -> bool:
    """The application may be reading a voter's file for a backup."""
    return fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDWR


def _is_bound_to(descriptor: int, bound: Collection[tuple[str, int]]) -> bool:
    # A default timeout, or the socket class of gevent, would make the application's socket non-blocking.
    default_timeout = _socket.getdefaulttimeout()
    _socket.setdefaulttimeout(None)
    try:
        borrowed = _socket.socket(fileno=descriptor)
    finally:
        _socket.setdefaulttimeout(default_timeout)
    try:
        if borrowed.family not in (_socket.AF_INET, _socket.AF_INET6):
            return False
        host, port = borrowed.getsockname()[:2]
    finally:
        borrowed.detach()
    return any(port == our_port and (host == ip or ipaddress.ip_address(ip).is_unspecified) for ip, our_port in bound)
