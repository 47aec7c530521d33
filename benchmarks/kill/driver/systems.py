"""How a member of each system starts, takes requests, and tells its program about the others."""

import asyncio
import base64
import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path
from typing import Literal, Protocol

MEMBERS = Path(__file__).resolve().parents[1] / "members"
DEBIAN_GOPATH = "/usr/share/gocode"
NAMES = ("headcount", "headcount-encrypted", "headcount-will-off", "memberlist", "kinship")
# Three libraries, two of them also with other timeouts, and two agents. All are unencrypted.
COMPARED = ("headcount-library", "headcount-9s", "kinship-rust", "kinship-tuned", "memberlist", "headcount", "serf")
# The program in `members/rust`, and its options.
RUST_MEMBERS = {
    "headcount-library": ("headcount-member",),
    "headcount-9s": ("headcount-member", "--9s"),
    "kinship-rust": ("kinship-member",),
    "kinship-tuned": ("kinship-member", "--tuned"),
}
SERF_EVENTS = {"Join": "up", "Update": "updated", "Leave": "left", "Failed": "failed"}
LIVE = ("alive", "suspect")
# Read once: under load, this process may be preempted between the readings of the two clocks.
UNIX_OFFSET_S = time.time() - time.monotonic()

# A member's name, and "up", "updated", "left" or "failed".
News = tuple[str, str]
# The same, with the time of the member's report on the clock of `time.monotonic`.
Report = tuple[str, str, float]
# The argument of "join" is the seed's address, and that of "tag" is the new value.
Action = Literal["join", "tag", "leave"]


class Running(Protocol):
    name: str
    port: int
    process: asyncio.subprocess.Process


class System(Protocol):
    def command(self, name: str, port: int, seed: str) -> list[str]: ...

    def news(self, name: str, output: asyncio.StreamReader) -> AsyncIterator[Report]: ...

    async def request(self, member: Running, action: Action, argument: str) -> None: ...


class Printing:
    """One of the programs in `members`.

    Each line has the time at which it was printed. This process competes with all members for the CPU, so it reads the
    last lines of 400 members about 25 ms late. A program that prints no time is timed by the arrival of its lines.
    """

    def __init__(self, *program: str) -> None:
        self.program = program
        self.prints_times = False

    def command(self, name: str, port: int, seed: str) -> list[str]:
        return [*self.program, name, str(port), seed]

    async def news(self, name: str, output: asyncio.StreamReader) -> AsyncIterator[Report]:
        async for line in output:
            status, member, *unix_us = line.decode().split()
            self.prints_times = bool(unix_us)
            yield member, status, int(unix_us[0]) / 1e6 - UNIX_OFFSET_S if unix_us else time.monotonic()

    async def request(self, member: Running, action: Action, argument: str) -> None:
        assert member.process.stdin
        member.process.stdin.write(f"{action} {argument}".strip().encode() + b"\n")


class Agents:
    """Their event streams use Unix sockets, so that they do not count as traffic."""

    def __init__(self, program: Path, folder: Path, *options: str) -> None:
        self.folder = folder
        self.program = (str(program), "agent", "--http=off", "--log-level=error", *options)

    def command(self, name: str, port: int, seed: str) -> list[str]:
        addresses = (f"--bind=127.0.0.1:{port}", f"--seed={seed}", f"--socket={self.folder / name}")
        return [*self.program, f"--name={name}", *addresses]

    async def news(self, name: str, output: asyncio.StreamReader) -> AsyncIterator[Report]:
        while True:
            try:
                stream, request = await asyncio.open_unix_connection(self.folder / name, limit=1 << 24)
                break
            except (FileNotFoundError, ConnectionRefusedError):
                await asyncio.sleep(0.02)
        request.write(b"GET /v1/events HTTP/1.0\r\nHost: localhost\r\n\r\n")
        with closing(request):
            async for line in stream:
                if line.startswith(b"data:"):
                    now, event = time.monotonic(), json.loads(line.removeprefix(b"data:"))
                    for member in event["view"]["members"] if "view" in event else ():
                        if member["status"] in LIVE:
                            yield member["name"], "up", now
                    if event.get("event") in ("failed", "left"):
                        yield event["member"]["name"], event["event"], now
                    elif (member := event.get("member")) and member["status"] in LIVE:
                        yield member["name"], "updated" if event["event"] == "updated" else "up", now

    async def request(self, member: Running, action: Action, argument: str) -> None:
        route, body = {
            "join": ("POST /v1/join", json.dumps({"seeds": [argument]})),
            "tag": ("PATCH /v1/tags", json.dumps({"version": argument})),
            "leave": ("POST /v1/leave", ""),
        }[action]
        answer, request = await asyncio.open_unix_connection(self.folder / member.name)
        with closing(request):
            request.write(f"{route} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            if b" 200 " not in (status := await answer.readline()):
                raise OSError(f"{route} is answered with {status!r}")


class Serf:
    """Its log is the quickest way to learn of its events."""

    RPC_PORT_OFFSET = 4000

    def command(self, name: str, port: int, seed: str) -> list[str]:
        addresses = (f"-bind=127.0.0.1:{port}", f"-rpc-addr=127.0.0.1:{port + self.RPC_PORT_OFFSET}", f"-join={seed}")
        return ["serf", "agent", f"-node={name}", *addresses]

    async def news(self, name: str, output: asyncio.StreamReader) -> AsyncIterator[Report]:
        async for line in output:
            if event := re.search(r"EventMember(Join|Update|Leave|Failed): (\S+)", line.decode()):
                yield event[2], SERF_EVENTS[event[1]], time.monotonic()

    async def request(self, member: Running, action: Action, argument: str) -> None:
        """Uses Serf's RPC protocol, because the start of its command-line client would count as part of the time."""
        command, *body = {
            "join": ("join", {"Existing": [argument]}),
            "tag": ("tags", {"Tags": {"version": argument}}),
            "leave": ("leave",),
        }[action]
        handshake = ({"Command": "handshake", "Seq": 1}, {"Version": 1})
        answers, request = await asyncio.open_connection("127.0.0.1", member.port + self.RPC_PORT_OFFSET)
        with closing(request):
            request.write(b"".join(map(msgpack, (*handshake, {"Command": command, "Seq": 2}, *body))))
            await answers.readuntil(msgpack("Seq") + msgpack(2))


def msgpack(value: object) -> bytes:
    """Encodes the values whose type and size fit the first byte."""
    match value:
        case int() if 0 <= value < 128:
            return bytes([value])
        case str() if value.isascii() and len(value) < 32:
            return bytes([0xA0 + len(value)]) + value.encode()
        case list() if len(value) < 16:
            return bytes([0x90 + len(value)]) + b"".join(map(msgpack, value))
        case dict() if len(value) < 16:
            return bytes([0x80 + len(value)]) + b"".join(msgpack(part) for item in value.items() for part in item)
    raise ValueError(f"cannot encode {value!r}")


def serf() -> System:
    if not shutil.which("serf"):
        sys.exit("serf is missing: apt install serf")
    return Serf()


def rust_member(program: str, *options: str) -> System:
    command = ["cargo", "build", "--release", "--message-format=json-render-diagnostics", f"--bin={program}"]
    build = subprocess.run(command, cwd=MEMBERS / "rust", stdout=subprocess.PIPE)
    if build.returncode:
        sys.exit(f"cannot build {program}: see the errors above")
    path = next(path for line in build.stdout.splitlines() if (path := json.loads(line).get("executable")))
    return Printing(path, *options)


def memberlist(folder: Path) -> System:
    if not shutil.which("go") or not Path(DEBIAN_GOPATH, "src/github.com/hashicorp/memberlist").is_dir():
        sys.exit("memberlist is missing: apt install golang-go golang-github-hashicorp-memberlist-dev")
    variables = {**os.environ, "GO111MODULE": "off", "GOPATH": DEBIAN_GOPATH}
    subprocess.run(["go", "build", "-o", folder / "member", MEMBERS / "memberlist.go"], env=variables, check=True)
    return Printing(str(folder / "member"))


def kinship() -> System:
    if not find_spec("kinship"):
        sys.exit(f"kinship is missing: pip install -r {MEMBERS.parent}/requirements.txt")
    return Printing(sys.executable, str(MEMBERS / "kinship_member.py"), base64.b64encode(os.urandom(32)).decode())


def built_member(name: str, program: str) -> System:
    """A program that behaves like those in `members`. It gets the options of the system with this name."""
    if not shutil.which(program):
        sys.exit(f"{program} is missing or no program: correct --program {name}=FILE")
    return Printing(program, *RUST_MEMBERS.get(name, ())[1:])


def fetch_dependencies(names: list[str]) -> None:
    """Downloads what `prepare` needs, because that runs without a network."""
    if RUST_MEMBERS.keys().isdisjoint(names):
        return
    if not shutil.which("cargo"):
        sys.exit("cargo is missing: install Rust")
    if subprocess.call(["cargo", "fetch"], cwd=MEMBERS / "rust"):
        sys.exit("cannot download the crates that the members need: see the errors above")


def prepare(name: str, headcount: Path, folder: Path) -> System:
    folder.mkdir()
    if name == "memberlist":
        return memberlist(folder)
    if name == "kinship":
        return kinship()
    if name == "serf":
        return serf()
    if name in RUST_MEMBERS:
        return rust_member(*RUST_MEMBERS[name])
    if not shutil.which(headcount):
        sys.exit(f"{headcount} is missing or no program: run cargo build --release, or correct --headcount")
    if name == "headcount-encrypted":
        (folder / "keys").touch(mode=0o600)
        (folder / "keys").write_bytes(subprocess.check_output([headcount, "keygen"]))
        return Agents(headcount, folder, f"--key-file={folder / 'keys'}")
    return Agents(headcount, folder, "--plain", *(["--will=off"] if name == "headcount-will-off" else []))
