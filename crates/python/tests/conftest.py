"""Nodes and processes that end with their test."""

import signal
from contextlib import AsyncExitStack, ExitStack
from textwrap import dedent

import pytest

import headcount
from support import Process

# A shell ignores Ctrl-C in background jobs, and the processes of the tests would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture
async def start():
    """Starts a node, and waits until it and the earlier ones know each other."""
    nodes = []
    async with AsyncExitStack() as stack:

        async def start(name, **options):
            peers = [node for node in nodes if node.is_running]
            node = headcount.Node(cluster="test", name=name, seeds=[peer.address for peer in peers], **options)
            nodes.append(await node.start())
            stack.push_async_callback(node.close, leave=False)
            for each in [*peers, node]:
                await each.wait_for(len(peers) + 1)
            return node

        yield start


@pytest.fixture
def observer():
    node = headcount.blocking.Node(cluster="test", name="observer").start()
    yield node
    node.close(leave=False)


@pytest.fixture
def python():
    with ExitStack() as stack:
        yield lambda *arguments, **variables: stack.enter_context(Process(*arguments, **variables))


@pytest.fixture
def script(python, observer):
    """Runs code in which `OPTIONS` makes a node "subject" that joins the observer."""
    options = {"cluster": "test", "name": "subject", "seeds": [observer.address]}
    prelude = f"import asyncio, os, sys, time, headcount\nOPTIONS = {options}\n"
    return lambda code: python("-c", prelude + dedent(code))
