"""Starts agents and etcd, and sends them requests."""

import base64
import json
import socket
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from http.client import HTTPConnection, HTTPException
from itertools import islice
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
TIMEOUT_S = 300
VALUE = "0123456789"
# A new voter grants its first lease only after this time.
LEASE_S = 60


def key(number: int) -> str:
    return f"k{number:07}"


def group(number: int) -> str:
    return f"g{number:04}"


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"gave up waiting until {what}")
        time.sleep(0.1)


class Server:
    """A process that answers HTTP. `stack` ends it."""

    def __init__(self, stack: ExitStack, command: list[str], port: int, log: Path) -> None:
        self.port, self.log = port, log
        output = stack.enter_context(log.open("w"))
        self.process = stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output))
        stack.callback(self.process.kill)
        self.connection = HTTPConnection(HOST, port, timeout=TIMEOUT_S)
        stack.callback(self.connection.close)

    def cpu_s(self) -> float:
        """The CPU time of all threads, by the process's clock."""
        return time.clock_gettime((~self.process.pid << 3) | 2)

    def send(self, method: str, path: str, body: str = "", headers: dict[str, str] | None = None) -> bytes:
        try:
            self.connection.request(method, path, body, headers or {})
            response = self.connection.getresponse()
        except (ConnectionError, HTTPException):
            # The server closes an idle connection.
            self.connection.close()
            self.connection.request(method, path, body, headers or {})
            response = self.connection.getresponse()
        answer = response.read()
        if response.status >= 300:
            raise OSError(f"{method} {path}: {response.status} {answer[:200]!r}")
        return answer

    def answers(self, path: str) -> bool:
        if self.process.poll() is not None:
            raise OSError(f"the server has ended: {self.log.read_text()[-1000:]}")
        try:
            self.send("GET", path)
        except OSError:
            self.connection.close()
            return False
        return True

    def stream(self, method: str, path: str, body: str = "") -> socket.socket:
        client = socket.create_connection((HOST, self.port), timeout=TIMEOUT_S)
        client.sendall(request(method, path, body))
        return client


def request(method: str, path: str, body: str) -> bytes:
    return f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def read_until(client: socket.socket, text: bytes) -> None:
    received = b""
    while text not in received:
        if not (more := client.recv(1 << 16)):
            raise OSError(f"the stream has ended without {text!r}")
        received = received[-len(text) :] + more


class Agent(Server):
    def __init__(
        self, stack: ExitStack, program: str, folder: Path, number: int, *options: str, waits: bool = True
    ) -> None:
        self.program, self.gossip = program, f"{HOST}:{7000 + number}"
        addresses = [f"--bind={self.gossip}", f"--http={HOST}:{8000 + number}", "--socket=off"]
        command = [program, "agent", "--plain", f"--name=n{number}", *addresses, *options]
        super().__init__(stack, command, 8000 + number, folder / f"n{number}.log")
        if waits:
            until("the agent is ready", lambda: self.answers("/readyz"))

    def has_entries(self, count: int) -> bool:
        return [it["entries"] for it in json.loads(self.send("GET", "/v1/maps"))] == [count]

    def command(self, *arguments: str) -> list[str]:
        return [self.program, *arguments, f"--agent={HOST}:{self.port}"]

    def fill(self, numbers: Iterable[int], value: str = VALUE) -> None:
        requests = (request("PUT", f"/v1/maps/m/{key(number)}?wait=false", value) for number in numbers)
        with socket.create_connection((HOST, self.port), timeout=TIMEOUT_S) as client:
            while batch := list(islice(requests, 200)):
                client.sendall(b"".join(batch))
                answers = b""
                while answers.count(b"HTTP/1.1 ") < len(batch) and (more := client.recv(1 << 20)):
                    answers += more
                if answers.count(b"HTTP/1.1 204") < len(batch):
                    raise OSError(f"a write was refused: {answers[-300:]!r}")

    def claim(self, number: int) -> bool:
        body = json.dumps({"term": 1, "lease_ms": LEASE_S * 1000, "fitness": 1})
        return b"granted" in self.send("POST", f"/v1/leaders/{group(number)}/claim", body)

    def add_group(self, number: int) -> None:
        """The group gets a value and a leader."""
        command = self.command("value", group(number), "k", "v")
        until("the group has a value", lambda: subprocess.run(command, capture_output=True).returncode == 0)
        until("the group has a leader", lambda: self.claim(number))


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def prefix_range(prefix: str) -> dict[str, str]:
    return {"key": encoded(prefix), "range_end": encoded(prefix[:-1] + chr(ord(prefix[-1]) + 1))}


class Etcd(Server):
    def __init__(self, stack: ExitStack, folder: Path) -> None:
        command = ["etcd", f"--data-dir={folder / 'etcd'}", "--max-txn-ops=10000"]
        super().__init__(stack, command, 2379, folder / "etcd.log")
        until("etcd is ready", lambda: self.answers("/health"))

    def call(self, path: str, document: dict[str, Any]) -> bytes:
        return self.send("POST", f"/v3/{path}", json.dumps(document))

    def fill(self, numbers: Iterable[int]) -> None:
        puts = ({"request_put": {"key": encoded(key(number)), "value": encoded(VALUE)}} for number in numbers)
        while batch := list(islice(puts, 10_000)):
            self.call("kv/txn", {"success": batch})

    def add_group(self, number: int) -> None:
        self.call("lease/grant", {"ID": number + 1, "TTL": 3600})
        campaign = {"name": encoded(f"leader/{group(number)}"), "lease": number + 1, "value": encoded("n1")}
        self.call("election/campaign", campaign)
        self.call("kv/put", {"key": encoded(f"value/{group(number)}"), "value": encoded("v")})
