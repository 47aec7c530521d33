"""The snippets of the manual, run from the text of their pages."""

import asyncio
import contextlib
import json
import logging
import os
import re
import signal
import socket
from collections.abc import AsyncIterator, Callable, Coroutine
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import headcount
from headcount.testing import Cluster
from snippets import Snippet, in_guide, in_readme, on_page, seeds_in_guide
from support import EXAMPLES, GUIDE, README, REPOSITORY, free_address, http, until, until_blocking

MODULES = {module.__name__: module for module in (asyncio, contextlib, headcount, json, logging, os, signal, socket)}
NEEDS_A_TEST = re.compile(
    r"\b(Node|\w*Cluster)\(|\.(start|lead|run_jobs|events|watch\w*)\(|\basync for\b|\bin \S+\.(subscribe|call_each)\("
)
RUN: set[Snippet] = set()

Spawn = Callable[[Coroutine[Any, Any, object]], asyncio.Task[object]]


def runs(**snippets: Snippet) -> pytest.MarkDecorator:
    """Give a test these snippets as arguments, and record that they are run."""
    RUN.update(snippets.values())
    return pytest.mark.parametrize(list(snippets), [pytest.param(*snippets.values(), id="page")])


def untested(page: Path) -> list[Snippet]:
    needy = [snippet for snippet in on_page(page) if NEEDS_A_TEST.search(snippet.code)]
    return [snippet for snippet in needy if snippet not in RUN and not snippet.is_excerpt]


@pytest.fixture
async def spawn() -> AsyncIterator[Spawn]:
    """Starts tasks that end with the test."""
    tasks: list[asyncio.Task[object]] = []

    def spawn(coroutine: Coroutine[Any, Any, object]) -> asyncio.Task[object]:
        tasks.append(asyncio.create_task(coroutine))
        return tasks[-1]

    yield spawn
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def test_a_snippet_that_starts_a_node_or_follows_a_stream_is_run_or_is_an_excerpt() -> None:
    patterns = "*.md", "docs/**/*.md", "deploy/**/*.md", "crates/*/*.md"
    pages = [page for pattern in patterns for page in REPOSITORY.glob(pattern)]
    assert GUIDE in pages
    refused = [f"{snippet.page}: {snippet.heading}" for page in pages for snippet in untested(page)]
    assert not refused, "run each in a test with @runs, or put <!-- excerpt of PATH --> above it"


@pytest.mark.parametrize("code", ["headcount.Node()", "for it in node.events(): ...", "with node.lead('a'): ..."])
def test_a_new_snippet_is_refused_unless_it_is_an_excerpt(tmp_path: Path, code: str) -> None:
    page = tmp_path / "page.md"
    block = f"```python\n# A comment\n{code}\n```\n"
    page.write_text(f"# New\n\n{block}\n# Copied\n\n<!-- excerpt of example.py -->\n{block}")
    assert [snippet.heading for snippet in untested(page)] == ["New"]


def test_recipes_for_several_hosts_use_a_dns_seed_and_can_start_a_cluster() -> None:
    """life_cycle.py shows what happens otherwise, but takes minutes."""
    (seed,) = seeds_in_guide()
    assert seed[0].isalpha()
    recipes = [snippet.code for snippet in on_page(GUIDE) + on_page(README)]
    recipes += [path.read_text() for path in EXAMPLES.glob("*.py")]
    assert [code for code in recipes if "ticket=" in code and "bootstrap_expect=1" not in code] == []


@runs(guide=in_guide("Python"), readme=on_page(README)[0])
def test_the_first_program_prints_its_peers(python: Any, guide: Snippet, readme: Snippet) -> None:
    seed = free_address()
    with headcount.blocking.Node(cluster="demo", name="first", bind=seed):
        for terminal in [python("-c", program.replace("127.0.0.1:7946", seed).code) for program in (guide, readme)]:
            terminal.expect("first")


@runs(service=in_guide("A service on several hosts"))
def test_a_service_leaves_gracefully_on_sigterm(python: Any, service: Snippet) -> None:
    ticket = headcount.new_ticket(cluster="shop", seeds=[free_address()])
    with headcount.blocking.Node(ticket=ticket) as peer:
        for url in "http://old", "http://new":
            process = python("-c", service.code, HEADCOUNT_TICKET=ticket, URL=url)
            process.expect(url)
            until_blocking(lambda: peer.members.others())
            process.terminate()
            assert process.wait() == 0
            until_blocking(lambda: not peer.members.others())
        assert [member.status for member in peer.members if member.name != peer.name] == ["left", "left"]
        assert peer.health().missing == 0


@runs(loop=in_guide("Events"))
async def test_the_event_loop_sees_every_end_of_a_process_and_of_a_doubt(spawn: Spawn, loop: Snippet) -> None:
    async with Cluster(6) as cluster:
        said: list[str] = []
        spawn(loop.run(**MODULES, node=cluster["n0"], print=said.append))
        await until(lambda: said)

        await cluster["n5"].close()
        await cluster.until(lambda: "move the work of n5" in said)
        cluster.kill("n4")
        cluster.add("n4")
        await cluster.until(lambda: "move the work of n4" in said)
        cluster.kill("n3")
        await cluster.until(lambda: "move the work of n3" in said)

        cluster.cut(["n0"])
        await cluster.until(lambda: "pause: this node is alone" in said)
        said.clear()
        cluster.heal()
        await cluster.until(lambda: "resume" in said)


@runs(restart=in_readme("Saved maps"))
async def test_a_default_does_not_replace_the_value_of_the_cluster(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, restart: Snippet
) -> None:
    ticket = headcount.new_ticket(cluster="shop", seeds=[free_address()])
    monkeypatch.setenv("HEADCOUNT_TICKET", ticket)
    restart = restart.replace("/var/lib/shop", str(tmp_path))
    async with headcount.Node(ticket=ticket) as peer:
        peer.store.map("flags")["dark"] = "on"
        for _ in range(2):
            names = await restart.run(**MODULES)
            assert names["node"].store.map("flags")["dark"] == b"on"


@runs(calls=in_guide("Key-value store, messages and calls"), keys=in_readme("Replicated keys"))
async def test_the_short_snippets_work(calls: Snippet, keys: Snippet) -> None:
    async with Cluster(2, tags={"role": "cache"}) as cluster:
        await calls.run(node=cluster["n0"])
        await cluster.until(lambda: cluster["n1"].store.map("flags").get("dark") == b"on")
        assert sorted([(await keys.run(node=node))["is_mine"] for node in cluster]) == [False, True]


@runs(hand_over=in_readme("Replicated keys", 1))
async def test_the_hand_over_loses_no_key_to_a_slow_start(
    monkeypatch: pytest.MonkeyPatch, spawn: Spawn, hand_over: Snippet
) -> None:
    monkeypatch.setenv("HEADCOUNT_TICKET", "unused")
    expected = {f"key{number}": "value" for number in range(100)}
    async with Cluster() as cluster:

        def start(name: str, values: dict[str, str]) -> None:
            @contextlib.asynccontextmanager
            async def slow_node(ticket: str, **options: Any) -> AsyncIterator[headcount.Node]:
                node = cluster.add(name, **options)
                await cluster.agreement()
                await asyncio.sleep(0.1)  # Peers that see a serving member send its keys meanwhile.
                yield node

            spawn(hand_over.run(**MODULES | {"headcount": SimpleNamespace(Node=slow_node)}, values=values))

        start("v1", dict(expected))
        await cluster.until(lambda: any(node.assignment(role="cache") for node in cluster))
        for old, new in ("v1", "v2"), ("v2", "v3"):
            received: dict[str, str] = {}
            start(new, received)
            await cluster.until(lambda received=received: received == expected)
            await cluster[old].close()


@runs(jobs=in_guide("One task for each owned key"))
def test_the_jobs_run_until_sigterm(script: Any, observer: headcount.blocking.Node, jobs: Snippet) -> None:
    body = "".join(f"        {line}\n" for line in jobs.code.splitlines())
    start = "async with headcount.Node(**OPTIONS, tags={'role': 'worker'}) as node:"
    worker = script(f"import signal\nasync def main():\n    {start}\n{body}asyncio.run(main())")
    keys: set[str] = set()
    while keys != {"mail", "reports", "backups"}:
        keys.add(worker.expect("working on").split()[-1])
    worker.terminate()
    assert worker.wait() == 0
    until_blocking(lambda: observer.members["subject"].status == "left")


@runs(leader=in_guide("Leader election"))
async def test_a_leader_stays_after_its_work_ends_or_fails(spawn: Spawn, tmp_path: Path, leader: Snippet) -> None:
    charges: list[tuple[str, int]] = []
    leader = leader.replace("sleep(60)", "sleep(0.01)")

    def compete(node: headcount.Node) -> asyncio.Task[object]:
        async def charge(fencing_token: int) -> None:
            charges.append((node.name, fencing_token))
            if len(charges) == 2:
                raise ConnectionError("the database is down")

        return spawn(leader.run(**MODULES, node=node, charge_unpaid_invoices=charge))

    async with Cluster(voters=["voter"]) as cluster:
        cluster.add("voter", arbiter=tmp_path)
        tasks = {name: compete(cluster.add(name)) for name in "ab"}
        await cluster.until(lambda: len(charges) >= 5)
        ((first, token),) = set(charges[:5])

        await cluster[first].close()
        with pytest.raises(headcount.NotRunningError):
            await tasks[first]
        await cluster.until(lambda: charges[-1][1] > token)

        second, token = charges[-1]
        await cluster.until(lambda: cluster["voter"].leader("billing") == ("billing", second, token))
        cluster["voter"].ask_to_resign("billing")
        await cluster.until(lambda: charges[-1][1] > token)


@runs(app=in_guide("Flask, Django and Celery"), hook=in_guide("Flask, Django and Celery", -1))
def test_the_gunicorn_hook_starts_the_node_of_the_application(
    python: Any, tmp_path: Path, app: Snippet, hook: Snippet
) -> None:
    view = "def app(environ, respond):\n    respond('200 OK', [])\n    return [node.cluster.encode()]\n"
    (tmp_path / "app.py").write_text(f"import os, headcount\n{app.code}{view}")
    (tmp_path / "gunicorn.conf.py").write_text(f"import os, headcount\n{hook.code}")
    address = free_address()
    ticket = headcount.new_ticket(cluster="shop", seeds=[free_address()])
    options = "--chdir", tmp_path, "--config", tmp_path / "gunicorn.conf.py", "--bind", address
    python("-m", "gunicorn", "--no-control-socket", *options, "app:app", HEADCOUNT_TICKET=ticket)
    assert http(f"http://{address}").text == "shop"


@runs(test=in_guide("Testing"))
async def test_the_test_passes(test: Snippet) -> None:
    names = await test.run()
    assert list(names["cluster"]) == []
