"""Calls between members."""

import asyncio
import gc
import logging
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import headcount
from support import until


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


async def test_an_error_tells_whether_the_handler_may_have_run(start):
    a, b, dead = await start("a"), await start("b"), await start("dead")
    await dead.close()
    b.serve("number", lambda call: str(int(call.body)))
    errors = await a.call_all(["b", "dead", "nobody"], "number", "x", timeout=60)
    assert {name: error.may_have_run for name, error in errors.items()} == {"b": True, "dead": False, "nobody": False}
    for service, body in [("number", bytes(5 << 20)), ("other", b"")]:
        with pytest.raises(headcount.CallError) as raised:
            await a.call("b", service, body)
        assert not raised.value.may_have_run


async def test_close_waits_for_a_handler_whose_caller_has_given_up_and_delivers_its_write(start):
    a, b = await start("a"), await start("b")
    began, may_finish = asyncio.Event(), asyncio.Event()

    async def work(call):
        began.set()
        await may_finish.wait()
        b.store.map("done")["work"] = "yes"

    b.serve("work", work)
    call = asyncio.create_task(b.call("b", "work"))
    await began.wait()
    call.cancel()
    closed = asyncio.create_task(b.close(timeout=60))
    await asyncio.wait([closed], timeout=0.2)
    may_finish.set()
    await closed
    assert b.writes_delivered and not a.writes_delivered
    assert a.store.map("done")["work"] == b"yes"


async def test_a_service_goes_on_if_its_failure_cannot_be_logged(start, monkeypatch):
    a = await start("a")
    a.serve("number", lambda call: str(int(call.body)))
    with monkeypatch.context() as patch:
        patch.setattr(logging.getLogger("headcount"), "filters", [lambda record: 1 / 0])
        with pytest.raises(headcount.ServiceError, match="ValueError"):
            await a.call("a", "number", "x")
    assert await a.call("a", "number", "07") == b"7"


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


async def test_a_call_to_all_has_one_result_per_member(start):
    a, b, c, _ = [await start(name) for name in "abcd"]
    a.serve("name", lambda call: b"a" + call.body)
    b.serve("name", lambda call: b"b" + call.body)
    c.serve("name", lambda call: 1 / 0)
    # The test would time out if this waited for its deadline.
    results = await a.call_all([*a.members.serving(), "b", "e"], "name", "!", timeout=3600)
    assert {name: it if isinstance(it, bytes) else type(it) for name, it in results.items()} == {
        "a": b"a!",
        "b": b"b!",
        "c": headcount.ServiceError,
        "d": headcount.UnknownServiceError,
        "e": headcount.UnknownMemberError,
    }
    assert await a.call_all([], "name") == {}


def test_a_call_to_all_ends_at_its_deadline(observer):
    release = threading.Event()
    observer.serve("wait", lambda call: str(release.wait()))
    assert isinstance(observer.call_all("observer", "wait", timeout=0.05)["observer"], headcount.NoAnswerError)
    release.set()
    assert observer.call_all(observer.members, "wait", timeout=120) == {"observer": b"True"}


async def test_a_call_to_each_yields_the_results_as_they_arrive(start):
    a, b, c = [await start(name) for name in "abc"]
    release = asyncio.Event()

    async def stalled(call):
        await release.wait()
        return "late"

    b.serve("get", stalled)
    c.serve("get", lambda call: call.body)
    results = a.call_each(["b", "c", "nobody"], "get", "early", timeout=3600)
    name, error = await anext(results)
    assert name == "nobody" and isinstance(error, headcount.UnknownMemberError)
    assert await anext(results) == ("c", b"early")
    release.set()
    assert [result async for result in results] == [("b", b"late")]


async def test_the_calls_to_each_go_on_after_their_stream_is_closed(start):
    a, b = await start("a"), await start("b")
    received = []
    b.serve("put", lambda call: received.append(call.body))
    a.call_each("b", "put", "value", timeout=3600).close()
    await until(lambda: received == [b"value"])


def test_a_call_to_each_works_in_a_thread_and_raises_once_the_node_stops(observer):
    release = threading.Event()
    observer.serve("echo", lambda call: call.body)
    observer.serve("wait", lambda call: str(release.wait()))
    assert list(observer.call_each("observer", "echo", "x", timeout=120)) == [("observer", b"x")]
    results = observer.call_each("observer", "wait", timeout=3600)
    observer.close(leave=False)
    with pytest.raises(headcount.NotRunningError):
        next(results)
    release.set()


async def test_stuck_calls_delay_no_other_service_and_further_ones_are_overloaded(start):
    a, b = await start("a"), await start("b")
    release, running = asyncio.Event(), []

    async def stuck(call):
        running.append(call)
        await release.wait()

    b.serve("stuck", stuck)
    b.serve("echo", lambda call: call.body)
    calls = asyncio.gather(*(a.call("b", "stuck") for _ in range(200)))
    await until(lambda: len(running) >= 128 or calls.done())
    assert await a.call("b", "echo", "hello") == b"hello"
    error = (await a.call_all("b", "stuck", timeout=0.05))["b"]
    assert isinstance(error, headcount.OverloadedError) and isinstance(error, headcount.NoAnswerError)
    release.set()
    assert await calls == [b""] * 200


@pytest.mark.parametrize("method", ["call", "call_all", "call_each"])
async def test_handlers_that_call_back_do_not_deadlock(start, method):
    a, b = await start("a"), await start("b")

    def forward(node, peer):
        async def handler(call):
            if not call.body:
                return "done"
            if method == "call_each":
                return (await anext(node.call_each(peer, "forward", call.body[1:], timeout=60)))[1]
            if method == "call_all":
                return (await node.call_all(peer, "forward", call.body[1:], timeout=60))[peer]
            return await node.call(peer, "forward", call.body[1:])

        node.serve("forward", handler)

    forward(a, "b")
    forward(b, "a")
    calls = [node.call(peer, "forward", ".") for node, peer in [(a, "b"), (b, "a")] for _ in range(140)]
    assert await asyncio.gather(*calls) == [b"done"] * 280
