"""Keys, shared maps and messages."""

import asyncio
from contextlib import nullcontext

import pytest

import headcount
import headcount.blocking
from headcount.store import Deleted, Entry, Message, Missed, Reset
from headcount.testing import Cluster
from support import first, until


async def test_keys_follow_their_member(start):
    a, b = await start("a"), await start("b")
    changes = a.store.watch("shards/")
    b.store.write({"shards/7": "ready", "other": bytearray(b"\xff")})
    assert await anext(changes) == Entry("b", "shards/7", b"ready")
    assert a.store.get(a.members["b"], "other") == b"\xff"
    b.store.delete("shards/7")
    assert await anext(changes) == Deleted("b", "shards/7")
    assert await b.store.spread(b.store.set("shards/8", b""), timeout=120) == []
    assert [await anext(changes)] == a.store.prefix("shards/") == [Entry("b", "shards/8", b"")]
    await b.close()
    assert await anext(changes) == Reset("b")


async def test_a_key_expires(observer):
    observer.store.set("long", "1", ttl=1e9)
    observer.store.set("short", "1", ttl=0.01)
    await until(lambda: observer.store.get("observer", "short") is None)
    assert observer.store.get("observer", "long") == b"1"


async def test_a_shared_map_is_a_dict_that_outlives_its_writer(start):
    a, b = await start("a"), await start("b")
    flags = a.store.map("flags")
    changes = flags.watch()
    b.store.map("flags")["dark"] = "on"
    assert await anext(changes) == ("dark", b"on")
    await b.close()
    assert flags == {"dark": b"on"}
    assert flags.pop("dark") == b"on"
    assert await anext(changes) == ("dark", None)
    with pytest.raises(KeyError):
        del flags["dark"]


async def test_messages_arrive_in_order(start):
    a, b = await start("a"), await start("b")
    news = a.store.subscribe("news")
    for text in "123":
        b.store.publish("news", text)
    assert [await first(news, Message | Missed) for _ in range(3)] == [Message("b", it) for it in (b"1", b"2", b"3")]


def test_wrong_writes_name_the_remedy(observer):
    with pytest.raises(headcount.LimitError, match="split it"):
        observer.store.set("key", bytes(2 << 20))
    with pytest.raises(TypeError, match="encode it"):
        observer.store.set("key", 5)
    with pytest.raises(headcount.ConfigError, match="ttl"):
        observer.store.set("key", "", ttl=float("inf"))
    assert observer.store.prefix() == []


async def test_close_reports_whether_the_last_key_has_arrived() -> None:
    async with Cluster(3) as cluster:
        connected, cut_off = cluster["n0"], cluster["n1"]
        connected.store.set("position", "final")
        await connected.close()
        assert connected.writes_delivered
        cluster.cut(["n1"], ["n2"])
        cut_off.store.set("position", "final")
        await cut_off.close()
        assert not cut_off.writes_delivered


async def test_a_closed_node_refuses_writes() -> None:
    async with Cluster(1) as cluster:
        store = cluster["n0"].store
        flags = store.map("flags")
    for write in (store.set, store.publish, flags.__setitem__):
        with pytest.raises(headcount.NotRunningError):
            write("key", "value")


async def test_a_map_lists_a_prefix_its_keys_and_its_length() -> None:
    async with Cluster(1) as cluster:
        jobs = cluster["n0"].store.map("jobs")
        jobs.update({"b/2": b"y", "a": b"", "b/1": b"x", "c": b"z"})
        del jobs["c"]
        assert list(jobs.prefix("b/").items()) == [("b/1", b"x"), ("b/2", b"y")]
        assert (list(jobs.keys()), len(jobs), jobs.prefix("c")) == (["a", "b/1", "b/2"], 3, {})


async def test_delete_removes_an_entry_that_is_on_its_way_and_pop_does_not() -> None:
    async with Cluster(3) as cluster:
        maps = [cluster[name].store.map("checks") for name in ("n0", "n1", "n2")]
        cluster.cut(["n1"])
        maps[0]["a"] = maps[0]["b"] = "up"
        await maps[0].delivered()
        await asyncio.sleep(0.01)
        maps[1].delete("a")
        maps[1].pop("b", None)
        cluster.heal()
        await cluster.until(lambda: all(list(entries) == ["b"] for entries in maps))


@pytest.mark.parametrize("saves", [True, False])
def test_a_sole_node_delivers_to_its_file_and_restores_it(tmp_path, saves):
    def node():
        options = {"state_file": tmp_path / "state", "save_maps": saves}
        return headcount.blocking.Node(cluster="test", name="a", bind="127.0.0.1:0", **options)

    with node() as first:
        flags = first.store.map("flags")
        flags["dark"] = "on"
        with nullcontext() if saves else pytest.raises(headcount.DeliveryError, match="saves no maps"):
            flags.delivered()
        assert (tmp_path / "state.maps").exists() == saves
    with node() as second:
        second.store.complete(timeout=30)
        assert second.catching_up() is None
        assert second.store.map("flags").get("dark") == (b"on" if saves else None)


async def test_a_write_just_before_the_close_arrives(observer):
    for number in range(5):
        async with headcount.Node(cluster="test", seeds=[observer.address]) as node:
            node.store.map("jobs")[str(number)] = "daily"
        assert node.writes_delivered
    assert len(observer.store.map("jobs")) == 5


@pytest.mark.parametrize("node_type", [headcount.Node, headcount.blocking.Node])
def test_close_has_the_deadline_of_an_agent(node_type):
    assert node_type.close.__kwdefaults__["timeout"] == 33


async def test_a_new_node_is_ready_with_the_data_and_gets_no_old_message(observer):
    observer.store.map("flags")["dark"] = "on"
    observer.store.publish("orders", "old")
    await asyncio.sleep(6)  # Until then, the cluster counts as new.
    async with headcount.Node(cluster="test", seeds=[observer.address]) as node:
        messages = node.store.subscribe("orders")
        await node.ready_with_data()
        assert node.store.map("flags")["dark"] == b"on"
        observer.store.publish("orders", "new")
        assert [await anext(messages), await anext(messages)] == [Missed("observer", 1), Message("observer", b"new")]
    with headcount.blocking.Node(cluster="test", seeds=[observer.address]) as blocking:
        blocking.ready_with_data(timeout=60)
        assert blocking.store.map("flags")["dark"] == b"on"


async def test_a_lifetime_of_zero_is_refused(start):
    node = await start("a")
    with pytest.raises(headcount.ConfigError, match="would keep no entry"):
        node.store.map("m", lifetime=0)
