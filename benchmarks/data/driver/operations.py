"""The operations on a map, on groups and on the history, with their equivalents in etcd."""

import json
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from .servers import VALUE, Agent, Etcd, encoded, group, key, prefix_range, read_until
from .timing import Results, command_cpu_s, cpu_s

PYTHON_MEMBER = Path(__file__).resolve().parents[1] / "member.py"
EVENTS_PER_MEMBER = 64
# The prefix of ten keys.
TEN = key(5_000)[:-1]

Operation = Callable[[], object]


@dataclass(frozen=True)
class Programs:
    headcount: str
    rust_member: str
    python: str


def progress(text: str) -> None:
    print(text, file=sys.stderr)


class Comparison:
    """One agent and one etcd server with the same data."""

    def __init__(self, stack: ExitStack, programs: Programs, folder: Path, results: Results) -> None:
        self.programs, self.results, self.size = programs, results, 0
        self.agent = Agent(stack, programs.headcount, folder, 1, "--voter=n1", f"--arbiter={folder / 'arbiter'}")
        self.etcd = Etcd(stack, folder)

    def http(self, name: str, own: Operation, theirs: Operation) -> None:
        self.results.headcount[name, "HTTP", self.size] = cpu_s(self.agent, own)
        self.results.etcd[name, "HTTP", self.size] = cpu_s(self.etcd, theirs)

    def cli(self, name: str, own: list[str], theirs: list[str]) -> None:
        self.results.headcount[name, "CLI", self.size] = command_cpu_s(self.agent, self.agent.command(*own))
        etcdctl = ["etcdctl", "--command-timeout=5m", *theirs]
        self.results.etcd[name, "CLI", self.size] = command_cpu_s(self.etcd, etcdctl)

    def libraries(self, subject: str) -> None:
        arguments = [subject, self.agent.gossip]
        self.results.add_library("Rust", self.size, [self.programs.rust_member, *arguments])
        self.results.add_library("Python", self.size, [self.programs.python, str(PYTHON_MEMBER), *arguments])

    def measure_map(self, sizes: list[int]) -> None:
        self.size = 0
        for size in sizes:
            progress(f"a map of {size:,} entries")
            self.agent.fill(range(self.size, size))
            self.etcd.fill(range(self.size, size))
            self.size = size
            self.map_over_http()
            self.watch_over_http()
            self.map_with_commands()
            self.libraries("map")

    def map_over_http(self) -> None:
        agent, etcd, numbers = self.agent, self.etcd, count()

        def any_key() -> str:
            return key(next(numbers) * 7_919 % self.size)

        def entry(name: str) -> dict[str, str]:
            return {"key": encoded(name), "value": encoded(VALUE)}

        def create_and_delete() -> None:
            agent.send("PUT", "/v1/maps/m/new", VALUE, {"If-None-Match": "*"})
            agent.send("DELETE", "/v1/maps/m/new")

        def etcd_create_and_delete() -> None:
            is_absent = {"key": encoded("new"), "target": "CREATE", "create_revision": 0}
            etcd.call("kv/txn", {"compare": [is_absent], "success": [{"request_put": entry("new")}]})
            etcd.call("kv/deleterange", {"key": encoded("new")})

        def read(name: str, path: str, selection: dict[str, str] | dict[str, object]) -> None:
            self.http(name, lambda: agent.send("GET", path), lambda: etcd.call("kv/range", dict(selection)))

        self.http(
            "get",
            lambda: agent.send("GET", f"/v1/maps/m/{any_key()}"),
            lambda: etcd.call("kv/range", {"key": encoded(any_key())}),
        )
        self.http(
            "put",
            lambda: agent.send("PUT", f"/v1/maps/m/{any_key()}", VALUE),
            lambda: etcd.call("kv/put", entry(any_key())),
        )
        self.http("create and delete", create_and_delete, etcd_create_and_delete)
        read("list ten", f"/v1/maps/m?prefix={TEN}", prefix_range(TEN))
        read("count", "/v1/maps", {**prefix_range("k"), "count_only": True})
        read("list all", "/v1/maps/m", prefix_range("k"))

    def watch_over_http(self) -> None:
        agent, etcd, last = self.agent, self.etcd, f"{TEN}9"
        path, watch = f"/v1/map-changes?map=m&prefix={TEN}", json.dumps({"create_request": prefix_range(TEN)})

        def begin() -> None:
            with agent.stream("GET", path) as events:
                read_until(events, last.encode())

        def etcd_begin() -> None:
            etcd.call("kv/range", prefix_range(TEN))
            with etcd.stream("POST", "/v3/watch", watch) as events:
                read_until(events, b"created")

        self.http("begin to watch ten", begin, etcd_begin)
        with agent.stream("GET", path) as events, etcd.stream("POST", "/v3/watch", watch) as etcd_events:
            read_until(events, last.encode())
            read_until(etcd_events, b"created")

            def change() -> None:
                agent.send("PUT", f"/v1/maps/m/{last}", VALUE)
                read_until(events, last.encode())

            def etcd_change() -> None:
                etcd.call("kv/put", {"key": encoded(last), "value": encoded(VALUE)})
                read_until(etcd_events, encoded(last).encode())

            self.http("put and see the change", change, etcd_change)

    def map_with_commands(self) -> None:
        one = key(7)
        self.cli("get", ["state", "get", "--map=m", one], ["get", one])
        self.cli("put", ["state", "set", "--map=m", one, VALUE], ["put", one, VALUE])
        self.cli("list ten", ["state", "list", "--map=m", TEN], ["get", "--prefix", TEN])
        self.cli("count", ["state", "maps"], ["get", "--prefix", "k", "--limit=1", "--write-out=json"])
        self.cli("list all", ["state", "list", "--map=m"], ["get", "--prefix", "k"])

    def measure_groups(self, sizes: list[int]) -> None:
        agent, etcd, self.size = self.agent, self.etcd, 0
        for size in sizes:
            progress(f"{size:,} groups")
            for number in range(self.size, size):
                agent.add_group(number)
                etcd.add_group(number)
            self.size = size
            if not all(map(agent.claim, range(size))):
                raise OSError("a group has lost its leader")

            self.http(
                "list leaders",
                lambda: agent.send("GET", "/v1/leaders"),
                lambda: etcd.call("kv/range", prefix_range("leader/")),
            )
            self.http("renew a lease", lambda: agent.claim(0), lambda: etcd.call("lease/keepalive", {"ID": 1}))
            self.cli("list leaders", ["leaders"], ["get", "--prefix", "leader/"])
            self.cli("read a group's value", ["value", group(0), "k"], ["get", f"value/{group(0)}"])
            self.libraries("groups")


def write_history(path: Path, members: int) -> None:
    """Each member has failed and recovered a few times, and has left."""
    events = ["joined", *["failed", "recovered"] * (EVENTS_PER_MEMBER // 2 - 1), "left"]
    at_ms = int(time.time() * 1000) - members * EVENTS_PER_MEMBER - 1000
    with path.open("w") as file:
        print(json.dumps({"line": "head", "version": 1, "cluster": "headcount"}), file=file)
        print(json.dumps({"line": "observer", "at_ms": at_ms, "event": "started"}), file=file)
        for event in events:
            for number in range(members):
                at_ms += 1
                line = {"line": "event", "at_ms": at_ms, "member": f"m{number}", "event": event}
                print(json.dumps(line), file=file)


def measure_history(programs: Programs, folder: Path, size: int, results: Results) -> None:
    progress(f"a history of {size:,} members")
    history = folder / f"history-{size}"
    write_history(history, size)
    with ExitStack() as stack:
        agent = Agent(stack, programs.headcount, folder, 2, f"--history={history}")
        for name, query, arguments in [
            ("latest events", "last=50", ["events"]),
            ("report of one member", "events=true&member=m7", ["report", "--member=m7"]),
            ("report of all members", "", ["report"]),
        ]:
            results.headcount[name, "HTTP", size] = report_cpu_s(agent, query)
            results.headcount[name, "CLI", size] = command_cpu_s(agent, agent.command(*arguments))
    results.add_library("Rust", size, [programs.rust_member, "history", str(history)])


def report_cpu_s(agent: Agent, query: str) -> float:
    return cpu_s(agent, lambda: agent.send("GET", f"/v1/report?{query}"))
