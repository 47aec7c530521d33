"""The recipes of the package's README for a node that does not know its cluster."""

import socket
import threading

import pytest

import headcount
from headcount.testing import Cluster
from snippets import in_readme

RECIPES = {"headcount": headcount}
exec(in_readme("When all other hosts die").code, RECIPES)


def answers(node):
    recipes = RECIPES["is_mine_or_stop"], RECIPES["is_mine_going_on_alone"]
    return node.doubt, *(sum(recipe(node, str(key)) for key in range(100)) for recipe in recipes)


async def test_a_lone_survivor_takes_all_keys_or_none_until_its_peers_return() -> None:
    async with Cluster(3) as cluster:
        for member in cluster:
            await member.change_tags(role="cache")
        node = cluster["n0"]
        await cluster.until(lambda: len(node.assignment(role="cache")) == 3)
        share = sum(node.assignment().owner(str(key)).name == "n0" for key in range(100))
        assert answers(node) == (None, share, share)
        assert not any(node.owns(str(key), role="other") for key in range(100))
        events = node.events()
        cluster.cut(["n0"])
        await anext(event async for event in events if event.kind == "isolated")
        assert answers(node) == ("alone", 0, 100)
        cluster.heal()
        await cluster.until(lambda: answers(node) == (None, share, share))


async def test_only_a_serving_node_with_the_role_goes_on_alone() -> None:
    async with Cluster(2, tags={"role": "cache"}) as cluster:
        nodes = [cluster.add("web", tags={"role": "web"}), cluster.add("draining", serving="draining")]
        await cluster.agreement()
        for node in nodes:
            cluster.cut([node.name])
        await cluster.until(lambda: all(node.doubt == "alone" for node in nodes))
        assert [answers(node) for node in nodes] == [("alone", 0, 0)] * 2


async def test_a_node_that_has_not_joined_owns_no_key_and_sets_no_default():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        node = headcount.Node(cluster="test", bind="127.0.0.1:0", seeds=[f"127.0.0.1:{silent.getsockname()[1]}"])
        assert answers(node) == ("excluded", 0, 0)
        await node.start()
        assert answers(node) == ("joining", 0, 0)
        flags = node.store.map("flags")
        with pytest.raises(headcount.NotSynchronizedError, match=r"complete.*forget"):
            flags.setdefault("a", b"default")
        flags["b"] = b"own"
        assert (flags.setdefault("b", b"default"), list(flags)) == (b"own", ["b"])
        await node.close()
        assert answers(node) == ("excluded", 0, 0)


def test_a_blocking_default_waits_for_the_entry_of_the_cluster(observer):
    observer.store.map("flags")["dark"] = "chosen"
    with socket.create_server(("127.0.0.1", 0)) as silent:
        seeds = [f"127.0.0.1:{silent.getsockname()[1]}"]
        node = headcount.blocking.Node(cluster="test", name="late", bind="127.0.0.1:0", seeds=seeds).start()
        joining = threading.Timer(0.2, node.set_seeds, [[observer.address]])
        joining.start()
        try:
            assert node.store.map("flags").setdefault("dark", b"default") == b"chosen"
            assert node.store.map("flags").setdefault("new", b"default") == b"default"
        finally:
            joining.join()
            node.close(leave=False)


async def test_a_default_behind_a_cut_loses_to_the_value_that_it_has_missed() -> None:
    async with Cluster(3) as cluster:
        await cluster["n0"].store.complete()
        cut_off, other = (cluster[name].store.map("flags") for name in ("n0", "n1"))
        cluster.cut(["n0"])
        other["missed"] = other["plain"] = b"chosen"
        await cluster.until(lambda: cluster["n0"].doubt == "alone")
        assert cut_off.setdefault("missed", b"default") == b"default"
        cut_off["plain"] = b"later"
        cluster.heal()
        await cluster.until(lambda: cut_off.copy() == other.copy())
        assert other.copy() == {"missed": b"chosen", "plain": b"later"}
