"""One encrypted node with default settings, of either library. It prints `EVENT NAME TIME`, and obeys stdin."""

import asyncio
import sys
import time

BODY = bytes(100)
LOAD_SECONDS = 5


def report(event, subject):
    print(event, subject, time.monotonic(), flush=True)


async def obey(commands):
    """Repeat each command that is read for a while, and report how often it ran in a second."""
    reader = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    async for line in reader:
        command, count, end = commands[line.decode().strip()], 0, time.monotonic() + LOAD_SECONDS
        while time.monotonic() < end:
            await command(count := count + 1)
        report("done", count / LOAD_SECONDS)


async def run_headcount(name, bind, seed, secret):
    import headcount

    async with headcount.Node(ticket=secret, name=name, bind=bind, seeds=[seed]) as node:

        async def follow():
            async for event in node.events():
                if event.kind in ("failed", "updated"):
                    report(event.kind, event.member.name)
                if event.kind != "updated":
                    report("live", len(node.members.live()))

        node.serve("echo", lambda call: call.body)
        commands = {
            "tags": lambda count: node.change_tags(count=str(count)),
            "calls": lambda _: node.call("n0", "echo", BODY, repeatable=True),
        }
        await asyncio.gather(follow(), obey(commands))


async def run_kinship(name, bind, seed, secret):
    import kinship

    answers = asyncio.Queue()
    async with kinship.Cluster(kinship.Config.lan(keys=[secret], name=name, bind=bind, seeds=[seed])) as node:

        async def follow():
            events = node.events()
            report("live", len(node.members()))
            async for event in events:
                if isinstance(event, kinship.UserMessage):
                    await (node.send(event.sender, event.data) if name == "n0" else answers.put(event.data))
                elif isinstance(event, kinship.MemberUpdated):
                    report("updated", event.member.name)
                else:
                    if isinstance(event, kinship.MemberDead):
                        report("failed", event.member.name)
                    report("live", len(node.members()))

        async def call(_):
            await node.send("n0", BODY)
            await answers.get()

        await asyncio.gather(follow(), obey({"tags": lambda count: node.update_meta(count=str(count)), "calls": call}))


if __name__ == "__main__":
    asyncio.run({"headcount": run_headcount, "kinship": run_kinship}[sys.argv[1]](*sys.argv[2:]))
