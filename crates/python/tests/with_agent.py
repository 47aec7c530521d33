"""Nodes and the program: events and queries of an agent's scripts, and commands with `--node`.

This needs the program, so it runs only when it is named: HEADCOUNT_PROGRAM=/path check test tests/with_agent.py
"""

import asyncio
import json
import os
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

import headcount
from headcount.store import Message

Run = Callable[..., Awaitable[Process]]

BINARY = b"\xff\x00\n"


@pytest.fixture
async def run(tmp_path: Path) -> AsyncIterator[Run]:
    """Starts the program in a temporary folder. Its processes end with the test."""
    processes: list[Process] = []

    async def run(*arguments: str) -> Process:
        variables = {"PATH": os.environ["PATH"], "HEADCOUNT_AGENT": "unix:agent.sock"}
        program = os.environ["HEADCOUNT_PROGRAM"]
        process = await asyncio.create_subprocess_exec(
            program, *arguments, cwd=tmp_path, env=variables, stdin=DEVNULL, stdout=PIPE, stderr=PIPE
        )
        processes.append(process)
        return process

    yield run
    for process in reversed(processes):
        if process.returncode is None:
            process.kill()
        await process.communicate()


async def test_events_and_queries_pass_both_ways(run: Run, tmp_path: Path) -> None:
    ticket = headcount.new_ticket(cluster="test")
    (tmp_path / "ticket").write_text(ticket)
    async with headcount.Node(ticket=ticket, name="python", bind="127.0.0.1:0") as node:
        flags = "--name agent --ticket-file ticket --bind 127.0.0.1:0 --http off --socket agent.sock"
        agent = await run("agent", *flags.split(), "--seed", node.address)
        assert b"listening" in await agent.stdout.readline()
        assert await (await run("wait", "--members", "2")).wait() == 0
        await node.wait_for(2)

        subscriber = await run("subscribe", "up")
        assert b"subscribed" in await subscriber.stderr.readline()
        node.store.publish("up", "hello")
        assert await subscriber.stdout.readline() == b"python: hello\n"
        messages = node.store.subscribe("down")
        assert await (await run("publish", "down", "hello")).wait() == 0
        assert await anext(messages) == Message("agent", b"hello")

        server = await run("serve", "echo", "--", "cat")
        assert b"serving" in await server.stderr.readline()
        assert await node.call("agent", "echo", BINARY) == BINARY
        node.serve("echo", lambda call: call.body.upper())
        answers, _ = await (await run("call", "echo", "hello")).communicate()
        assert sorted(answers.splitlines()) == [b"agent: hello", b"python: HELLO"]


async def test_the_shell_operates_a_cluster_without_an_agent(run: Run, tmp_path: Path) -> None:
    async def output(*arguments: str) -> bytes:
        process = await run(*arguments)
        text, problem = await process.communicate()
        assert process.returncode == 0, problem
        return text

    async def shell(node: headcount.Node, command: str) -> bytes:
        return await output(*command.split(), "--node", node.address, "--cluster", "test", "--key-file", "keys")

    def set_keys(keys: bytes) -> None:
        (tmp_path / "new").write_bytes(keys)
        (tmp_path / "new").replace(tmp_path / "keys")

    async def start(name: str, *peers: headcount.Node) -> headcount.Node:
        seeds = [peer.address for peer in peers]
        node = headcount.Node(cluster="test", name=name, bind="127.0.0.1:0", seeds=seeds, key_file=tmp_path / "keys")
        return await stack.enter_async_context(node)

    async def await_keys(expected: list[bool]) -> None:
        while True:
            keys = json.loads(await shell(a, "keys --json"))["keys"]
            if sorted(key["removable"] for key in keys if key["members"] == 2) == expected:
                return
            await asyncio.sleep(0.1)

    old_key = await output("keygen")
    set_keys(old_key)
    async with AsyncExitStack() as stack:
        a = await start("a")
        b = await start("b", a)
        await shell(a, "wait --caught-up")
        b.store.map("settings")["limit"] = "wrong"
        await shell(b, "state set limit 10 --map settings")
        assert a.store.map("settings")["limit"] == b"10"

        (tmp_path / "backup").write_bytes(await shell(a, "state list --map settings --json"))
        await shell(a, "state delete limit --map settings")
        await shell(a, "state import backup --map settings")
        assert await shell(b, "set --detection-time 8s") == b"set: detector observers, detection time 8 s\n"

        key = await output("keygen", "--key-file", "keys")
        set_keys(key + old_key)
        await await_keys([False, True])
        set_keys(key)
        await await_keys([False])

        for name in "ab":
            await a.close()
            a, b = b, await start(name, b)
            await shell(b, "wait --caught-up")
        assert dict(b.store.map("settings")) == {"limit": b"10"}
