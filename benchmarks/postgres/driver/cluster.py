"""Three servers under load, whichever system manages them."""

import time
from typing import Protocol

from .clients import Observer, Writers, connect
from .figures import Write
from .hosts import Host, wait_for

STREAMING = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"


class Manager(Protocol):
    def start(self, host: Host) -> None:
        """Starts the host's services, the first time and after a reboot."""

    def admit_clients(self) -> None:
        """Gives the role postgres its password, once the hosts have started."""

    def switch_over(self, primary: Host, successor: Host) -> bool:
        """Returns whether the request was accepted."""


class Cluster:
    def __init__(self, hosts: list[Host], manager: Manager, synchronous: bool) -> None:
        self.hosts, self.manager, self.synchronous = hosts, manager, synchronous
        self.observer, self.writers = Observer(), Writers()

    def start(self, writers_per_host: int) -> None:
        for host in self.hosts:
            self.manager.start(host)
        self.manager.admit_clients()
        with connect(self.wait_until_protected()) as connection:
            connection.execute("CREATE TABLE writes (id bigint PRIMARY KEY)")
        for host in self.hosts * writers_per_host:
            self.writers.add(host)
        self.wait_until_whole()

    def others(self, host: Host) -> list[Host]:
        return [other for other in self.hosts if other is not host]

    def wait_until_protected(self) -> Host:
        """Returns the primary once both replicas stream in the mode that is measured."""
        query = f"{STREAMING} AND sync_state = '{'quorum' if self.synchronous else 'async'}'"
        return wait_for(
            "a primary with two replicas",
            lambda: next((host for host in self.hosts if self.observer.ask(host, query) == 2), None),
        )

    def wait_for_successor(self, primary: Host) -> None:
        wait_for("another primary", lambda: self.writers.writes[-1].primary[0] != primary.name)

    def wait_until_whole(self) -> float:
        """Returns the seconds until all hosts have a new row. A diverged replica also reports that it streams."""
        began = time.monotonic()
        newest: Write | None = None

        def has_spread() -> bool:
            nonlocal newest
            write, newest = newest, self.writers.newest_since(began)
            return write is not None and all(
                self.observer.ask(host, f"SELECT true FROM writes WHERE id = {write.row}") for host in self.hosts
            )

        wait_for("a new row on all hosts", has_spread)
        return time.monotonic() - began

    def lost(self, writes: list[Write]) -> list[Write]:
        with connect(self.wait_until_protected()) as connection:
            first = min(write.row for write in writes)
            kept = {row for (row,) in connection.execute("SELECT id FROM writes WHERE id >= %s", (first,))}
        return [write for write in writes if write.row not in kept]
