"""Key ownership that all nodes agree on."""

import signal
import time

import pytest

import headcount
from headcount.testing import BlockingCluster, Cluster
from support import until_blocking

KEYS = [f"user:{number}" for number in range(200)]


def names(members):
    return [member.name for member in members]


async def test_replicas_are_in_different_zones_and_the_same_at_all_nodes():
    async with Cluster(1) as cluster:
        for name in ["a1", "a2", "a3", "b1"]:
            cluster.add(name, zone=name[0], tags={"role": "cache"})
        cluster.add("c1", zone="c", tags={"role": "cache"}, serving="draining")
        await cluster.agreement()
        first, *others = [node.assignment(role="cache") for node in cluster]
        assert names(first.members) == ["a1", "a2", "a3", "b1"]
        assert {other.id for other in others} == {first.id} != {cluster["n0"].assignment().id}
        for key in KEYS:
            replicas = first.replicas(key, 2)
            assert {replica.zone for replica in replicas} == {"a", "b"}
            assert first.owner(key) == replicas[0] == headcount.Ring(first.members).owner(key)
            assert all(names(other.replicas(key.encode(), 2)) == names(replicas) for other in others)
        with pytest.raises(headcount.NoOwnerError):
            cluster["n0"].assignment(role="none").owner("key")
        with pytest.raises(headcount.ConfigError, match="count"):
            first.replicas("key", -1)


def test_a_broken_link_gives_no_key_two_owners():
    with BlockingCluster(5) as cluster:
        node = cluster["n0"]
        cluster.cut("n0", "n1")
        cluster.until(lambda: any(it.is_unreachable for it in node.assignment().members))
        assert [len({it.assignment().owner(key).name for it in cluster}) for key in KEYS] == [1] * len(KEYS)


async def test_the_watch_names_the_members_that_need_a_copy():
    async with Cluster(3) as cluster:
        changes = cluster["n0"].watch_assignment()
        first = await anext(changes)
        assert (len(first.old), len(first.new)) == (0, 3)
        await cluster["n2"].close()
        change = await anext(changes)
        assert (names(change.old.members), names(change.new.members)) == (["n0", "n1", "n2"], ["n0", "n1"])
        for key in KEYS:
            assert set(names(change.new_replicas(key, 2))) == {"n0", "n1"} - set(names(first.new.replicas(key, 2)))
    assert [change async for change in changes] == []


def test_a_thread_follows_the_members_with_a_tag():
    with BlockingCluster(2) as cluster:
        changes = cluster["n0"].watch_assignment(role="cache")
        cluster["n1"].change_tags(role="cache")
        assert names(next(changes).new_replicas("key", 3)) == ["n1"]


def summary(ownership):
    return sum(map(ownership.owns, KEYS)), ownership.doubt


async def until(changes, expected):
    await anext(item async for item in changes if summary(item) == expected)


async def test_the_ownership_follows_the_tagged_members_and_ends_with_no_key():
    async with Cluster(2) as cluster:
        node = cluster["n0"]
        changes = node.watch_ownership(role="worker")
        assert summary(await anext(changes)) == (0, None)
        await node.change_tags(role="worker")
        assert summary(await anext(changes)) == (len(KEYS), None)
        await cluster["n1"].change_tags(role="worker")
        shared = await anext(changes)
        assert 0 < summary(shared)[0] < len(KEYS)
        assert [shared.owns(key.encode()) for key in KEYS] == [node.owns(key, role="worker") for key in KEYS]
        with pytest.raises(headcount.ConfigError, match="go_on_alone_after"):
            node.watch_ownership(tags={}, go_on_alone_after=-1)
        with pytest.raises(headcount.ConfigError, match=r'tags=\{"role": "worker"\}.*tags=\{\}'):
            node.watch_ownership()
    assert [summary(item) async for item in changes] == [(0, "excluded")]


async def test_only_the_stream_that_goes_on_alone_takes_every_key():
    async with Cluster(2) as cluster:
        node = cluster["n0"]
        events, stopping = node.events(), node.watch_ownership(tags={})
        going_on = node.watch_ownership(tags={}, go_on_alone_after=0.2)
        cluster.cut(["n0"])
        await until(going_on, (0, "alone"))
        await until(going_on, (len(KEYS), "alone"))
        assert summary(await anext(stopping)) == (0, "alone")
        assert not any(map(node.owns, KEYS))
        changed = (event.details async for event in events if event.kind == "doubt_changed")
        assert await anext(changed) == {"doubt": "alone"}
        cluster.heal()
        assert await anext(changed) == {"doubt": None}


def test_a_thread_follows_the_ownership():
    with BlockingCluster(1) as cluster:
        assert summary(next(cluster["n0"].watch_ownership(tags={}))) == (len(KEYS), None)


def test_a_stalled_owner_is_told_of_its_loss(observer, script):
    subject = script("""
        async def main():
            async with headcount.Node(**OPTIONS, tags={"role": "w"}) as node:
                await node.wait_for(2)
                async for ownership in node.watch_ownership(role="w"):
                    print(ownership.owns("room"), flush=True)
        asyncio.run(main())
    """)
    subject.expect("True")
    time.sleep(1)
    subject.send_signal(signal.SIGSTOP)
    until_blocking(lambda: not observer.members["subject"].is_live)
    subject.send_signal(signal.SIGCONT)
    subject.expect("False")
    subject.expect("True")
