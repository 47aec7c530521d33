"""A node within a FastAPI application."""

import signal
from contextlib import asynccontextmanager

import httpx
import pytest
from fastapi import FastAPI

import headcount
from headcount.fastapi import router, serving
from support import free_address, http, until_blocking


@asynccontextmanager
async def application(path="/ready"):
    app = FastAPI()
    app.include_router(router)
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://test") as client:

        async def ready():
            response = await client.get(path)
            return response.status_code, response.json()["state"]

        yield app, ready


async def test_readiness_follows_the_node(observer):
    node = headcount.Node(cluster="test", bind="127.0.0.1:0", seeds=[free_address()])
    async with application() as (app, ready):
        with pytest.raises(headcount.NotRunningError, match="lifespan="):
            await ready()
        async with serving(app, node):
            assert await ready() == (503, "not_joined")
            await node.set_seeds([observer.address])
            await node.store.complete()
            assert await ready() == (200, "serving")
            await node.set_serving("not_serving")
            assert await ready() == (503, "not_serving")
    assert not node.is_running


async def test_readiness_waits_until_a_running_cluster_could_have_found_the_node():
    node = headcount.Node(cluster="test", bind=free_address())
    async with application() as (app, ready), serving(app, node):
        assert await ready() == (503, "synchronizing")
        assert "just started" in await node.catching_up()
        await node.store.complete()
        assert (await ready(), await node.catching_up()) == ((200, "serving"), None)


async def test_a_mounted_application_gets_the_node():
    middle, inner = FastAPI(), FastAPI()
    inner.include_router(router)
    middle.mount("/v1", inner)
    async with application("/api/v1/ready") as (app, ready):
        app.mount("/api", middle)
        async with serving(app, headcount.Node(cluster="test")):
            await app.state.headcount.ready()
            assert await ready() == (200, "serving")


async def test_a_running_node_stays_its_owners(start):
    node = await start("a", serving="starting")
    async with serving(FastAPI(), node):
        assert node.own.serving == "serving"
    assert node.is_running and node.own.serving == "draining"


def test_uvicorn_answers_while_it_drains(script, observer):
    address = free_address()
    server = script(f"""
        import fastapi, uvicorn
        from headcount.fastapi import lifespan, router
        app = fastapi.FastAPI(lifespan=lifespan(headcount.Node(**OPTIONS), drain=600))
        app.include_router(router)
        uvicorn.run(app, port={address.split(":")[1]})
    """)
    observer.wait_for(2)
    until_blocking(lambda: observer.members["subject"].is_serving)
    server.terminate()
    until_blocking(lambda: observer.members["subject"].serving == "draining")
    assert http(f"http://{address}/ready").json() == {"state": "draining"}
    server.send_signal(signal.SIGINT)
    until_blocking(lambda: observer.members["subject"].status == "left")


@pytest.mark.parametrize(
    "blocks",
    [
        "node, node.run_jobs(['job'], work, tags=TAGS), serving(app, node, drain=0)",
        "serving(app, node, drain=0), node.run_jobs(['job'], work, tags=TAGS)",
    ],
)
def test_sigterm_gives_the_jobs_their_grace_before_the_drain(script, observer, tmp_path, blocks):
    steps = tmp_path / "steps"
    server = script(f"""
        import asyncio, contextlib, pathlib, fastapi, uvicorn
        from headcount.fastapi import serving
        TAGS = {{"role": "worker"}}
        node, steps = headcount.Node(**OPTIONS, tags=TAGS), pathlib.Path({str(steps)!r})

        async def work(job):
            steps.write_text("started")
            await job.stopping()
            await asyncio.sleep(0.3)
            steps.write_text(f"committed while {{node.own.serving}}")

        @contextlib.asynccontextmanager
        async def lifespan(app):
            async with {blocks}:
                yield
            steps.write_text(steps.read_text() + ", and left the blocks")

        uvicorn.run(fastapi.FastAPI(lifespan=lifespan), port={free_address().split(":")[1]})
    """)
    until_blocking(steps.exists)
    server.terminate()
    until_blocking(lambda: "blocks" in steps.read_text())
    assert steps.read_text() == "committed while serving, and left the blocks"
