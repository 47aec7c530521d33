"""Events and queries between a node and the scripts of an agent.

This needs the program, so it runs only when it is named: HEADCOUNT_PROGRAM=/path check test tests/with_agent.py
"""

import asyncio
import os
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncIterator, Awaitable, Callable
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
