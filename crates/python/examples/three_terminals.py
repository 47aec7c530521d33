"""Run this in three terminals. End one with Ctrl-C or `kill -9`, and the others say so.

python three_terminals.py [SEED]
"""

import asyncio
import contextlib
import sys

import headcount


async def main(seed: str = "127.0.0.1:7946") -> None:
    # The first process takes the seed's port, and the others join it.
    async with headcount.Node(cluster="demo", seeds=[seed]) as node:
        print(f"I am {node.name}")
        async for members in node.watch():
            print(", ".join(f"{member.name} {member.status}" for member in members))


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main(*sys.argv[1:]))
