"""One leader at a time."""

import asyncio
import json
import subprocess
import time
from contextlib import suppress

import pytest

import headcount
from headcount.testing import BlockingCluster, Cluster
from support import REPOSITORY, until, until_blocking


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


async def test_a_campaign_with_a_misspelt_voter_is_a_problem_and_ends_with_its_node(start):
    a = await start("a", voters=["misspelt"])
    campaign = asyncio.create_task(a.lead("billing").__aenter__())
    await until(lambda: any(problem.kind == "cannot_lead" for problem in a.problems()))
    await a.close()
    with pytest.raises(headcount.NotRunningError):
        await campaign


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


async def test_a_cancelled_start_leaves_no_voter_running(tmp_path, monkeypatch):
    options = {"cluster": "test", "name": "a", "voters": "a", "arbiter": tmp_path}
    with monkeypatch.context() as patch:
        # The task never learns of the start. On a busy machine, the start could end before the task first waits.
        patch.setattr("headcount._wait.take", lambda _: asyncio.Future())
        starting = asyncio.create_task(headcount.Node(**options).start())
        await asyncio.sleep(0)
    time.sleep(0.5)  # The node starts meanwhile.
    starting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await starting
    async with headcount.Node(**options) as successor:
        assert successor.is_running


async def test_another_candidate_leads_after_a_resignation(start, voter):
    nodes, leaders = [voter, await start("a", voters="voter")], asyncio.Queue()

    async def compete(node):
        while True:
            with suppress(headcount.SeatLostError):
                async with node.lead("billing", lease=3):
                    leaders.put_nowait(node.name)
                    await asyncio.Future()

    def knows_a_rival(node, leader):
        return any(it.member != leader and it.value != b"resigned" for it in node.store.prefix("candidate/"))

    async with asyncio.TaskGroup() as tasks:
        candidates = [tasks.create_task(compete(node)) for node in nodes]
        names = [await leaders.get()]
        for _ in range(2):
            # A leader can make way only for the candidates that it knows.
            await until(lambda: all(knows_a_rival(node, names[-1]) for node in nodes))
            await until(lambda: (leader := voter.leader("billing")) and leader.member == names[-1])
            voter.ask_to_resign("billing")
            names.append(await leaders.get())
        for candidate in candidates:
            candidate.cancel()
    assert names[0] != names[1] != names[2]


async def test_voters_publish_that_a_group_is_paused(tmp_path):
    # Only an agent can pause a group. These logs have one, and `headcount leaders` reads the key.
    logs = REPOSITORY / "tests/released/files/0.1.1/arbiters.tar.gz"
    subprocess.run(["tar", "xf", logs, "-C", tmp_path], check=True)
    async with Cluster(1, voters=["r1", "r2", "r3"]) as cluster:
        for name in ["r1", "r2", "r3"]:
            cluster.add(name, arbiter=tmp_path / name / "arbiter")
        store = cluster["n0"].store
        await cluster.until(lambda: any(json.loads(it.value)["is_paused"] for it in store.prefix("ledger/db")))


def test_a_leader_that_is_cut_off_stops_before_the_next_begins(tmp_path):
    with BlockingCluster(voters="voter") as cluster:
        voter, a = cluster.add("voter", arbiter=tmp_path), cluster.add("a")
        cluster.agreement()
        with a.lead("billing", lease=1) as old:
            token = old.token()
            cluster.cut("a")
            with voter.lead("billing", lease=10, timeout=20) as new:
                with pytest.raises(headcount.SeatLostError):
                    old.token()
                assert new.token() > token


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
