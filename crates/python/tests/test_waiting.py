"""Cancellation, event loops and threads."""

import asyncio
import gc
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, suppress

import pytest
import uvloop

import headcount
from headcount import events
from support import first, free_address, until


async def test_a_cancelled_reader_loses_nothing(start):
    node = await start("a")
    changes, seen, timeouts = node.store.watch(), [], 0

    async def write():
        await until(lambda: timeouts)
        for number in range(300):
            await asyncio.to_thread(node.store.set, f"{number:03}", "")
            await asyncio.sleep(number % 3 / 1000)

    writer = asyncio.create_task(write())
    while len(seen) < 300:
        try:
            seen.append(int((await asyncio.wait_for(anext(changes), 0.001)).key))
        except TimeoutError:
            timeouts += 1
    await writer
    assert sorted(seen) == list(range(300))


async def test_a_slow_reader_gets_a_gap_with_the_members(start):
    a = await start("a", event_buffer=1)
    stream = a.events()
    await anext(stream)
    for name in "bcd":
        await start(name)
    gap = await first(stream, events.Gap)
    assert gap.missed >= 2 and len(gap.members) == 4


async def test_closing_a_node_ends_all_that_wait(start):
    node = await start("a")

    async def drain(stream):
        return [item async for item in stream]

    shared = node.events()
    streams = [shared, shared, node.watch(), node.store.watch(), node.store.subscribe("topic")]
    readers, waiter = asyncio.gather(*map(drain, streams)), asyncio.create_task(node.wait_for(2))
    await asyncio.sleep(0)
    await node.close()
    await readers
    with pytest.raises(headcount.NotRunningError):
        await waiter


async def test_aclosing_ends_a_stream_also_for_a_waiting_reader(start):
    node = await start("a")
    async with aclosing(node.store.subscribe("topic")) as messages:
        reader = asyncio.ensure_future(anext(messages, "ended"))
        await asyncio.sleep(0)
    assert await reader == "ended"
    await messages.aclose()
    node.store.publish("topic", "late")
    assert [message async for message in messages] == []


async def test_a_cancelled_close_still_says_goodbye(start):
    a, b = await start("a"), await start("b")
    with suppress(TimeoutError):
        async with asyncio.timeout(0):
            await b.close()
    await until(lambda: not b.is_running and not a.members["b"].is_live)
    assert a.members["b"].status == "left"


def test_event_loops_take_turns_and_leave_no_descriptors():
    node = asyncio.run(headcount.Node(cluster="demo").start())
    changes = node.store.watch()

    async def round_trip(key):
        asyncio.get_running_loop().call_soon(node.store.set, key, "")
        return (await anext(changes)).key

    gc.collect()
    before = len(os.listdir("/dev/fd"))
    for number, run in enumerate([asyncio.run, uvloop.run] * 15):
        assert run(round_trip(str(number))) == str(number)
    gc.collect()
    assert len(os.listdir("/dev/fd")) < before + 10
    asyncio.run(node.close())


def test_threads_share_a_stream(observer):
    changes = observer.store.watch()
    with ThreadPoolExecutor(4) as pool:
        taken = [pool.submit(changes.get, 120) for _ in range(200)]
        for number in range(200):
            observer.store.set(str(number), "")
        assert sorted(int(each.result().key) for each in taken) == list(range(200))
        rest = pool.submit(list, changes)
        changes.close()
        assert rest.result() == []


def test_blocking_calls_time_out(observer):
    with pytest.raises(TimeoutError):
        observer.wait_for(2, timeout=0.01)
    with pytest.raises(TimeoutError):
        observer.store.watch().get(timeout=0)


async def test_a_cancelled_start_leaves_the_cluster_and_frees_its_port_for_the_next(start, monkeypatch):
    a = await start("a")
    b = headcount.Node(cluster="test", name="b", bind=free_address(), seeds=[a.address])
    events = a.events()
    with monkeypatch.context() as patch:
        # The task never learns of the start.
        patch.setattr("headcount._wait.take", lambda _: asyncio.Future())
        starting = asyncio.create_task(b.start())
        await asyncio.sleep(0)
    await a.wait_for(2)
    starting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await starting
    async with b:
        async for event in events:
            if event.kind in ("left", "failed", "restarted"):
                break
    assert event.kind == "left"
