"""Owners of keys."""

from dataclasses import replace

import pytest

import headcount
from headcount import Member, Ring
from support import until

MEMBERS = [Member(name, "127.0.0.1:1") for name in "abcde"]
KEYS = [f"user:{number}" for number in range(2000)]


def test_only_the_keys_of_a_lost_member_move_each_to_its_next_replica():
    before, after = Ring(MEMBERS), Ring(reversed(MEMBERS[1:]))
    moves = after.moved(KEYS, since=before)
    assert [move.key for move in moves] == [key for key in KEYS if before.owner(key).name == "a"]
    assert len(moves) == pytest.approx(len(KEYS) / 5, rel=0.15)
    assert all(before.replicas(key, 2) == [old, new] for key, old, new in moves)


@pytest.mark.parametrize("change", [{"serving": "draining"}, {"status": "failed"}, {"is_recovering": True}])
def test_a_member_that_takes_no_work_owns_nothing(change):
    ring = Ring([replace(MEMBERS[0], **change)])
    assert ring.replicas("key", 3) == []
    assert ring.moved([b"key"], since=Ring(MEMBERS[:1])) == [(b"key", MEMBERS[0], None)]
    with pytest.raises(headcount.NoOwnerError):
        ring.owner("key")


async def test_a_fence_outlives_new_tags_but_not_a_restart(start):
    a, b = await start("a"), await start("b", tags={"role": "cache"})
    before, fence = a.ring(role="cache"), b.ring(role="cache").fence("key")
    assert (len(before), len(a.ring())) == (1, 2)
    await b.change_tags(load="high")
    await until(lambda: "load" in a.members["b"].tags)
    a.ring(role="cache").check("key", fence)
    await b.close()
    await b.start()
    await until(lambda: a.members["b"] == b.own)
    assert len(a.ring(role="cache").moved(["key"], since=before)) == 1
    with pytest.raises(headcount.StaleFenceError, match=fence):
        a.ring(role="cache").check("key", fence)
