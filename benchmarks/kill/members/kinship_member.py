"""A member with kinship's defaults for a LAN, which need a key. Prints "up NAME" and "failed NAME"."""

import asyncio
import sys

import kinship


async def main(key: str, name: str, port: str, seed: str) -> None:
    config = kinship.Config.lan(name=name, bind=f"127.0.0.1:{port}", seeds=[seed], keys=[key])
    async with kinship.Cluster(config) as cluster:
        events = cluster.events()
        for member in cluster.members():
            print("up", member.name, flush=True)
        async for event in events:
            match event:
                case kinship.MemberJoined():
                    print("up", event.member.name, flush=True)
                case kinship.MemberDead():
                    print("failed", event.member.name, flush=True)


asyncio.run(main(*sys.argv[1:]))
