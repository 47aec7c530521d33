"""A Headcount node with default settings that serves or calls the service `echo`."""

import asyncio
from functools import partial

import load
from headcount import Call, Node


async def echo(call: Call) -> bytes:
    return call.body


async def main() -> None:
    key_file = load.SECRETS / "keys" if load.SECRETS else None
    new_node = partial(Node, cluster="calls", key_file=key_file, plain=key_file is None)
    if load.IS_SERVER:
        async with new_node(name="server", bind=load.SERVER) as node:
            node.serve("echo", echo)
            await load.serve()
    else:
        async with new_node(name="client", bind="0.0.0.0:0", seeds=[load.SERVER]) as node:
            await node.wait_for(2)
            await load.run(partial(node.call, "server", "echo"))


asyncio.run(main())
