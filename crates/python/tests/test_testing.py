"""Clusters in memory."""

import itertools
import pickle
from unittest.mock import Mock

import pytest

import headcount
from headcount.testing import BlockingCluster, Cluster


async def test_a_cut_fails_the_other_side_and_healing_fences_its_old_writes():
    async with Cluster(2) as cluster:
        n0, cache = cluster["n0"], cluster.add("cache", tags={"role": "cache"})
        await cluster.agreement()
        fence = cache.ring(role="cache").fence("key")
        cluster.cut(["cache"])
        await cluster.until(lambda: not n0.members["cache"].is_live)
        cluster.heal()
        await cluster.until(lambda: n0.ring(role="cache"))
        with pytest.raises(headcount.StaleFenceError):
            n0.ring(role="cache").check("key", fence)
    assert not n0.is_running


def test_a_killed_node_fails_and_can_restart():
    with BlockingCluster(3) as cluster:
        cluster.kill("n2")
        cluster.until(lambda: (n2 := cluster["n0"].reliability().get("n2")) and n2.failures)
        cluster.add("n2", tags={"version": "2"})
        cluster.agreement()
        assert [node.members["n2"].tags for node in cluster] == [{"version": "2"}] * 3


def test_agreement_waits_for_a_join_but_not_for_more_members(monkeypatch):
    with BlockingCluster(2, bootstrap_expect=3) as cluster:
        assert [node.doubt for node in cluster] == ["joining"] * 2
        cluster.add("n2")
        cluster.agreement()
        cluster.until(lambda: not any(node.problems() for node in cluster))
        monkeypatch.setattr(headcount.blocking.Node, "doubt", "joining")
        # As if the process stalled between all checks.
        monkeypatch.setattr(headcount.testing, "time", Mock(monotonic=itertools.count(0, 10).__next__))
        with pytest.raises(TimeoutError):
            cluster.agreement()


def test_mistakes_are_explained():
    with BlockingCluster(1) as cluster:
        with pytest.raises(headcount.ConfigError, match="kill it first"):
            cluster.add("n0")
        with pytest.raises(headcount.ConfigError, match="event_buffer"):
            cluster.add("n1", event_buffer=0)
        with pytest.raises(headcount.UnknownMemberError, match="n0"):
            cluster.cut(["n1"])
        with pytest.raises(TimeoutError, match="n0 sees"):
            cluster.until(lambda: False, timeout=0)


def test_lookups_convert_only_the_members_that_they_return(monkeypatch):
    with BlockingCluster(5) as cluster:
        node, converted, convert = cluster["n0"], [], headcount._members.member_of
        before = list(node.members)
        for module in headcount._members, headcount._ownership:
            monkeypatch.setattr(module, "member_of", lambda row: converted.append(row[0]) or convert(row))
        node.change_tags(role="cache")
        members = node.members
        assert (len(members), members["n0"].tags, members.get("n9"), 7 in members) == (
            5,
            {"role": "cache"},
            None,
            False,
        )
        assert node.ring(role="cache").owner("key") == members["n0"]
        assert list(members) == [members["n0"], *before[1:]]
        assert converted == ["n0"]
        owner = node.assignment().owner("key")
        assert converted == ["n0", owner.name]
        assert pickle.loads(pickle.dumps(members)).others() == before[1:]


def test_a_ring_is_hashed_again_only_if_other_members_own_keys():
    with BlockingCluster(2) as cluster:
        node = cluster["n0"]
        node.change_tags(role="cache")
        first = node.ring(role="cache")
        node.change_tags(load="7")
        second = node.ring(role="cache")
        assert second._native is first._native
        assert ("load" in first.owner("key").tags, second.owner("key").tags["load"]) == (False, "7")
        node.change_tags(role="web")
        assert len(node.ring(role="cache")) == 0
