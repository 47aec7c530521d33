"""Valkey servers, and a cluster of three that moves slots by atomic slot migration."""

import socket
import time
from binascii import crc_hqx
from contextlib import ExitStack
from itertools import count, islice
from threading import Event

from .processes import HOST, PATIENCE_S, PORTS, Process, Setting, until

SLOTS = 16_384
# The first slot of each server, and the middle of the slots of the third.
FIRST, SECOND, THIRD, MIDDLE = 0, 5_461, 10_922, 13_653
VALUE = "x" * 100


def slot_of(key: str) -> int:
    return crc_hqx(key.encode(), 0) % SLOTS


class Connection:
    def __init__(self, stack: ExitStack, port: int) -> None:
        self.socket = stack.enter_context(socket.create_connection((HOST, port), timeout=PATIENCE_S))
        self.replies = stack.enter_context(self.socket.makefile("rb"))

    def ask_all(self, commands: list[str]) -> list[str]:
        self.socket.sendall("".join(f"{command}\r\n" for command in commands).encode())
        return [self.read() for _ in commands]

    def ask(self, command: str) -> str:
        (reply,) = self.ask_all([command])
        if reply.startswith("-"):
            raise OSError(f"{command}: {reply}")
        return reply

    def read(self) -> str:
        line = self.replies.readline().decode().strip()
        return self.replies.read(int(line[1:]) + 2).decode().strip() if line.startswith("$") else line


class Server(Process):
    """It saves nothing."""

    def __init__(self, stack: ExitStack, setting: Setting, *options: object) -> None:
        self.port = next(PORTS)
        log = setting.folder / f"valkey-{self.port}.log"
        common = ("--bind", HOST, "--port", self.port, "--dir", setting.folder, "--save", "")
        super().__init__(stack, "valkey-server", *common, *options, log=log)
        until("Valkey listens", lambda: "Ready to accept" in log.read_text())
        self.connection = Connection(stack, self.port)

    def size(self) -> int:
        return int(self.connection.ask("DBSIZE")[1:])

    def cpu_s(self) -> float:
        """With that of the child processes, which send the keys."""
        fields = dict(line.split(":") for line in self.connection.ask("INFO cpu").splitlines()[1:])
        return sum(float(fields[f"used_cpu_{kind}"]) for kind in ("sys", "user", "sys_children", "user_children"))


class Cluster:
    def __init__(self, stack: ExitStack, setting: Setting, keys: int) -> None:
        options = ("--cluster-enabled", "yes", "--cluster-allow-replica-migration", "no", "--cluster-config-file")
        self.servers = [Server(stack, setting, *options, f"nodes-{next(PORTS)}") for _ in range(3)]
        self.keys = [f"key-{number:07}" for number in range(keys)]
        shares = [range(FIRST, SECOND), range(SECOND, THIRD), range(THIRD, SLOTS)]
        for epoch, (server, slots) in enumerate(zip(self.servers, shares, strict=True), 1):
            server.connection.ask(f"CLUSTER SET-CONFIG-EPOCH {epoch}")
            server.connection.ask(f"CLUSTER ADDSLOTSRANGE {slots[0]} {slots[-1]}")
        for server in self.servers[1:]:
            server.connection.ask(f"CLUSTER MEET {HOST} {self.servers[0].port}")
        self.settle()
        for server, slots in zip(self.servers, shares, strict=True):
            commands = (f"SET {key} {VALUE}" for key in self.keys if slot_of(key) in slots)
            while batch := list(islice(commands, 1_000)):
                server.connection.ask_all(batch)
        self.moved_keys = self.servers[2].size()

    def settle(self) -> None:
        def is_settled(server: Server) -> bool:
            return all(it in server.connection.ask("CLUSTER INFO") for it in ("cluster_state:ok", "known_nodes:3"))

        until("the cluster has formed", lambda: all(map(is_settled, self.servers)))

    def cpu_s(self) -> float:
        return sum(server.cpu_s() for server in self.servers)

    def move(self, is_join: bool) -> None:
        """Moves the slots of the third server to the others, or back."""
        third = self.servers[2]
        for other, slots in zip(self.servers, (range(THIRD, MIDDLE), range(MIDDLE, SLOTS)), strict=False):
            source, target = (other, third) if is_join else (third, other)
            node = target.connection.ask("CLUSTER MYID")
            source.connection.ask(f"CLUSTER MIGRATESLOTS SLOTSRANGE {slots[0]} {slots[-1]} NODE {node}")

        def has_moved() -> bool:
            sizes = [server.size() for server in self.servers]
            return sizes[2] == (self.moved_keys if is_join else 0) and sum(sizes) == len(self.keys)

        until("the slots have moved", has_moved)

    def longest_wait_s(self, moves: bool, stop: Event) -> float:
        """Writes keys that move or stay, one after the other."""
        keys = [key for key in self.keys[:3_000] if (slot_of(key) >= THIRD) == moves][:50]
        longest_s, ports = 0.0, dict.fromkeys(keys, self.servers[2].port)
        with ExitStack() as stack:
            connections = {server.port: Connection(stack, server.port) for server in self.servers}
            for number in count():
                if stop.wait(0.005):
                    break
                key, sent = keys[number % len(keys)], time.monotonic()
                while (reply := connections[ports[key]].ask_all([f"SET {key} {VALUE}"])[0]).startswith("-MOVED"):
                    ports[key] = int(reply.rsplit(":", 1)[1])
                longest_s = max(longest_s, time.monotonic() - sent)
        return longest_s
