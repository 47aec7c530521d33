"""One leader at a time."""

import asyncio

import pytest

import headcount
from support import until, until_blocking


@pytest.fixture
async def voter(start, tmp_path):
    return await start("voter", voters=["voter"], arbiter=tmp_path)


async def test_leaders_take_turns_with_growing_tokens(start, voter):
    nodes, log = [voter, await start("a", voters=["voter"])], []

    async def work(node):
        async with node.lead("billing", lease=10) as seat:
            log.append(seat.token())
            await until(lambda: all(it.leader("billing") == ("billing", node.name, seat.token()) for it in nodes))
            log.append(seat.token())
        with pytest.raises(headcount.SeatLostError):
            seat.token()

    await asyncio.gather(*map(work, nodes))
    assert log[0] == log[1] < log[2] == log[3]


async def test_the_block_is_cancelled_when_the_voters_are_gone(start, voter):
    a = await start("a", voters=["voter"])
    with pytest.raises(headcount.SeatLostError, match="did not renew"):
        async with a.lead("billing", lease=1):
            await voter.close(leave=False)
            await asyncio.Future()
    assert asyncio.current_task().cancelling() == 0


async def test_the_block_is_cancelled_when_the_node_stops(voter):
    with pytest.raises(headcount.SeatLostError, match="stopped"):
        async with voter.lead("billing", lease=600):
            await voter.close()
            await asyncio.Future()


@pytest.mark.parametrize("error", [TimeoutError, asyncio.CancelledError])
async def test_errors_of_the_block_pass_and_free_the_seat(voter, error):
    for _ in range(2):
        with pytest.raises(error):
            async with voter.lead("billing", lease=600):
                raise error


async def test_a_voter_restarts_in_its_process(voter):
    tokens = set()
    for _ in range(3):
        async with voter.lead("billing", lease=10) as seat:
            tokens.add(seat.token())
        await voter.close()
        await voter.start()
    assert len(tokens) == 3


def test_a_blocking_leader_hears_that_it_must_resign(tmp_path):
    with headcount.blocking.Node(cluster="test", name="a", voters=["a"], arbiter=tmp_path) as node:
        with node.lead("billing", lease=6) as seat:
            assert not seat.must_stop()
            assert node.ask_to_resign("billing").token == seat.token()
            assert seat.must_stop(timeout=None) and seat.must_stop()
        until_blocking(lambda: node.leader("billing") is None)


async def test_a_hopeless_campaign_fails_at_once(start, voter):
    a = await start("a")
    for attempt, remedy in (a.lead("g"), "voters="), (voter.lead(""), "group"), (voter.lead("g", lease=0), "lease"):
        with pytest.raises(headcount.ConfigError, match=remedy):
            await attempt.__aenter__()
