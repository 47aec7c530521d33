"""The two recipes of docs/python.md for a node that has lost all its peers."""

import headcount
from headcount.testing import Cluster


def owner_going_on_alone(node: headcount.Node, key: str) -> str:
    return node.name if node.health().cause == "isolated" else node.assignment().owner(key).name


def owner_or_stop(node: headcount.Node, key: str) -> str | None:
    return None if node.health().cause == "isolated" else node.assignment().owner(key).name


async def test_a_lone_survivor_takes_all_keys_or_none_until_its_peers_return() -> None:
    async with Cluster(3) as cluster:
        node, keys = cluster["n0"], [str(number) for number in range(100)]
        events = node.events()
        cluster.cut(["n0"])
        await anext(event async for event in events if event.kind == "isolated")
        assert {owner_going_on_alone(node, key) for key in keys} == {"n0"}
        assert {owner_or_stop(node, key) for key in keys} == {None}
        cluster.heal()
        await cluster.until(lambda: {owner_or_stop(node, key) for key in keys} == {"n0", "n1", "n2"})
