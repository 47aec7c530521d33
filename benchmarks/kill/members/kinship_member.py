"""A member with kinship's defaults for a LAN, which need a key."""

import asyncio
import sys
import time

import kinship


def report(status: str, name: str) -> None:
    print(status, name, time.time_ns() // 1000, flush=True)


async def main(key: str, name: str, port: str, seed: str) -> None:
    config = kinship.Config.lan(name=name, bind=f"127.0.0.1:{port}", seeds=[seed], keys=[key])
    async with kinship.Cluster(config) as cluster:
        events = cluster.events()
        for member in cluster.members():
            report("up", member.name)
        async for event in events:
            match event:
                case kinship.MemberJoined():
                    report("up", event.member.name)
                case kinship.MemberDead():
                    report("failed", event.member.name)


asyncio.run(main(*sys.argv[1:]))
