"""Clients that stay with one host each, and write whenever it lets them. So no way to find the primary is measured."""

import itertools
import threading
import time
from typing import Any

import psycopg

from .figures import Write
from .hosts import Host

PASSWORD = "benchmark"
WRITE_EVERY_S = 0.01
ASK_EVERY_S = 0.025
CONNECT_EVERY_S = 0.05
INSERT = "INSERT INTO writes VALUES (%s) RETURNING left(pg_walfile_name(pg_current_wal_lsn()), 8)"


def connect(host: Host) -> psycopg.Connection[tuple[Any, ...]]:
    options = "sslmode=disable connect_timeout=2 tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1"
    return psycopg.connect(options, host=host.address, user="postgres", password=PASSWORD, autocommit=True)


class Observer:
    """Asks the hosts over connections that it keeps."""

    def __init__(self) -> None:
        self.connections: dict[Host, psycopg.Connection[tuple[Any, ...]]] = {}

    def ask(self, host: Host, query: str) -> Any:
        """The first value of the answer, or None if there is none."""
        try:
            if host not in self.connections or self.connections[host].closed:
                self.connections[host] = connect(host)
            row = self.connections[host].execute(query).fetchone()
        except psycopg.Error:
            return None
        return row[0] if row else None


class Writers:
    def __init__(self) -> None:
        self.writes: list[Write] = []
        self.rows = itertools.count()

    def add(self, host: Host) -> None:
        threading.Thread(target=self.keep_writing, args=(host,), daemon=True).start()

    def keep_writing(self, host: Host) -> None:
        while True:
            try:
                self.write(host)
            except psycopg.Error:
                time.sleep(CONNECT_EVERY_S)

    def write(self, host: Host) -> None:
        with connect(host) as connection:
            while connection.execute("SHOW transaction_read_only").fetchone() == ("on",):
                time.sleep(ASK_EVERY_S)
            while True:
                row, sent = next(self.rows), time.monotonic()
                [(timeline,)] = connection.execute(INSERT, (row,)).fetchall()
                self.writes.append(Write(row, (host.name, timeline), sent, time.monotonic()))
                time.sleep(max(0, sent + WRITE_EVERY_S - time.monotonic()))

    def newest_since(self, moment: float) -> Write | None:
        return next((write for write in self.writes[-1:] if write.sent > moment), None)
