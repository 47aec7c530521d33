"""Key ownership that all nodes agree on."""

import pytest

import headcount
from headcount.testing import BlockingCluster, Cluster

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
