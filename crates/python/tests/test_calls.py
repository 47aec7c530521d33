"""Calls between members."""

import asyncio
import gc
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import headcount


async def test_handlers_run_at_the_same_time(start):
    a, b = await start("a"), await start("b")
    barrier = asyncio.Barrier(3)

    async def greet(call):
        await barrier.wait()
        return f"{call.body.decode()} from {call.caller}"

    b.serve("greet", greet)
    await asyncio.sleep(0)
    gc.collect()
    answers = await asyncio.gather(*(a.call(a.members["b"], "greet", text) for text in "123"))
    assert answers == [b"1 from a", b"2 from a", b"3 from a"]
    b.serve("greet", lambda call: None)
    assert await a.call("b", "greet") == b""


async def test_a_burst_of_calls_is_answered(start):
    a, b = await start("a"), await start("b")
    b.serve("echo", lambda call: call.body)
    bodies = [b"%d" % number for number in range(300)]
    assert await asyncio.gather(*(a.call("b", "echo", body) for body in bodies)) == bodies


async def test_each_failure_has_its_exception(start, caplog):
    a, b = await start("a"), await start("b")
    b.serve("number", lambda call: str(int(call.body)))
    with pytest.raises(headcount.ServiceError, match="ValueError"):
        await a.call("b", "number", "x")
    assert "Traceback" in caplog.text
    assert await a.call("b", "number", "07") == b"7"
    with pytest.raises(headcount.UnknownServiceError):
        await a.call("b", "other")
    with pytest.raises(headcount.UnknownMemberError):
        await a.call("c", "number")
    await b.close()
    with pytest.raises(headcount.NoAnswerError):
        await a.call("b", "number")


async def test_a_handler_is_cancelled_when_its_answer_cannot_be_sent(start):
    a, b = await start("a"), await start("b")
    steps = asyncio.Queue()

    async def hang(call):
        try:
            steps.put_nowait("began")
            await asyncio.Future()
        finally:
            steps.put_nowait("ended")

    b.serve("hang", hang)
    call = asyncio.create_task(a.call("b", "hang"))
    assert await steps.get() == "began"
    await b.close()
    assert await steps.get() == "ended"
    with pytest.raises(headcount.NoAnswerError):
        await call


def test_blocking_handlers_run_on_threads_that_end_with_the_node(observer):
    barrier, threads = threading.Barrier(2), set()
    observer.serve("meet", lambda call: threads.add(threading.current_thread()) or str(barrier.wait()), threads=2)
    with ThreadPoolExecutor(2) as pool:
        assert set(pool.map(observer.call, ["observer"] * 2, ["meet"] * 2)) == {b"0", b"1"}
    observer.close()
    for thread in threads:
        thread.join()
