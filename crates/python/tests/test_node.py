"""Starting, members, tags and what a node reports."""

import asyncio
import dataclasses
import errno
import inspect
import json
import logging
import os
import pickle
import pydoc
import threading
from pathlib import Path

import pytest

import headcount
from headcount import Node, events
from support import first, free_address, until


async def test_a_cluster_name_is_enough_on_loopback():
    async with Node(cluster="demo") as node:
        await node.ready()
        assert str(os.getpid()) in node.name
        assert node.own.host == "127.0.0.1"
        assert (list(node.members), node.problems()) == ([node.own], [])


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
async def test_workers_with_one_ticket_share_a_host(host):
    seed = free_address()
    ticket = headcount.new_ticket(cluster="shop", seeds=[seed.replace("127.0.0.1", host)])
    async with Node(ticket=ticket) as a, Node(ticket=ticket) as b:
        assert (a.address, b.cluster) == (seed, "shop")
        assert [member.name for member in (await b.wait_for(2)).others()] == [a.name]


async def test_the_next_worker_binds_the_free_port_of_the_seed():
    options = {"cluster": "demo", "seeds": free_address(), "detection_time": 1}
    async with Node(**options) as a, Node(bind="127.0.0.1:0", **options) as b:
        await asyncio.gather(a.wait_for(2), b.wait_for(2))
        await a.close()
        async with Node(**options) as c:
            assert c.address == a.address
            assert b.name in await c.wait_for(2)


async def test_nodes_with_different_gossip_modes_form_one_cluster() -> None:
    async with (
        Node(cluster="demo", name="a", bind="127.0.0.1:0", gossip="tables", fanout=2) as a,
        Node(cluster="demo", name="b", bind="127.0.0.1:0", seeds=[a.address]) as b,
    ):
        assert "b" in await a.wait_for(2)
        assert "a" in await b.wait_for(2)


async def test_members_are_values(start):
    a, _ = await start("a"), await start("b", tags={"role": "api"}, zone="eu")
    members = a.members
    b = members["b"]
    assert repr(b) == f"<Member b {b.address} alive serving {{'role': 'api'}}>"
    assert members.serving(role="api") == members.others() == [b]
    assert "b" in members and b in members and "c" not in members
    assert {b, pickle.loads(pickle.dumps(b))} == {b}
    assert json.loads(json.dumps(dataclasses.asdict(b)))["zone"] == "eu"
    with pytest.raises(dataclasses.FrozenInstanceError):
        b.name = "c"
    with pytest.raises(TypeError, match="change_tags"):
        b.tags["role"] = "db"


async def test_watch_follows_tags_and_serving(start):
    a, b = await start("a"), await start("b", tags={"old": "1"}, serving="starting")
    watch = a.watch()
    assert not (await anext(watch))["b"].is_serving
    await b.set_tags({"x": "1", "y": "2"})
    await b.change_tags(x=None, z="3")
    await b.set_serving(headcount.Serving.SERVING)
    while not (seen := (await anext(watch))["b"]).is_serving:
        pass
    assert seen.tags == {"y": "2", "z": "3"}
    with pytest.raises(headcount.ConfigError, match="256"):
        await b.change_tags(long="x" * 300)


async def test_events_tell_a_goodbye_from_a_crash(start):
    a = await start("a")
    stream = a.events()
    assert isinstance(await anext(stream), events.Snapshot)
    b, c = await start("b"), await start("c")
    assert (await first(stream, events.Joined)).member.name == "b"
    await b.close()
    assert (await first(stream, events.Left)).member.name == "b"
    await c.close(leave=False)
    match await first(stream, events.Failed):
        case events.Failed(member, kind="failed"):
            assert (member.name, member.is_live) == ("c", False)
        case other:
            pytest.fail(repr(other))
    await until(lambda: a.health().missing == 1)


async def test_a_dead_seed_shows_in_problems_events_and_log(caplog):
    seed = free_address()
    async with Node(cluster="demo", bind="127.0.0.1:0") as node:
        stream = node.events()
        await node.set_seeds([seed])
        while (event := await anext(stream)).kind != "seed":
            pass
        assert event.details["address"] == seed
    seed = free_address()
    async with Node(cluster="demo", bind="127.0.0.1:0", seeds=[seed]) as node:
        await until(lambda: ("seed_refused", seed) in [(it.kind, it.about) for it in node.problems()])
        record, *_ = await until(lambda: [it for it in caplog.records if seed in it.getMessage()])
        assert (record.name, record.levelno, node.is_ready) == ("headcount", logging.WARNING, False)
        assert record.headcount["node"] == node.name


async def test_the_quorum_needs_most_voters(start):
    options = {"voters": ["a", "b", "c"], "detection_time": 1}
    a = await start("a", **options)
    assert not a.quorum()
    await start("b", **options)
    quorum = await until(a.quorum)
    assert (quorum.heard, quorum.of) == (2, 3)


@pytest.mark.parametrize(
    ("options", "remedy"),
    [
        ({"cluster": None}, "pass ticket="),
        ({"ticket": "nonsense"}, "ticket"),
        ({"name": ""}, "name"),
        ({"seeds": ["127.0.0.1:http"]}, "host:port"),
        ({"seeds": "http://127.0.0.1:1"}, "URL"),
        ({"bind": "127.0.0.1:9-8"}, "port range"),
        ({"bind": "127.0.0.1:0-8"}, "port range"),
        ({"bind": "0.0.0.0:0", "advertise": "127.0.0.1"}, "plain=True"),
        ({"serving": "busy"}, "draining"),
        ({"detection_time": float("nan")}, "detection_time"),
        ({"detection_time": 1e9}, "detection"),
        ({"gossip": "rumors"}, "changes or tables"),
        ({"fanout": 0}, "fanout.*1 to 64"),
        ({"fanout": -1}, "fanout"),
        ({"missing_ttl": -1}, "missing_ttl"),
        ({"event_buffer": -1}, "event_buffer"),
        ({"tags": {"port": 80}}, "tags.*int"),
        ({"voters": ["a,b,c"]}, 'write ."a", "b", "c"'),
        ({"voters": '["a","b"]'}, 'write ."a", "b"'),
        ({"voters": ["a"], "expected_size": 3}, "remove one"),
        ({"voters": ["a", "b"], "arbiter": "unused"}, "name 3"),
    ],
)
async def test_a_wrong_argument_is_named(options, remedy):
    with pytest.raises(headcount.ConfigError, match=remedy):
        await Node(**{"cluster": "demo"} | options).start()


async def test_a_string_with_commas_is_a_list(observer):
    seeds = f"{free_address()}, {observer.address}"
    async with Node(cluster="test", bind="127.0.0.1:0", seeds=seeds, voters="a, b,c") as node:
        assert node.quorum().of == 3
        await node.wait_for(2)
        await node.set_seeds(seeds)
    async with Node(ticket=headcount.new_ticket(cluster="test", seeds=seeds), bind="127.0.0.1:0") as node:
        await until(lambda: {it.about for it in node.problems()} >= set(seeds.split(", ")))


@pytest.mark.parametrize("argument", ["seeds", "voters"])
@pytest.mark.parametrize("value", [None, 3, b"a", [("a", 1)]])
async def test_a_list_of_anything_but_strings_is_refused(argument, value):
    with pytest.raises(headcount.ConfigError, match=f"{argument}: .*strings"):
        await Node(cluster="demo", **{argument: value}).start()


def test_a_tag_filter_that_can_never_match_is_refused(observer):
    members = observer.members
    for select in members.live, members.serving, members.others, observer.ring, observer.assignment:
        with pytest.raises(headcount.ConfigError, match="shard='1'"):
            select(shard=1)


async def test_a_handler_that_cannot_answer_is_refused(start, observer):
    for node, handler in (await start("a"), None), (observer, None), (observer, asyncio.sleep):
        with pytest.raises(headcount.ConfigError, match="handler"):
            node.serve("service", handler)


async def test_closing_without_a_timeout_is_a_graceful_leave(start, observer):
    a = await start("a")
    await a.set_seeds([observer.address])
    b = await start("b")
    await until(lambda: all(len(it.members.live()) == 3 for it in [a, b, observer]))
    await b.close(timeout=None)
    observer.close(timeout=None)
    await until(lambda: not a.members.others())
    assert [a.members[name].status for name in ["b", "observer"]] == ["left", "left"]


async def test_closing_during_the_start_stops_the_node():
    node = Node(cluster="demo", bind=free_address())
    for _ in range(20):
        await asyncio.gather(node.start(), node.close())
        assert not node.is_running


def test_closing_during_a_blocking_start_stops_the_node():
    node = headcount.blocking.Node(cluster="demo")
    closer, launch = threading.Thread(target=node.close), node._launch

    def interrupted(options):
        closer.start()
        node.close()  # As a signal handler would, on the thread that starts the node.
        return launch(options)

    node._launch = interrupted
    node.start()
    closer.join()
    assert not node.is_running


async def test_a_taken_port_is_an_os_error(observer):
    with pytest.raises(headcount.BindError, match="free the port") as raised:
        await Node(cluster="demo", bind=observer.address).start()
    assert raised.value.errno == errno.EADDRINUSE


async def test_a_node_runs_once_at_a_time():
    node = Node(cluster="demo", bind=free_address())
    with pytest.raises(headcount.NotRunningError, match="start"):
        node.watch()
    for _ in range(2):
        started, refused = await asyncio.gather(node.start(), node.start(), return_exceptions=True)
        assert started is node and "close it first" in str(refused)
        await node.close()
        with pytest.raises(headcount.NotRunningError):
            node.store.set("key", "value")
    await node.close()


def test_the_stub_matches_the_native_module(python):
    stubtest = python("-m", "mypy.stubtest", "headcount._native")
    assert "Success" in stubtest.stdout.read()


def test_the_package_has_types_and_help():
    assert (Path(headcount.__file__).parent / "py.typed").exists()
    for node in Node, headcount.blocking.Node:
        text = pydoc.render_doc(node)
        assert [name for name in inspect.signature(node).parameters if f"    {name}: " not in text] == []
    assert {name for name in set(dir(Node)) ^ set(dir(headcount.blocking.Node)) if name[0] != "_"} == {"run_jobs"}


async def test_no_error_quotes_a_misplaced_ticket():
    ticket = headcount.new_ticket(cluster="c", seeds=["127.0.0.1:9"])
    for arguments in ({"seeds": [ticket, 1]}, {"gossip": ticket}, {"seeds": f"{ticket}:x"}):
        with pytest.raises(headcount.ConfigError) as error:
            async with Node(cluster="c", **arguments):
                pass
        assert "[secret]" in str(error.value)
        assert ticket[10:30] not in repr(error.value)
